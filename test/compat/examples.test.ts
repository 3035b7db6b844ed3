/** Runs the examples that download their dependencies: Kafka's clients, and Confluent's serializer. */
import { cp, mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../client/index.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { installNpm, installPython, Java, runCommand, skipWithout } from './toolchains.ts';

const examples = packagePath('docs/examples/kafka');
const orders = ['customer-7: book', 'customer-7: lamp', 'customer-7: chair'];
let cluster: ProcessCluster;

beforeAll(async () => {
  cluster = await ProcessCluster.start({ nodes: 3 });
});
afterAll(() => cluster.stop());

/** Checks the output, and that the native client shares the program's records, partitioning and offsets. */
async function expectOrders(
  topic: string,
  run: (args: string[]) => Promise<string>,
): Promise<void> {
  const output = await run([cluster.brokers.join(','), topic]);
  expect(output.trim().split('\n')).toEqual(orders);
  await using client = await connect({ brokers: cluster.brokers });
  const read: string[] = [];
  for await (const record of client.reader({ topic, from: 'earliest', to: 'latest' }))
    read.push(`${record.key?.toString()}: ${record.text()}`);
  expect(read).toEqual(orders);
  const receipt = await client.producer().send({ topic, key: 'customer-7', value: 'next' });
  expect(receipt.offset).toBe(3n);
  for await (const record of client.consumer({
    group: `${topic}-billing`,
    topics: [topic],
    from: 'earliest',
  })) {
    expect(record.text()).toBe('next');
    break;
  }
}

describe('the Kafka client examples create a topic, produce, consume and commit', () => {
  it('in Java', async (context) => {
    skipWithout(context, 'javac', 'mvn');
    const java = await Java.install(join(examples, 'java/pom.xml'));
    await expectOrders('java', (args) => java.run(join(examples, 'java/Orders.java'), ...args));
  });

  it('in Python', async (context) => {
    skipWithout(context, 'python3');
    const python = await installPython(join(examples, 'python/requirements.txt'));
    await expectOrders('python', (args) =>
      runCommand(python, ['python/orders.py', ...args], examples),
    );
  });

  it('in Go', async (context) => {
    skipWithout(context, 'go');
    await expectOrders('go', (args) =>
      runCommand('go', ['run', '.', ...args], join(examples, 'go')),
    );
  });

  it('in Node', async () => {
    await expectOrders('node', (args) =>
      runCommand(process.execPath, ['node/orders.ts', ...args], examples),
    );
  });
});

it("the schema registry example type-checks, and writes and reads Confluent's wire format", async () => {
  const sources = packagePath('docs/examples/integrations/schema-registry');
  const installed = await installNpm(join(sources, 'package.json'));
  const project = await mkdtemp(join(tmpdir(), 'highwater-registry-'));
  onTestFinished(() => rm(project, { recursive: true }));
  await cp(sources, project, { recursive: true });
  await mkdir(join(project, 'node_modules'));
  for (const [name, target] of Object.entries({
    '@confluentinc': join(installed, 'node_modules/@confluentinc'),
    '@types': packagePath('node_modules/@types'),
    highwater: packagePath('.'),
    'highwater-client': packagePath('dist/highwater-client'),
  }))
    await symlink(target, join(project, 'node_modules', name));
  const typeCheck = '--noEmit --strict --skipLibCheck --module nodenext --types node orders.ts';
  await runCommand(packagePath('node_modules/.bin/tsc'), typeCheck.split(' '), project);
  expect((await runCommand(process.execPath, ['orders.ts'], project)).trim().split('\n')).toEqual([
    '00000000010670656e02: 1 pen',
    '00000000010670656e04: 2 pen',
    '00000000010670656e06: 3 pen',
    'SCHEMA_MISMATCH',
    'CODEC_UNAVAILABLE',
  ]);
});
