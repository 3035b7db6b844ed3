/** Forks the metadata of real processes, and follows docs/operations/forked-metadata.md. */
import { spawnSync } from 'node:child_process';
import { cp, readdir, readFile, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { readAll } from '../../client/support/records.ts';
import { builtCommand } from '../../support/built-command.ts';
import { ProcessCluster, type ProcessNode } from '../../support/process-cluster.ts';

test('a fork halts the controllers until a history is chosen, and the other one is kept', async () => {
  const cluster = await ProcessCluster.start({ nodes: 3 });
  const [first, second, third] = [cluster.node(1), cluster.node(2), cluster.node(3)];
  const health = (...flags: string[]) =>
    highwater('cluster', 'health', '--brokers', cluster.brokers.join(), ...flags);
  try {
    await write([first], 'shared', [1, 2, 3]);
    await kill(first, third);
    await cp(first.data, `${first.data}-copy`, { recursive: true });
    first.start();
    await write([first, second], 'invoices', [1, 2]);
    await write([first, second], 'payments', [2]);
    await kill(first, second);
    await rm(first.data, { recursive: true });
    await rename(`${first.data}-copy`, first.data);
    for (const node of [first, third]) node.start();
    await write([first, third], 'refunds', [1, 3]);

    second.start();
    for (const node of cluster.nodes)
      await expect
        .poll(() => node.metric('highwater_metadata_forked').catch(() => 0), { timeout: 30_000 })
        .toBe(1);
    const report = /nodes 1, 3 have history .* node 2 has history .*forked-metadata\.md/;
    await expect.poll(() => health().output, { timeout: 30_000 }).toMatch(report);
    // After a restart no broker can register, and health must still tell why.
    await kill(...cluster.nodes);
    for (const node of cluster.nodes) node.start();
    await expect
      .poll(() => health(), { timeout: 30_000 })
      .toEqual({ status: 5, output: expect.stringMatching(report) as unknown });

    await kill(...cluster.nodes);
    const recover = ['cluster', 'recover', '--data', second.data];
    expect(highwater(...recover).output).toMatch(/invoices.*--choose-history/s);
    expect(highwater(...recover, '--choose-history').status).toBe(0);
    expect(highwater(...recover, '--choose-history').output).toContain('knows of no fork');
    for (const node of cluster.nodes) node.start();
    expect(health('--wait')).toMatchObject({ status: 0 });
    await withClient(cluster.nodes, async (client) => {
      for (const topic of ['shared', 'invoices', 'payments']) {
        const records = await readAll(client, { topic, from: 'earliest', follow: false });
        expect(records.map((record) => record.text())).toEqual([`record of ${topic}`]);
      }
    });
    expect(await logsUnder(join(third.data, 'quarantine'))).toContain('record of refunds');
  } finally {
    await cluster.stop();
  }
}, 180_000);

/** Creates a topic on the given replicas, and writes one record. */
async function write(nodes: readonly ProcessNode[], topic: string, replicas: number[]) {
  for (const node of nodes) await node.ready();
  await withClient(nodes, async (client) => {
    await client.admin.createTopic({ name: topic, assignment: [replicas] });
    await client.producer({ acks: 'all' }).send({ topic, value: `record of ${topic}` });
  });
}

async function withClient(nodes: readonly ProcessNode[], use: (client: Client) => Promise<void>) {
  await using client = await connect({ brokers: nodes.map(({ grpc }) => grpc) });
  await use(client);
}

function kill(...nodes: readonly ProcessNode[]): Promise<unknown> {
  return Promise.all(nodes.map((node) => node.kill('SIGKILL')));
}

function highwater(...args: string[]) {
  const { status, stdout, stderr } = spawnSync(process.execPath, [builtCommand, ...args], {
    encoding: 'utf8',
  });
  return { status, output: stdout + stderr };
}

async function logsUnder(folder: string): Promise<string> {
  const names = (await readdir(folder, { recursive: true })).filter((name) =>
    name.endsWith('.log'),
  );
  return (await Promise.all(names.map((name) => readFile(join(folder, name), 'latin1')))).join();
}
