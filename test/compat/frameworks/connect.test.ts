/** Runs Kafka Connect in distributed mode, with the worker settings and connectors of the docs. */
import { appendFile, mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, type TestContext } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import type { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { withCluster } from '../../support/with-cluster.ts';
import { Java, skipWithout } from '../toolchains.ts';

const patience = { timeout: 180_000, interval: 250 };
const lines = Array.from({ length: 200 }, (_, index) => `line ${index}`);
/** Shortens the start of a worker, and the wait for one that has crashed. */
const quickSettings = [
  'plugin.discovery = service_load',
  'scheduled.rebalance.max.delay.ms = 0',
  'consumer.session.timeout.ms = 10000',
];

it('Kafka Connect moves a source and a sink to another worker, and the source writes each line once', async (context) => {
  skipWithout(context, 'java', 'mvn');
  const java = await Java.install();
  const connectors = await Java.install(packagePath('test/compat/frameworks/pom.xml'));
  await withCluster({}, async ({ cluster, client }) => {
    await mkdir(join(cluster.directory, 'plugins'));
    await symlink(connectors.jars, join(cluster.directory, 'plugins/file'));
    const [input, output] = [join(cluster.directory, 'in.txt'), join(cluster.directory, 'out.txt')];
    await Promise.all([writeFile(input, ''), writeFile(output, '')]);
    const copy = async (from: number, to: number) => {
      await appendFile(input, `${lines.slice(from, to).join('\n')}\n`);
      // A sink repeats the records whose offsets it had not committed.
      const written = async () => [...new Set((await readFile(output, 'utf8')).split('\n'))];
      await expect.poll(written, patience).toEqual([...lines.slice(0, to), '']);
    };

    const first = await startWorker(context, java, cluster);
    await first.add('source', {
      'connector.class': 'FileStreamSource',
      file: input,
      topic: 'lines',
      'topic.creation.default.partitions': '1',
      'topic.creation.default.replication.factor': '-1',
    });
    await first.add('sink', { 'connector.class': 'FileStreamSink', file: output, topics: 'lines' });
    await copy(0, 100);

    const second = await startWorker(context, java, cluster);
    await first.kill();
    const running = [{ state: 'RUNNING', worker_id: second.address }];
    for (const connector of ['source', 'sink'])
      await expect.poll(() => second.status(connector), patience).toMatchObject({ tasks: running });
    await copy(100, 200);
    await second.kill();

    const stored: unknown[] = [];
    for await (const record of client.reader({ topic: 'lines', from: 'earliest', to: 'latest' }))
      stored.push(record.text());
    expect(stored).toEqual(lines);
  });
});

/** Resolves once the worker has joined its group. */
async function startWorker(context: TestContext, java: Java, cluster: ProcessCluster) {
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const file = join(cluster.directory, `worker-${port}.properties`);
  const settings = [
    await readFile(packagePath('docs/examples/kafka/connect-worker.properties'), 'utf8'),
    `bootstrap.servers = ${cluster.brokers.join()}`,
    `listeners = http://${address}`,
    `plugin.path = ${join(cluster.directory, 'plugins')}`,
    ...quickSettings,
  ];
  await writeFile(file, settings.join('\n'));
  const worker = java.start(context, 'org.apache.kafka.connect.cli.ConnectDistributed', file);
  const kill = async () => worker[Symbol.asyncDispose]();
  context.onTestFinished(kill);
  const call = (path: string, init?: RequestInit) => fetch(`http://${address}/${path}`, init);
  await expect.poll(async () => (await call('health')).status, patience).toBe(200);
  return {
    kill,
    address,
    status: async (connector: string): Promise<unknown> =>
      (await call(`connectors/${connector}/status`)).json(),
    async add(connector: string, config: Readonly<Record<string, string>>): Promise<void> {
      const init = {
        method: 'PUT',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(config),
      };
      const put = async () => (await call(`connectors/${connector}/config`, init)).json();
      // Connect refuses changes during a rebalance, such as the one for the previous connector.
      await expect.poll(put, patience).toMatchObject({ name: connector });
    },
  };
}
