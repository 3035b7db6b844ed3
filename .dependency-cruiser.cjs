/** Import rules, checked by `npm run layers`. docs/architecture.md explains the layers. */

const product = '^(proto|broker|controller|client)/';
/** The folders that wire broker, controller and client together. */
const compositionRoots = '^broker/(tools|testing|main)/';
/** The web console's backend, which reaches its own cluster through a client that it is given. */
const consoleBackend = '^broker/(console/|listeners/http/console-routes)';

/** The folders of broker/. Each may import only those in later rows. */
const brokerOrder = [
  ['tools/cli'],
  ['tools/lab'],
  ['tools/demo', 'tools/bench', 'tools/mirror'],
  ['testing'],
  ['main'],
  ['listeners'],
  ['console'],
  ['backup', 'metrics'],
  ['api'],
  ['queue'],
  ['coordinator', 'tiering'],
  ['cluster'],
  ['replication'],
  ['storage', 'security'],
];

/** The folders and top-level files of client/. Each may import only those in later rows. */
const clientOrder = [
  ['cli', 'console'],
  ['kafka'],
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
  ['client-log.ts', 'closing.ts', 'session.ts', 'stats.ts'],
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
  forbid(
    'components-share-only-proto',
    'broker/, controller/ and client/ do not import each other. Put shared contracts in proto/.',
    { path: product, pathNot: [compositionRoots, consoleBackend] },
    { path: product, pathNot: '^($1|proto)/' },
  ),
  forbid(
    'console-imports-only-client-types',
    'The web console may name the types of the client, but broker/main creates it.',
    { path: consoleBackend },
    { path: '^(client|controller)/', dependencyTypesNot: ['type-only'] },
  ),
  forbid(
    'no-test-code-in-product',
    'Tests and benchmarks are not shipped. Move what the product needs into the product.',
    { path: product },
    { path: '^(bench|test)/' },
  ),
  forbid(
    'api-is-protocol-neutral',
    'broker/api must not depend on a wire protocol. Translate in the listener.',
    { path: '^broker/api/' },
    { path: '^(proto/(generated/|rpc/|link/|kafka/|runtime/rpc\\.ts)|broker/listeners/)' },
  ),
  forbid(
    'ports-do-not-import-implementations',
    'Port implementations belong in proto/runtime/node or proto/virtual.',
    { path: '^proto/runtime/[^/]+\\.ts$' },
    { pathNot: ['^proto/(runtime/[^/]+\\.ts$|model/|generated/)', '^(node:)?events$'] },
  ),
  forbid(
    'virtual-ports-are-for-simulations',
    'Real nodes and clients do not run on proto/virtual. Take the port as an argument.',
    { path: product, pathNot: '^(proto/virtual|broker/(testing|tools))/' },
    { path: '^proto/virtual/' },
  ),
  forbid(
    'client-loads-no-server-libraries',
    'The client must load without lmdb and pino. Take the port as an argument.',
    { path: '^client/' },
    { reachable: true, path: 'node_modules/(lmdb|pino)/' },
  ),
  forbid(
    'console-runs-in-a-browser',
    'client/console may import only its own modules, proto/console, preact and uplot.',
    { path: '^client/console/' },
    { pathNot: '^(client/console/|proto/console/|node_modules/(preact|uplot)/)' },
  ),
  forbid(
    'no-imports-of-console',
    'client/console is browser code. Put shared types in proto/console.',
    { path: product, pathNot: '^client/console/' },
    { path: '^client/console/' },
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
    'A core may import other cores and proto/{model,metadata,records,console}.',
    { path: '^(broker|controller|client)/.*core/' },
    { path: product, pathNot: '/core/|^proto/(model|metadata|records|console)/' },
  ),
  forbid(
    'model-is-pure',
    'proto/{model,metadata,console} may import only each other and generated code.',
    { path: '^proto/(model|metadata|console)/' },
    { pathNot: '^proto/(model|metadata|console|generated)/' },
  ),
];

const libraries = [
  restrict('grpc', 'node_modules/@grpc/', '^proto/rpc/', 'the RPC port'),
  restrict(
    'protobufjs',
    'node_modules/protobufjs',
    '^proto/(rpc|generated|codegen)/',
    'the generated codecs',
  ),
  restrict(
    'sockets',
    '^(node:)?(net|tls)$',
    ['^proto/(link|runtime)/node/', '^broker/testing/(faults/client-relay|free-ports)'],
    'the link and socket ports',
  ),
  restrict(
    'http',
    '^(node:)?(http|https|http2)$',
    ['^broker/listeners/http/', '^broker/tiering/object-store/', compositionRoots],
    'the HTTP listener',
  ),
  restrict(
    'fs',
    '^(node:)?fs(/promises)?$',
    [
      '^proto/(runtime/node|codegen)/',
      '^client/cli/',
      '^broker/tiering/object-store/',
      '^broker/listeners/http/static-files',
      compositionRoots,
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
      pathNot: ['^client/console/', '^proto/codegen/', '^broker/tools/(cli/build|lab/browser)/'],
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
