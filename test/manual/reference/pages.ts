/**
 * Generates the manual's reference pages from the daemon's tables of commands, settings and alarms,
 * and from the library's type declarations.
 */
import { dirname, join } from 'node:path'
import ts from 'typescript'
import { problemKinds } from '../../../src/pbx/bridge/problems.ts'
import { allSettings } from '../../../src/app/daemon/configuration/configuration.ts'
import { commonFlags } from '../../../src/app/cli/command.ts'
import { consoleCommands } from '../../../src/app/cli/commands/console.ts'
import { commands, nodeQueryCommands } from '../../../src/app/cli/program.ts'
import { severities } from '../../../src/engine/model/condition.ts'
import { conditionKinds } from '../../../src/app/user-io/conditions.ts'
import { anchorOf, read } from '../../support/manual-pages.ts'

const formatPage = (title: string, ...blocks: string[]): string =>
  `${[`# ${title}`, '<!-- "npm run manual" writes this page from the source. -->', ...blocks].filter((part) => part !== '').join('\n\n')}\n`

const wrap = (text: string, prefix = '', indent = ' '.repeat(prefix.length)): string =>
  prefix +
  text
    .replaceAll(/\s+/g, ' ')
    .trim()
    // Never break before one of these characters, because Markdown would read the new line as a
    // list, quotation, table or heading.
    .replaceAll(
      new RegExp(`(.{1,${120 - indent.length}})(?: (?![-+*>|#])|$)`, 'g'),
      `$1\n${indent}`,
    )
    .trimEnd()

/** Escapes `*` and `<` outside code spans, so that Markdown shows a help text literally. */
const escapeMarkdown = (text = ''): string =>
  text.replaceAll(/`[^`]*`|[*<]/g, (match) => (match.length > 1 ? match : `\\${match}`))
const inlineCode = (text: string): string =>
  text.includes('`') ? `\`\` ${text} \`\`` : `\`${text}\``

const formatTable = (head: string[], body: string[][]): string =>
  body.length === 0
    ? ''
    : [head, head.map(() => '---'), ...body]
        .map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`)
        .join('\n')

const formatList = (items: string[]): string => items.map((item) => wrap(item, '- ')).join('\n')

const formatFlags = (flags: Readonly<Record<string, string>>): string =>
  formatList(
    Object.entries(flags).map(
      ([flag, meaning]) => `${inlineCode(flag)}: ${escapeMarkdown(meaning)}`,
    ),
  )

/** Formats the flags of `start`, without those that the page of the settings describes. */
function formatStartFlags(flags: Readonly<Record<string, string>>): string {
  const settingFlags = allSettings.map(({ key }) => `--${key.replaceAll('_', '-')}`)
  const otherFlags = Object.entries(flags).filter(
    ([flag]) => !settingFlags.includes(flag.split(' ')[0]!),
  )
  return `${formatFlags(Object.fromEntries(otherFlags))}
- a flag for each [setting](settings.md#general) of \`[general]\`, such as \`--key-file <file>\` for \`key_file\``
}

export function commandsPage(): string {
  return formatPage(
    'Commands',
    wrap(`Most commands query the node that runs on this machine, and must run as root or as its user. The exit code is 0, 1 if there is
      a problem, or 2 for a usage error. Every command takes these flags:`),
    formatFlags(commonFlags),
    ...commands.flatMap(({ usage, help, options = {}, examples = [] }) => [
      `## ${inlineCode(usage)}`,
      wrap(escapeMarkdown(help)),
      usage === 'start' ? formatStartFlags(options) : formatFlags(options),
      examples.length === 0
        ? ''
        : ['```sh', ...examples.map((example) => `lampfield ${example}`), '```'].join('\n'),
    ]),
    ...formatConsoleCommands(),
  )
}

function formatConsoleCommands(): string[] {
  const otherNames = nodeQueryCommands.map(({ usage }) => usage.replace(/ [<[].*/, ''))
  return [
    '## Console commands',
    "`lampfield console` and `lampfield -rx` accept these commands in Asterisk's syntax:",
    formatTable(
      ['command', 'purpose'],
      consoleCommands.map(({ usage, help }) => [inlineCode(usage), escapeMarkdown(help)]),
    ),
    wrap(
      `They also accept these regular commands: ${otherNames.toSorted().map(inlineCode).join(', ')}.`,
    ),
  ]
}

const rankOfSeverity = ({ severity }: { severity: string }): number =>
  Object.keys(severities).indexOf(severity)

export function alarmsPage(): string {
  return formatPage(
    'Alarms',
    wrap(`A node keeps one list of its health conditions. \`lampfield status\`, \`lampfield check\`, the web UI, the metric
      \`lampfield_condition\`, the hook \`on_alarm\` and the log all present that list.`),
    formatTable(
      ['kind', 'severity', 'meaning', 'remedy'],
      Object.entries(conditionKinds)
        .toSorted(([, a], [, b]) => rankOfSeverity(a) - rankOfSeverity(b))
        .map(([kind, { severity, meaning, remedy }]) => [
          inlineCode(kind),
          severity,
          escapeMarkdown(meaning),
          kind === 'asterisk'
            ? 'See [Problems with Asterisk](#problems-with-asterisk).'
            : escapeMarkdown(remedy),
        ]),
    ),
    '## Problems with Asterisk',
    wrap(
      `The alarm \`asterisk\` reports one of the following problems. \`lampfield status\` prints the message and the remedy.
      With \`--json\`, it also prints the subject.`,
    ),
    formatTable(
      ['subject', 'meaning', 'remedy'],
      Object.entries(problemKinds).map(([subject, { meaning, remedy }], index, rows) => [
        inlineCode(subject),
        escapeMarkdown(meaning),
        remedy === rows[index - 1]?.[1].remedy ? 'As above.' : escapeMarkdown(remedy),
      ]),
    ),
    '## Severities',
    formatTable(
      ['severity', 'meaning', '`status` exits with', '`check` exits with'],
      Object.entries(severities).map(([name, { meaning, failsCheck }]) => [
        name,
        meaning,
        name === 'note' ? '0' : '1',
        failsCheck ? '1' : '0',
      ]),
    ),
    wrap(`The metric \`lampfield_alarms\` counts only conditions with the severity alarm. The hook \`on_alarm\` runs for those,
      and also for \`unheard\`. A condition is pending while a node that has just
      started waits for its initial sync, for its Asterisk, or for another server, such as the main server of a warm spare.
      If such a condition was already an alarm before the restart, it becomes an alarm again as soon as the node has joined.`),
  )
}

export function settingsPage(): string {
  return formatPage(
    'Settings',
    wrap(`Settings are in \`/etc/lampfield/lampfield.conf\`, as \`name = value\` below their section. A comment begins with \`;\`. An
      environment variable overrides the file. A setting of \`[general]\` is also a flag of \`lampfield start\`, which overrides both: \`key_file\`
      is \`--key-file\`. A list can span several lines. A path is relative to the directory of the file.
      A change needs a restart, unless the setting is marked as reloadable.`),
    ...[...new Set(allSettings.map(({ section }) => section))].flatMap((section) => [
      `## [${section}]`,
      formatList(
        allSettings
          .filter((row) => row.section === section)
          .map(({ key, placeholder, isList, defaultText, help, isReloadable, envVariable }) => {
            const properties = [
              ...(isList ? ['list'] : []),
              `default ${inlineCode(defaultText)}`,
              ...(isReloadable ? ['reloadable'] : []),
              inlineCode(envVariable),
            ]
            return `${inlineCode(`${key} = ${placeholder}`)} (${properties.join(', ')}): ${escapeMarkdown(help)}`
          }),
      ),
    ]),
  )
}

/** The OpenAPI document repeats this sentence for every path parameter. The page states it once. */
const slashNote = / ?A slash [^.]*%2F\./

function formatParameter({ name, description = '', schema }: any): string {
  const defaultNote =
    schema.default === undefined ? '' : ` (default ${inlineCode(String(schema.default))})`
  const meaning = escapeMarkdown(description.replace(slashNote, ''))
  return `${inlineCode(name)}${defaultNote}${meaning === '' ? '' : `: ${meaning}`}`
}

export function httpPage({ paths }: any): string {
  const routes = Object.entries<any>(paths).flatMap(([path, methods]) =>
    Object.entries<any>(methods).flatMap(([method, { summary, parameters = [] }]) => [
      wrap(`${inlineCode(`${method.toUpperCase()} ${path}`)}: ${escapeMarkdown(summary)}`, '- '),
      ...parameters.map((parameter: any) => wrap(formatParameter(parameter), '  - ')),
    ]),
  )
  return formatPage(
    'HTTP',
    wrap(`A node serves these routes at the address of its setting \`http\`: see [Monitoring](../monitoring.md#the-web-ui). Every route but the probes
      needs the token, as a bearer token or as the password. Parameters are in the query or in the body. Names and shapes follow the REST
      interface of Asterisk, and \`/api/v1/openapi.json\` of a running node describes every response.
      In \`{name}\`, a slash can be written as it is or as \`%2F\`.`),
    wrap(`A body is JSON or form data, in UTF-8 or in the \`charset\` of its \`Content-Type\`. A body that is declared as Latin-1 but is valid
      UTF-8 is read as UTF-8. An empty body, and \`null\` for an optional parameter, are the same as none. Send a shared value as a string:
      a number that would be rounded is refused.`),
    wrap(`\`GET /api/v1/db/{name}\` returns an \`ETag\`, which the body repeats as \`version\`. Send it as \`If-Match\` when you set or delete that key, and the node responds with 412
      if it has received another write in the meantime. With \`If-None-Match: *\`, it responds with 412 if the key exists. Each node checks
      its own copy, so of two simultaneous writes on different servers, the later one still wins.`),
    routes.join('\n'),
  )
}

export function metricsPage(exposition: string): string {
  const metrics = [...exposition.matchAll(/^# HELP (lampfield_\w+) (.*)\n# TYPE \w+ (\w+)/gm)]
  return formatPage(
    'Metrics',
    wrap(`\`/metrics\` serves these metrics, and the usual \`process_\` and \`nodejs_\` ones, which count from the first scrape. Metrics about another server have the labels \`member\`
      and \`entity\`. The Asterisk metrics exist only while the bridge is on. [Monitoring](../monitoring.md#prometheus) has rules for alerts.`),
    formatList(
      metrics
        .map(([, name, help, type]) => `${inlineCode(name!)} (${type}): ${escapeMarkdown(help)}`)
        .toSorted(),
    ),
  )
}

export function libraryPage(): string {
  const modules = Object.entries({
    lampfield: 'src/index.ts',
    'lampfield/testing': 'src/testing.ts',
  })
  return formatPage(
    'Library API reference',
    'This page lists all exports of the package. [The library](../library.md) is an introduction.',
    'Most programs need only these names:',
    formatEssentials(),
    ...modules.flatMap(([name, path]) => [
      `## ${inlineCode(name)}`,
      ...exportsOf(path)
        .filter(isVisibleSignature)
        .toSorted((a, b) => rankOf(a) - rankOf(b))
        .flatMap((declaration, index, all) => [
          ...formatDeclaration(declaration, index, all),
          ...examplesOf(declaration),
        ]),
    ]),
  )
}

function formatEssentials(): string {
  const purposes = {
    defineChannel: 'names a set of keys and values, and says how they are combined',
    createNode: 'creates the node of this process',
    'node.start()': 'joins the cluster',
    'node.stop()': 'leaves the cluster',
    'node.set()': 'publishes a value',
    'node.unset()': 'removes a value',
    'node.get()': 'reads the value of one key',
    'node.list()': 'reads the values of many keys',
    'node.watch()': 'follows changes',
    'node.lead()': 'runs a task on one server',
    'node.settled()': 'waits until other servers have the writes',
    'node.conditions()': 'lists current problems',
  }
  return Object.entries(purposes)
    .map(([name, purpose]) => `- [${inlineCode(name)}](#${anchorOf(name)}) ${purpose}.`)
    .join('\n')
}

type Declaration = ts.NamedDeclaration & { readonly name: ts.Identifier }

/** What every application needs comes first, and what only a test replaces comes last. */
function rankOf({ name }: Declaration): number {
  const leading = [/^createNode$/, /^defineChannel$/, /^[a-z]\w*Reducer$/, /^isFiniteNumber$/]
  const trailing = ['Identity', 'NetworkHandlers', 'Cancel', 'Network', 'Storage', 'Clock']
  const index = leading.findIndex((pattern) => pattern.test(name.text))
  return index === -1 ? leading.length + 1 + trailing.indexOf(name.text) : index
}

const parse = (path: string): ts.SourceFile =>
  ts.createSourceFile(path, read(path), ts.ScriptTarget.Latest, true)

/** Returns the declarations that a file exports, following its re-exports from other files. */
function exportsOf(path: string): Declaration[] {
  return parse(path).statements.flatMap((statement) => {
    if (ts.isExportDeclaration(statement) && statement.moduleSpecifier !== undefined) {
      const { moduleSpecifier, exportClause } = statement
      const all = exportsOf(join(dirname(path), (moduleSpecifier as ts.StringLiteral).text))
      const names = (exportClause as ts.NamedExports | undefined)?.elements.map(
        ({ name }) => name.text,
      )
      return names?.flatMap((wanted) => all.filter(({ name }) => name.text === wanted)) ?? all
    }
    if (!hasModifier(statement, ts.SyntaxKind.ExportKeyword)) return []
    const declarations = (ts.isVariableStatement(statement)
      ? statement.declarationList.declarations
      : [statement]) as readonly ts.Node[] as Declaration[]
    return declarations.flatMap((declaration) => {
      const originals = originalsOf(declaration)
      return ts.isVariableDeclaration(declaration) && originals.length > 0 ? originals : declaration
    })
  })
}

/**
 * Returns the declarations that this one extends or wraps under the same name, as the package's
 * `Node` extends that of the engine. The reference shows the two as one.
 */
function originalsOf(declaration: Declaration): Declaration[] {
  const { fileName, statements } = declaration.getSourceFile()
  const { text } = declaration.name
  const source = statements.filter(ts.isImportDeclaration).find(({ importClause }) => {
    const bindings = importClause?.namedBindings as ts.NamedImports | undefined
    return bindings?.elements?.some(({ propertyName }) => propertyName?.text === text)
  })
  if (source === undefined) return []

  const path = join(dirname(fileName), (source.moduleSpecifier as ts.StringLiteral).text)
  return exportsOf(path).filter(({ name }) => name.text === text)
}

type DeclarationWithMembers = Declaration & (ts.ClassDeclaration | ts.InterfaceDeclaration)

/**
 * Returns the members of `original`. The first member of `declaration` replaces the one of the
 * same name, and its other members follow there.
 */
function mergeMembers(
  original: DeclarationWithMembers,
  declaration: DeclarationWithMembers,
): ts.NamedDeclaration[] {
  const own: ts.NamedDeclaration[] = [...declaration.members]
  if (original === declaration) return own

  const isFirstOwn = ({ name }: ts.NamedDeclaration): boolean =>
    name?.getText() === own[0]?.name?.getText()
  return [...original.members].flatMap((member) => (isFirstOwn(member) ? own : member))
}

/** Replaces the type parameters of `original` with the arguments that `declaration` gives them. */
function fillTypeParameters(
  text: string,
  original: DeclarationWithMembers,
  declaration: DeclarationWithMembers,
): string {
  const [parameter] = original.typeParameters ?? []
  const argument = declaration.heritageClauses?.[0]?.types[0]?.typeArguments?.[0]
  if (declaration.typeParameters !== undefined) return text
  if (parameter === undefined || argument === undefined) return text
  return text
    .replace(`<${parameter.getText()}>`, '')
    .replaceAll(parameter.name.text, argument.getText())
}

const hasModifier = (node: ts.Node, kind: ts.SyntaxKind): boolean =>
  ts.canHaveModifiers(node) &&
  ts.getModifiers(node)?.some((modifier) => modifier.kind === kind) === true

/**
 * Returns false for the implementation signature of an overloaded function, which callers cannot
 * see.
 */
const isVisibleSignature = (
  node: ts.NamedDeclaration,
  index: number,
  all: readonly ts.NamedDeclaration[],
): boolean =>
  !(
    (ts.isFunctionDeclaration(node) || ts.isMethodDeclaration(node)) &&
    node.body !== undefined &&
    isOverload(node, index, all)
  )

const isOverload = (
  { name }: ts.NamedDeclaration,
  index: number,
  all: readonly ts.NamedDeclaration[],
): boolean => name?.getText() === all[index - 1]?.name?.getText()

const isPublic = (member: ts.NamedDeclaration): boolean =>
  ![ts.SyntaxKind.PrivateKeyword, ts.SyntaxKind.ProtectedKeyword].some((kind) =>
    hasModifier(member, kind),
  ) &&
  member.name?.getText().startsWith('#') !== true &&
  !ts.getJSDocTags(member).some(({ tagName }) => tagName.text === 'internal')

/**
 * Interfaces that only a test implements. The reference describes their purpose, and leaves their
 * members to the type declarations.
 */
const testInterfaces = new Set(['Identity', 'Network', 'NetworkHandlers', 'Storage'])

function formatDeclaration(
  declaration: Declaration,
  index: number,
  all: readonly Declaration[],
): string[] {
  const title = isOverload(declaration, index, all)
    ? ''
    : `### ${inlineCode(declaration.name.text)}`
  if (!ts.isClassDeclaration(declaration) && !ts.isInterfaceDeclaration(declaration)) {
    return [
      title,
      wrap(inlineCode(signatureOf(declaration))),
      wrap(commentOf(declaration)),
      formatUnionMembers(declaration).join('\n'),
    ]
  }
  if (testInterfaces.has(declaration.name.text)) {
    return [title, wrap(`${commentOf(declaration)} The type declarations document its members.`)]
  }
  const [original = declaration] = originalsOf(declaration) as DeclarationWithMembers[]
  const members = mergeMembers(original, declaration).filter(isVisibleSignature).filter(isPublic)
  const head = original.getSourceFile().text.slice(original.getStart(), original.members.pos - 1)
  const signature = fillTypeParameters(normalizeSignature(head), original, declaration)
  return [
    title,
    signature === `interface ${declaration.name.text}` ? '' : wrap(inlineCode(signature)),
    wrap(commentOf(original)),
    ...(declaration.name.text === 'Node'
      ? formatNodeMembers(members).map((text) => fillTypeParameters(text, original, declaration))
      : [formatMemberList(members)]),
  ]
}

const formatMemberList = (members: readonly ts.NamedDeclaration[]): string =>
  formatList(members.map((member) => `${inlineCode(signatureOf(member))} ${commentOf(member)}`))

/** `Node` is too large for one list, so it gets an index, and a section for each method. */
function formatNodeMembers(members: readonly ts.NamedDeclaration[]): string[] {
  const methods = members.filter(ts.isMethodDeclaration)
  const names = [...new Set(methods.map(({ name }) => name.getText()))]
  const titleOf = (name: string): string =>
    name.startsWith('[') ? `node${name}()` : `node.${name}()`
  const linkTo = (name: string): string => `[${inlineCode(name)}](#${anchorOf(titleOf(name))})`

  return [
    wrap(`Methods: ${names.toSorted().map(linkTo).join(', ')}.`),
    '#### Constructor and properties',
    formatMemberList(members.filter((member) => !ts.isMethodDeclaration(member))),
    ...names.flatMap((name) => {
      const overloads = methods.filter((method) => method.name.getText() === name)
      return [
        `#### ${inlineCode(titleOf(name))}`,
        ['```ts', ...overloads.map(sourceSignatureOf), '```'].join('\n'),
        ...overloads
          .flatMap((method) => commentOf(method).split('\n\n'))
          .map((paragraph) => wrap(paragraph)),
      ]
    }),
  ]
}

/** Returns the signature of a method, with the line breaks that it has in the source. */
const sourceSignatureOf = (method: ts.MethodDeclaration): string =>
  method
    .getSourceFile()
    .text.slice(method.getStart(), method.body?.pos ?? method.end)
    .replace(/^(override |async )+/, '')
    .replaceAll(/^ {2}/gm, '')

/** Returns the `@example` blocks of a declaration, which are already Markdown. */
const examplesOf = (node: ts.Node): string[] =>
  ts
    .getJSDocTags(node)
    .filter(({ tagName }) => tagName.text === 'example')
    .map(({ comment }) => `Example:\n\n${ts.getTextOfJSDocComment(comment)}`)

/** Formats each documented member of a union type as a Markdown list item. */
function formatUnionMembers(declaration: ts.Node): string[] {
  if (!ts.isTypeAliasDeclaration(declaration) || !ts.isUnionTypeNode(declaration.type)) return []

  const { text } = declaration.getSourceFile()
  const { pos, types } = declaration.type
  return types.flatMap((member, index) => {
    // Read the comment from the source text. It comes before the `|`, so TypeScript does not attach
    // it to the member.
    const before = text.slice(types[index - 1]?.end ?? pos, member.getStart())
    const comment = /\/\*\*([^]*?)\*\//.exec(before)?.[1]?.replaceAll(/^ *\*/gm, '')
    return comment === undefined
      ? []
      : wrap(`${inlineCode(signatureOf(member))} ${escapeMarkdown(comment)}`, '- ')
  })
}

/**
 * Returns the source of a declaration without its body. A constant that has no type annotation
 * keeps its initial value.
 */
function signatureOf(node: ts.Node): string {
  const { body, initializer, type } = node as {
    body?: ts.Node
    initializer?: ts.Node
    type?: ts.Node
  }
  const arrow =
    initializer !== undefined && ts.isArrowFunction(initializer)
      ? initializer.equalsGreaterThanToken
      : undefined
  const end =
    (body ?? arrow)?.getStart() ??
    (initializer !== undefined && type !== undefined ? type.end : node.end)
  return normalizeSignature(
    node
      .getSourceFile()
      .text.slice(node.getStart(), end)
      .replace(arrow === undefined ? /^/ : / = (async )?/, ''),
  )
}

const normalizeSignature = (source: string): string =>
  source
    .replaceAll(/\/\*[^]*?\*\/|\/\/ .*|\b(export|readonly(?= \w+\??:)|override|async) /g, '')
    .replaceAll(/(?<=[^\s{(,=|<])\n\s*(?=\w+\??:)/g, '; ')
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/(?<=\() |,? (?=\))/g, '')
    // Every optional input accepts `undefined`, so the reference does not repeat that.
    .replace(/^(\w+\?): \{ method(.*) \}\['method'\] \| undefined$/, '$1$2')
    .replace(/^(\w+\?: )(?:\((.*)\)|([^(].*)) \| undefined$/, '$1$2$3')
    .replaceAll(/(?<=\?: \w+) \| undefined/g, '')
    .trim()

const commentOf = (node: ts.Node): string =>
  escapeMarkdown(
    ts
      .getTextOfJSDocComment(ts.getJSDocCommentsAndTags(node).findLast(ts.isJSDoc)?.comment)
      ?.replaceAll(/\{@link (\S+?)\s*\}/g, '`$1`'),
  )
