/**
 * Kills brokers under a queue that is ordered by key, on real processes with default settings. Each
 * partition has a single key, so that one job which is held back stops it.
 *
 * It measures real time, so run it on an idle machine. `KILLS` sets the number of kills.
 */
import { setTimeout } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { until } from '../../../tools/testing/cluster-view.ts';
import { withCluster } from '../../support/with-cluster.ts';

const kills = Number(process.env['KILLS'] ?? 50);
const partitions = 6;
const maxStallMs = 5_000;
const backlog = 50;

test(`no partition of a queue stalls for more than 5 s in ${kills} broker kills`, () =>
  withCluster({}, async ({ cluster, client }) => {
    const { admin } = client;
    await admin.createTopic({ name: 'jobs', partitions });
    await admin.createQueue({ name: 'ledger', topics: ['jobs'], order: 'key' });
    const producer = client.producer();
    const sends = new Set<Promise<unknown>>();
    const add = (partition: number): void => {
      const sent = producer.send({ topic: 'jobs', partition, key: 'account', value: '' });
      sends.add(sent);
      void sent.then(() => sends.delete(sent));
    };
    const progress = Array.from({ length: partitions }, (_, partition) => {
      for (let count = 0; count < backlog; count++) add(partition);
      return { offset: -1n, atMs: performance.now(), stallMs: 0 };
    });
    const workers = [client.queue('ledger'), client.queue('ledger')];
    const running = workers.map((worker) =>
      worker.run(
        ({ partition, offset }) => {
          const last = progress[partition] ?? expect.unreachable();
          if (offset <= last.offset) return;
          const atMs = performance.now();
          progress[partition] = { offset, atMs, stallMs: Math.max(last.stallMs, atMs - last.atMs) };
          // Each job adds another, so a partition is never idle for lack of work.
          add(partition);
        },
        { concurrency: partitions },
      ),
    );
    const recovery = async (): Promise<void> => {
      await until(
        () => admin.describeCluster(),
        ({ underReplicatedPartitions }) => underReplicatedPartitions === 0,
        'every replica to be in sync',
        120_000,
      );
      const sinceMs = performance.now();
      await until(
        async () => progress,
        (all) => all.every(({ atMs }) => atMs > sinceMs),
        'every partition to run a job',
        60_000,
      );
    };

    await recovery();
    const stalls: string[] = [];
    for (let kill = 1; kill <= kills; kill++) {
      const node = cluster.node(1 + (kill % cluster.nodes.length));
      const leaders = (await admin.describeTopic('jobs')).partitions.map(({ leader }) => leader);
      for (const each of progress) each.stallMs = 0;
      await node.kill('SIGKILL');
      // The broker returns during the failover, or after it.
      await setTimeout([0, 1_000, 4_000, 7_000][kill % 4]);
      node.start();
      await node.ready();
      await recovery();
      const longest = progress.map(({ stallMs }) => Math.round(stallMs));
      const report = `kill ${kill}, of broker ${node.id}: the partitions led by ${leaders.join(', ')} stalled for ${longest.join(', ')} ms`;
      console.log(report);
      if (Math.max(...longest) > maxStallMs) stalls.push(report);
    }
    await Promise.all([...workers.map((worker) => worker.close()), ...running]);
    await Promise.all(sends);
    expect(stalls).toEqual([]);
  }));
