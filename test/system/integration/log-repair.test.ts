/**
 * Compaction, scrubbing and replica repair in an in-process cluster. Segment files are corrupted
 * while their node is running.
 */
import { mkdtemp, open, readdir, readFile, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { until, waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../tools/testing/in-process-cluster.ts';

const settings = {
  'session-ms': '10000',
  'cleaner-check-ms': '200',
  'scrub-bytes-per-second': String(64 * 1024 * 1024),
};
const place = { topic: 'orders', partition: 0 };

interface Fixture {
  readonly client: Client;
  readonly cluster: InProcessCluster;
  readonly directory: string;
}

async function inCluster(
  config: Readonly<Record<string, string>>,
  run: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'highwater-'));
  try {
    await using cluster = await startDevCluster({ nodes: 3, settings, data: directory });
    await using client = await connect({ brokers: [...cluster.brokers] });
    const all = { 'segment.bytes': '8192', 'replica.lag.time.max.ms': '500', ...config } as const;
    await client.admin.createTopic({
      name: place.topic,
      partitions: 1,
      replicationFactor: 3,
      config: all,
    });
    await run({ client, cluster, directory });
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** Writes `count` records over seven keys, so that compaction can remove most of them. */
async function fill(client: Client, count: number): Promise<void> {
  await using producer = client.producer({ acks: 'all' });
  for (let at = 0; at < count; at += 5) {
    const sends = Array.from({ length: 5 }, (_, index) => {
      const value = `value ${at + index}`.padEnd(200);
      return producer.send({ ...place, key: `k${(at + index) % 7}`, value });
    });
    await Promise.all(sends);
  }
}

async function findLogDirectory(directory: string, node: number): Promise<string> {
  const logs = join(directory, `node-${node}`, 'logs');
  for (const name of await readdir(logs)) {
    const files = await readdir(join(logs, name));
    if (files.some((file) => file.endsWith('.log'))) return join(logs, name);
  }
  throw new Error(`node ${node} has no log`);
}

async function listSegments(directory: string, node: number): Promise<string[]> {
  const folder = await findLogDirectory(directory, node);
  const names = (await readdir(folder)).filter((name) => name.endsWith('.log')).sort();
  return names.map((name) => join(folder, name));
}

async function logBytes(directory: string, node: number): Promise<number> {
  const sizes = await Promise.all((await listSegments(directory, node)).map((path) => stat(path)));
  return sizes.reduce((sum, { size }) => sum + size, 0);
}

/** Whether the victim's first segment is identical to another replica's. */
async function matchesOtherReplica(directory: string, victim: number): Promise<boolean> {
  const [own = ''] = await listSegments(directory, victim);
  const [other = ''] = await listSegments(directory, (victim % 3) + 1);
  return (await readFile(own)).equals(await readFile(other));
}

async function corruptByte(path: string): Promise<void> {
  const file = await open(path, 'r+');
  try {
    const byte = Buffer.alloc(1);
    await file.read(byte, 0, 1, 1000);
    await file.write(Buffer.from([(byte[0] ?? 0) ^ 0x55]), 0, 1, 1000);
    await file.sync();
  } finally {
    await file.close();
  }
}

async function readValues(client: Client): Promise<string[]> {
  const values: string[] = [];
  for await (const record of client.reader({ ...place, from: 'earliest', to: 'latest' })) {
    values.push(
      Buffer.from(record.value ?? [])
        .toString()
        .trim(),
    );
  }
  return values;
}

describe('replicated log maintenance', () => {
  test('compaction shrinks every replica and keeps the latest value of each key', () =>
    inCluster(
      { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' },
      async ({ client, directory }) => {
        await fill(client, 400);
        for (const node of [1, 2, 3]) {
          await until(
            () => logBytes(directory, node),
            (bytes) => bytes < 30_000,
            `the log of node ${node} to be compacted`,
          );
        }
        const values = await readValues(client);
        expect(values.slice(-7)).toEqual(
          Array.from({ length: 7 }, (_, index) => `value ${393 + index}`),
        );
        await waitForLeader(client, place, 3);
      },
    ));

  test.each([
    ['a follower', 'while records are written', 20],
    ['a follower', 'while the partition is idle', 0],
    ['the leader', 'while records are written', 20],
  ] as const)('a corrupt segment on %s is repaired %s', (role, _when, more) =>
    inCluster({}, async ({ client, directory }) => {
      await fill(client, 200);
      const leader = await waitForLeader(client, place, 3);
      const victim = role === 'the leader' ? leader : (leader % 3) + 1;
      const [first] = await listSegments(directory, victim);
      await corruptByte(first ?? '');
      await fill(client, more);
      await until(
        async () => {
          const expectedBytes = await logBytes(directory, (victim % 3) + 1);
          const repaired = await matchesOtherReplica(directory, victim);
          return expectedBytes === (await logBytes(directory, victim).catch(() => 0)) && repaired;
        },
        (isRepaired) => isRepaired,
        'the log to be repaired',
      );
      await waitForLeader(client, place, 3);
      expect(await readValues(client)).toHaveLength(200 + more);
    }),
  );

  test('an active segment deleted from a running leader is restored from another replica', () =>
    inCluster({}, async ({ client, cluster, directory }) => {
      await fill(client, 200);
      await waitForLeader(client, place, 3);
      // A clean restart checkpoints each log's end offset.
      for (const node of [1, 2, 3]) {
        await cluster.restart(node);
        await waitForLeader(client, place, 3);
      }
      const victim = await waitForLeader(client, place, 3);
      const expectedBytes = await logBytes(directory, victim);
      await rm((await listSegments(directory, victim)).at(-1) ?? '');
      await until(
        () => logBytes(directory, victim).catch(() => 0),
        (bytes) => bytes === expectedBytes,
        'the log to be repaired',
      );
      await waitForLeader(client, place, 3);
      expect(await readValues(client)).toHaveLength(200);
    }));
});
