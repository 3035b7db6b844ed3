/**
 * Builds the package `highwater-client` in `dist/`, from a compiled tree. The same folder is the entry
 * point of `highwater`, so both packages ship one client.
 *
 * The code is one CommonJS file, so that `import`, `require` and Jest share its classes. It includes
 * grpc-js, whose many files would take most of the time to load, and whose `.proto` loader would bring
 * an install script. It is not minified, so stack traces keep their names.
 */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { Plugin } from 'esbuild';
import { BundledPackage, ignoreErrors, readManifest } from './bundled-package.ts';

const readme = `# highwater-client

The TypeScript client for Highwater: producers, consumers, transactions, job queues, locks and administration.

\`\`\`ts
import { connect } from 'highwater-client';

const hw = await connect({ brokers: ['127.0.0.1:9092'] });
await hw.producer().send({ topic: 'orders', value: 'book' });
await hw.close();
\`\`\`

The package \`highwater-testing\` starts a cluster inside your tests. The package \`highwater\` has the server, the command
line, and the guides in \`docs/client\`.
`;

/** grpc-js loads `.proto` files only for channelz and ORCA, which the client does not use. */
const omitProtoLoader: Plugin = {
  name: 'omit-proto-loader',
  setup: (bundler) =>
    bundler.onLoad({ filter: /@grpc[\\/]proto-loader/ }, () => ({ contents: '' })),
};

/** An application's bundler accepts a missing package only if it is required directly inside a `try`. */
const optionalTracing: Plugin = {
  name: 'optional-tracing',
  setup(bundler) {
    bundler.onResolve({ filter: /^@opentelemetry\/api$/ }, ({ path, namespace }) =>
      namespace === 'optional' ? { path, external: true } : { path, namespace: 'optional' },
    );
    bundler.onLoad({ filter: /./, namespace: 'optional' }, ({ path }) => ({
      contents: `try { module.exports = require('${path}'); } catch (error) { throw error; }`,
    }));
  },
};

export async function buildClientPackage(): Promise<void> {
  const client = new BundledPackage('highwater-client', readme, clientManifest());
  await client.bundle('client/index.ts', 'client.js', [omitProtoLoader, optionalTracing]);
  client.copyDeclarations('client/index');
  writeEntryPoints(client);
}

function writeEntryPoints(client: BundledPackage): void {
  const bundle = client.path('client.js');
  const names = Object.keys(createRequire(import.meta.url)(bundle) as object);
  const digest = createHash('sha256').update(readFileSync(bundle)).digest('hex').slice(0, 16);
  // Node would scan the whole bundle for its exports, if a module imported or re-exported it directly.
  client.write(
    'index.js',
    `// A process loads identical copies of the client only once, whichever packages they are in.
const client = (globalThis[Symbol.for('highwater-client.${digest}')] ??= require('./client.js'));
${names.map((name) => `exports.${name} = client.${name};\n`).join('')}`,
  );
  // The types of `highwater`. TypeScript tells two copies of a class apart, so take those of the client's
  // package if it is installed. A missing module exports nothing, and the first export of a name wins.
  client.write(
    '../index.d.cts',
    ['highwater-client', './highwater-client/index.js']
      .map((source) => `${ignoreErrors}export * from '${source}';\n`)
      .join(''),
  );
}

function clientManifest(): object {
  const peer = '@opentelemetry/api';
  return {
    description: 'The TypeScript client for the Highwater log broker.',
    peerDependencies: { [peer]: readManifest('.').peerDependencies[peer] },
    peerDependenciesMeta: { [peer]: { optional: true } },
  };
}
