/** Describes the library's exports in Markdown, from their declarations and comments. */
import { dirname, join } from 'node:path'
import ts from 'typescript'
import { read } from '../../support/manual-pages.ts'
import { escapeMarkdown, formatList, inlineCode, wrap } from './markdown.ts'

/** Returns the blocks for each export of a file, and for each method of `Node`, by their title. */
export function describeExports(path: string): Map<string, string[]> {
  const sections = new Map<string, string[]>()
  for (const declaration of exportsOf(path).filter(isVisibleSignature)) {
    const name = declaration.name.text
    sections
      .getOrInsert(name, [])
      .push(...formatDeclaration(declaration), ...examplesOf(declaration))
    if (name !== 'Node') continue

    for (const [title, blocks] of describeMethodsOfNode(declaration as DeclarationWithMembers)) {
      sections.set(title, blocks)
    }
  }
  return sections
}

type Declaration = ts.NamedDeclaration & { readonly name: ts.Identifier }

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

function formatDeclaration(declaration: Declaration): string[] {
  if (!ts.isClassDeclaration(declaration) && !ts.isInterfaceDeclaration(declaration)) {
    return [
      wrap(inlineCode(signatureOf(declaration))),
      wrap(commentOf(declaration)),
      formatUnionMembers(declaration).join('\n'),
    ]
  }
  if (testInterfaces.has(declaration.name.text)) {
    return [wrap(`${commentOf(declaration)} The type declarations document its members.`)]
  }
  const [original = declaration] = originalsOf(declaration) as DeclarationWithMembers[]
  const members = publicMembersOf(original, declaration).filter(
    (member) => declaration.name.text !== 'Node' || !ts.isMethodDeclaration(member),
  )
  const head = original.getSourceFile().text.slice(original.getStart(), original.members.pos - 1)
  const signature = fillTypeParameters(normalizeSignature(head), original, declaration)
  return [
    signature === `interface ${declaration.name.text}` ? '' : wrap(inlineCode(signature)),
    wrap(commentOf(original)),
    fillTypeParameters(formatMemberList(members), original, declaration),
  ]
}

const formatMemberList = (members: readonly ts.NamedDeclaration[]): string =>
  formatList(members.map((member) => `${inlineCode(signatureOf(member))} ${commentOf(member)}`))

/** `Node` is too large for one list, so each of its methods has a section. */
function describeMethodsOfNode(declaration: DeclarationWithMembers): [string, string[]][] {
  const [original = declaration] = originalsOf(declaration) as DeclarationWithMembers[]
  const methods = publicMembersOf(original, declaration).filter(ts.isMethodDeclaration)
  const titleOf = ({ name }: ts.MethodDeclaration): string =>
    ts.isComputedPropertyName(name) ? `node${name.getText()}()` : `node.${name.getText()}()`

  return Array.from(Map.groupBy(methods, titleOf), ([title, overloads]) => {
    const signatures = ['```ts', ...overloads.map(sourceSignatureOf), '```'].join('\n')
    const paragraphs = overloads.flatMap((method) => commentOf(method).split('\n\n'))
    const blocks = [signatures, ...paragraphs.map((paragraph) => wrap(paragraph))]
    return [title, blocks.map((text) => fillTypeParameters(text, original, declaration))]
  })
}

const publicMembersOf = (original: DeclarationWithMembers, declaration: DeclarationWithMembers) =>
  mergeMembers(original, declaration).filter(isVisibleSignature).filter(isPublic)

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
