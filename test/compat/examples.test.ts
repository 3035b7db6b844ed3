/** Runs the programs in docs/examples/kafka, each with the Kafka client of its language. */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import { connect } from '../../client/index.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { installPython, Java, runCommand, skipWithout } from './toolchains.ts';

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
      runCommand(process.execPath, ['--import', 'tsx', 'node/orders.ts', ...args], examples),
    );
  });
});
