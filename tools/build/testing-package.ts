/**
 * Builds the package `highwater-testing` in `dist/`, from a compiled tree. All its libraries are
 * bundled, because protobufjs has an install script, and because one file loads much faster than a
 * thousand. Only the native codecs and checksum stay outside, as optional dependencies.
 */
import { chmodSync, globSync, readFileSync } from 'node:fs';
import type { Plugin } from 'esbuild';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { BundledPackage } from './bundled-package.ts';

const readme = `# highwater-testing

A real Kafka-compatible cluster inside your test process. It runs in memory, and needs no Docker, Java or install script.

\`\`\`ts
import { startCluster } from 'highwater-testing';
import { Kafka } from 'kafkajs';

await using cluster = await startCluster({ topics: ['orders'] });
const producer = new Kafka({ brokers: cluster.brokers }).producer();
await producer.connect();

// The broker stores the next write, but its response never arrives.
cluster.faults.loseResponse({ request: 'Produce', topic: 'orders' });
await producer.send({ topic: 'orders', messages: [{ value: 'book' }] });
await producer.disconnect();

const records = await cluster.read('orders');
console.log(records.map(({ value }) => value)); // [ 'book', 'book' ]
\`\`\`

For other languages, \`npx highwater-testing\` starts a cluster and prints its addresses.

The guide, "Test a Kafka application", is \`docs/client/test.md\` in the package \`highwater\`.
`;

const executable = `#!/usr/bin/env node
if (Number.parseInt(process.versions.node, 10) < 26) {
  console.error('highwater-testing: Node 26 or later is required, but this is ' + process.versions.node);
  process.exit(1);
}
require('./cluster.js').runCommand(process.argv.slice(2)).then((code) => (process.exitCode = code));
`;

/** Two files load a library on first use, through a `require` of their own that a bundler does not follow. */
const followLazyRequires: Plugin = {
  name: 'follow-lazy-requires',
  setup: (bundler) =>
    bundler.onLoad({ filter: /grpc[\\/](standard-methods|descriptor-index)\.ts$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replaceAll('createRequire(import.meta.url)', 'require'),
      loader: 'ts',
    })),
};

export async function buildTestingPackage(): Promise<void> {
  const testing = new BundledPackage('highwater-testing', readme, {
    description:
      'A real Kafka-compatible cluster in memory, with faults, for the tests of any Node project.',
    keywords: ['kafka', 'kafkajs', 'testing', 'testcontainers', 'fault-injection'],
    bin: { 'highwater-testing': 'command.js' },
  });
  await testing.bundle('tools/testing/small-package.ts', 'cluster.js', [followLazyRequires]);
  // Node would scan the whole bundle for its exports, if a module imported it directly.
  testing.write('index.js', `exports.startCluster = require('./cluster.js').startCluster;\n`);
  testing.write('command.js', executable);
  chmodSync(testing.path('command.js'), 0o755);
  testing.copyDeclarations('tools/testing/in-memory');
  // For gRPC's health and reflection services.
  for (const path of globSync('proto/schema/**/*.proto', { cwd: packagePath('.') }))
    testing.write(path, readFileSync(packagePath(path), 'utf8'));
}
