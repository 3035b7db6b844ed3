/** Import rules, checked by `npm run lint`. docs/architecture.md explains the layers. */

/** Everything that is shipped. */
const product = '^(proto|broker|controller|client|tools)/';
/** The two pages, which are bundled for a browser together with their libraries. */
const pages = '^tools/(console/web|demo/lab/page)/';

/** The data that the pages exchange with a node or the lab's worker. */
const pageData =
  '^tools/(console/((lesson-)?messages|record-filter)|demo/lab/(messages|scenario)|testing/network)\\.ts$';

/** The top-level folders of code, and the others that each may import. */
const topLevel = {
  test: ['bench', 'tools', 'broker', 'client', 'controller', 'proto'],
  bench: ['tools', 'broker', 'client', 'controller', 'proto'],
  tools: ['broker', 'client', 'controller', 'proto'],
  broker: ['controller', 'proto'],
  client: ['proto'],
  controller: ['proto'],
  proto: [],
};

/** The folders of tools/. Each may import only those in later rows. */
const toolsOrder = [
  ['build'],
  ['cli'],
  ['demo', 'bench', 'mirror'],
  ['dev'],
  ['testing'],
  ['console'],
  ['lib'],
];

/** The folders of broker/. Each may import only those in later rows. */
const brokerOrder = [
  ['main'],
  ['listeners'],
  ['backup', 'metrics'],
  ['api'],
  ['queue'],
  ['coordinator', 'tiering'],
  ['cluster'],
  ['replication'],
  ['storage', 'security'],
  ['config'],
];

/** The folders and top-level files of client/. Each may import only those in later rows. */
const clientOrder = [
  ['index.ts'],
  ['connect.ts'],
  ['client.ts', 'copy-writer.ts'],
  ['schedule', 'definitions'],
  ['admin'],
  ['consumer'],
  ['producer'],
  ['queue', 'lock'],
  ['reader'],
  ['context', 'connect-errors.ts'],
  ['metadata'],
  ['connection'],
  ['typed', 'tracing.ts'],
  ['records'],
  ['client-log.ts', 'closing.ts', 'handler-scope.ts', 'session.ts', 'stats.ts'],
  ['errors.ts', 'json.ts', 'validation.ts', 'waiting.ts'],
];

/** @type {(name: string, comment: string, from: object, to: object) => object} */
function forbid(name, comment, from, to) {
  return { name, comment, severity: 'error', from, to };
}

/**
 * Within the product, only `owners` may import `modules`.
 * @type {(name: string, modules: string, owners: string | string[], alternative: string) => object}
 */
function restrict(name, modules, owners, alternative) {
  return forbid(
    `restricted-${name}`,
    `Use ${alternative} instead of importing ${name} here.`,
    { path: product, pathNot: owners },
    { path: modules },
  );
}

/**
 * The rules that make imports within `root` point down its `order`, in which everything needs a place.
 * @type {(root: string, order: string[][]) => object[]}
 */
function ordered(root, order) {
  /** @type {(parts: string[]) => string} */
  const anyOf = (parts) => `^${root}/(${parts.join('|').replaceAll('.', '\\.')})(/|$)`;
  const unplaced = { path: `^${root}/`, pathNot: anyOf(order.flat()) };
  const advice = `Add this folder or file to ${root}Order, and to the table in ${root}/README.md.`;
  return [
    ...order.flatMap((row, index) =>
      row.map((part) =>
        forbid(
          `${root}-${part}-imports-point-down`,
          'Move what both need to the lower one, or pass it in. Type-only imports count.',
          { path: anyOf([part]) },
          { path: `^${root}/`, pathNot: anyOf([part, ...order.slice(index + 1).flat()]) },
        ),
      ),
    ),
    forbid(`${root}-importer-has-no-place-in-order`, advice, unplaced, {}),
    forbid(`${root}-import-has-no-place-in-order`, advice, {}, unplaced),
  ];
}

const layers = [
  forbid(
    'no-cycles',
    'Merge the files, or move what they share into a third. Type-only imports count.',
    { pathNot: '/core/' },
    { circular: true },
  ),
  forbid(
    'no-runtime-cycles-in-cores',
    'Files in a core may share types in a cycle, but not values.',
    { path: '/core/' },
    { circular: true, viaOnly: { dependencyTypesNot: ['type-only'] } },
  ),
  ...Object.entries(topLevel).map(([folder, imports]) =>
    forbid(
      `${folder}-imports-point-down`,
      'Move what both need to the lower folder, or pass it in. Type-only imports count.',
      { path: `^${folder}/` },
      {
        path: `^(${Object.keys(topLevel).join('|')})/`,
        pathNot: `^(${[folder, ...imports].join('|')})/`,
      },
    ),
  ),
  forbid(
    'only-main-imports-controller',
    'broker/main starts the controller role. Put shared contracts in proto/.',
    { path: '^broker/', pathNot: '^broker/main/' },
    { path: '^controller/' },
  ),
  forbid(
    'api-is-protocol-neutral',
    'broker/api must not depend on a wire protocol. Translate in the listener.',
    { path: '^broker/api/' },
    { path: '^(proto/(generated/|rpc/|link/|kafka/|runtime/rpc\\.ts)|broker/listeners/)' },
  ),
  forbid(
    'ports-do-not-import-implementations',
    'Port implementations belong in proto/runtime/node or tools/testing/virtual.',
    { path: '^proto/runtime/[^/]+\\.ts$' },
    { pathNot: ['^proto/(runtime/[^/]+\\.ts$|model/|generated/)', '^(node:)?events$'] },
  ),
  forbid(
    'client-loads-no-server-libraries',
    'The client must load without lmdb and pino. Take the port as an argument.',
    { path: '^client/' },
    { reachable: true, path: 'node_modules/(lmdb|pino)/' },
  ),
  forbid(
    'tools-lib-loads-no-server',
    'Every command loads tools/lib, and most need no server. Move what it needs to proto/.',
    { path: '^tools/lib/' },
    { reachable: true, path: '^(broker|controller)/|node_modules/(lmdb|pino)/' },
  ),
  forbid(
    'small-testing-package-needs-no-disk',
    'highwater-testing runs without native addons, commands or a directory. Pass the part in.',
    { path: '^tools/testing/small-package\\.ts$' },
    {
      reachable: true,
      path: 'node_modules/(lmdb|koffi|aws-crt)/|^broker/storage/(disk/(node-file-system|directory-lock|linux-calls)|compression/node/)',
    },
  ),
  forbid(
    'virtual-ports-are-for-simulations',
    'Servers and clients do not run on tools/testing/virtual. Take the port as an argument.',
    { path: '^tools/', pathNot: '^tools/(testing|demo/lab)/' },
    { path: '^tools/testing/virtual/' },
  ),
  forbid(
    'pages-run-in-a-browser',
    'A page may import no Node module, and no package but preact and uplot, even indirectly.',
    { path: pages },
    { reachable: true, pathNot: '^(tools/|proto/model/|node_modules/(preact|uplot)/)' },
  ),
  forbid(
    'no-imports-of-pages',
    'This is browser code. Put shared types into the messages beside its folder.',
    { path: product, pathNot: pages },
    { path: pages },
  ),
];

const purity = [
  forbid(
    'core-does-no-io',
    'A core imports no package or Node module. Return an effect for the driver to run.',
    { path: '/core/', pathNot: '^(test|bench)/' },
    { dependencyTypes: ['npm', 'core'] },
  ),
  forbid(
    'core-imports-only-pure-code',
    "A core may import other cores, proto/{model,metadata,records}, and a page's messages.",
    { path: '^(broker|controller|client|tools)/.*core/' },
    {
      path: product,
      pathNot: ['/core/', '^proto/(model|metadata|records|generated)/', pageData],
    },
  ),
  forbid(
    'core-imports-no-codecs',
    'A core may name the types of generated messages. Its driver encodes them.',
    { path: '^(broker|controller|client|tools)/.*core/' },
    { path: '^proto/generated/', dependencyTypesNot: ['type-only'] },
  ),
  forbid(
    'page-data-is-pure',
    'Cores and pages import these files, so they may import only each other and proto/model.',
    { path: pageData },
    { pathNot: [pageData, '^proto/model/'] },
  ),
  forbid(
    'model-is-pure',
    'proto/{model,metadata} may import only each other and generated code.',
    { path: '^proto/(model|metadata)/' },
    { pathNot: '^proto/(model|metadata|generated)/' },
  ),
];

const libraries = [
  restrict('grpc', 'node_modules/@grpc/', '^proto/rpc/', 'the RPC port'),
  restrict(
    'protobufjs',
    'node_modules/protobufjs',
    ['^proto/(rpc|generated|protobuf)/', '^tools/build/codegen/'],
    'the generated codecs',
  ),
  restrict(
    'sockets',
    '^(node:)?(net|tls)$',
    ['^proto/(link|runtime)/node/', '^tools/testing/(faults/client-relay|free-ports)'],
    'the link and socket ports',
  ),
  restrict(
    'http',
    '^(node:)?(http|https|http2)$',
    ['^broker/listeners/http/', '^broker/tiering/object-store/', '^tools/'],
    'the HTTP listener',
  ),
  restrict(
    'fs',
    '^(node:)?fs(/promises)?$',
    [
      '^proto/runtime/node/',
      '^broker/storage/disk/(node-file-system|directory-lock)',
      '^broker/(main/|tiering/object-store/|metrics/file-descriptors)',
      '^tools/',
    ],
    'the FileSystem port',
  ),
  restrict('lmdb', 'node_modules/lmdb', '^proto/runtime/node/', 'the KeyValueStore port'),
  restrict('pino', 'node_modules/pino', '^proto/runtime/node/', 'the Logger port'),
  forbid(
    'declared-dependencies-only',
    'Shipped code may import only runtime, optional and peer dependencies.',
    // The web console and the lab's worker have their libraries bundled into them.
    {
      path: product,
      pathNot: [pages, '^tools/(build|demo/lab/worker/browser)/'],
    },
    {
      dependencyTypes: ['npm-dev', 'npm-no-pkg', 'npm-unknown', 'unknown'],
      dependencyTypesNot: ['npm-peer'],
    },
  ),
];

module.exports = {
  forbidden: [
    ...layers,
    ...ordered('tools', toolsOrder),
    ...ordered('broker', brokerOrder),
    ...ordered('client', clientOrder),
    ...purity,
    ...libraries,
    forbid(
      'no-orphans',
      'Nothing imports this file. Use it or delete it.',
      { orphan: true, path: product, pathNot: '\\.d\\.ts$' },
      {},
    ),
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    exclude: { path: '^(dist|coverage)/' },
    tsConfig: { fileName: 'tsconfig.json' },
    tsPreCompilationDeps: true,
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'require', 'node', 'types'],
    },
  },
};
