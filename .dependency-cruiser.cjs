// The rooms of src/ and, for each, the rooms below it that it may import.
const rooms = {
  model: [],
  cluster: ['model'],
  testing: ['cluster', 'model'],
  control: ['cluster', 'model'],
  asterisk: ['cluster', 'model'],
  cli: ['control', 'asterisk', 'cluster', 'model'],
  packaging: [],
}

/**
 * The folders of src/cluster from the bottom up. Each may import those before it, and the files
 * that all of them stand on.
 */
const layers = ['network', 'feed', 'storage', 'membership', 'replication', 'inspection', 'runtime']
const ground = ['environment', 'event-queue', 'options', 'telemetry', 'version', 'views', 'waiting']

/** Packages that only one room may use. */
const owners = {
  cluster: '(yjs|lib0|libp2p|@libp2p|@chainsafe|@multiformats|it-[a-z-]+|classic-level)',
  control: '(fastify|@fastify|@sinclair|typebox|prom-client)',
}

/** The packages of the comparison with other products, which need not be installed. */
const compared = Object.keys(require('./bench/package.json').devDependencies)

const path = (names) => `^src/(${names.join('|')})/`
const error = (name, from, to) => ({ name, severity: 'error', from, to })

/** Each subfolder may import those before it, and the shared files. */
const layerRules = (folder, subfolders, shared) => [
  error(
    'layer-is-known',
    { path: `^${folder}/[^/]+/`, pathNot: `^${folder}/(${subfolders.join('|')})/` },
    {},
  ),
  ...subfolders.map((layer, index) =>
    error(
      `imports-of-${layer}`,
      { path: `^${folder}/${layer}/` },
      {
        path: `^${folder}/`,
        pathNot: `^${folder}/(${[...subfolders.slice(0, index + 1), ...shared].join('|')})[/.]`,
      },
    ),
  ),
]

/** @type {import('dependency-cruiser').IConfiguration} */
module.exports = {
  forbidden: [
    error('no-circular', {}, { circular: true }),
    error('room-is-known', { path: '^src/[^/]+/', pathNot: path(Object.keys(rooms)) }, {}),
    ...Object.entries(rooms).map(([room, below]) =>
      error(
        `imports-of-${room}`,
        { path: path([room]) },
        { path: '^src/', pathNot: path([room, ...below]) },
      ),
    ),
    ...layerRules('src/cluster', layers, ground),
    ...layerRules(
      'src/asterisk',
      ['storage', 'sip', 'reconciler', 'link', 'astdb', 'state'],
      ['problems', 'settings'],
    ),
    ...layerRules('src/cli/setup', ['inspect', 'check', 'plan', 'verify', 'apply'], ['marks']),
    ...layerRules(
      'src/cli',
      ['files', 'configuration', 'import', 'daemon', 'demo', 'setup', 'join', 'commands'],
      ['command', 'command-error', 'programs', 'systemctl', 'terminal', 'wait'],
    ),
    ...layerRules(
      'src/control',
      ['client', 'inspection', 'page', 'events', 'routes', 'metrics'],
      ['schemas', 'text-file', 'token'],
    ),
    ...Object.entries(owners).map(([room, packages]) =>
      error(
        `packages-of-${room}`,
        { path: '^src/', pathNot: path([room]) },
        { path: `node_modules/${packages}/` },
      ),
    ),
    error('not-to-test', { path: '^src/' }, { path: '^(test|bench)/' }),
    // The program is built as one file with its libraries, so that users of the library do not
    // install them.
    error(
      'no-dev-dependency',
      { path: '^src/', pathNot: '^src/(cli|control|asterisk|packaging)/' },
      { dependencyTypes: ['npm-dev'] },
    ),
    error(
      'no-undeclared-dependency',
      {},
      {
        dependencyTypes: ['npm-no-pkg', 'npm-unknown', 'unknown', 'undetermined'],
        pathNot: `^(${compared.join('|')})(/|$)`,
      },
    ),
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    combinedDependencies: true,
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'node', 'default', 'types'],
    },
  },
}
