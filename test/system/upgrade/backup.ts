/** A backup of a cluster under load, and the check of what a restore makes of it. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import type { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { workloadSettings } from '../../faults/chaos/loaded-run.ts';
import { application, operator } from '../../faults/chaos/logins.ts';
import { readFinalLog } from '../../faults/chaos/workloads/optional-workload.ts';
import { type Build, thisBuild } from '../../support/builds.ts';
import { startCommand, startMixedCluster } from './mixed-cluster.ts';

/** Between them, they have plain and tiered records, transactions, jobs and a schedule. */
export const backedUpTopics = ['all', 'tiered', 'transactions', 'copies', 'jobs', 'beats'];
const group = 'copiers';
const queue = 'workers';

/** A bucket, and what the cluster held just before it made its last recovery point. */
export interface Backup {
  readonly url: string;
  readonly access: Awaited<ReturnType<typeof describeAccess>>;
  readonly recordCounts: ReadonlyMap<string, number>;
  readonly progress: readonly bigint[];
}

/** Makes a recovery point with a build's command, and copies the bucket out of later versions' reach. */
export async function takeBackup(
  cluster: ProcessCluster,
  client: Client,
  build: Build,
  name: string,
): Promise<Backup> {
  const [access, progress] = [await describeAccess(client), await describeProgress(client)];
  const recordCounts = new Map<string, number>();
  for (const topic of backedUpTopics)
    recordCounts.set(topic, (await readFinalLog(client, topic)).length);
  await startCommand(build, cluster, 'backup now').succeeded();
  const copy = join(cluster.directory, name);
  // The copy is then of one moment, as a disaster would leave it.
  for (const node of cluster.nodes) node.pause();
  cpSync(join(cluster.directory, 'bucket'), copy, { recursive: true });
  for (const node of cluster.nodes) node.resume();
  return { url: pathToFileURL(copy).href, access, recordCounts, progress };
}

/** Restores into a new cluster of this version, and compares that with the cluster that made the backup. */
export async function expectRestorable(backup: Backup, original: Client): Promise<void> {
  const cluster = await startMixedCluster([thisBuild, thisBuild, thisBuild], workloadSettings);
  try {
    await startCommand(thisBuild, cluster, `storage verify --from ${backup.url}`).succeeded();
    await startCommand(thisBuild, cluster, `cluster restore --from ${backup.url}`).succeeded();
    await using client = await connect({ brokers: cluster.brokers, ...operator });
    expect(await describeAccess(client)).toEqual(backup.access);
    const progress = await describeProgress(client);
    expect(progress).toHaveLength(backup.progress.length);
    for (const [index, offset] of backup.progress.entries()) {
      expect(offset).toBeGreaterThan(0);
      expect(progress[index]).toBeGreaterThanOrEqual(offset);
    }
    // An offset beyond the restored log would skip the next records.
    for (const { committedOffset, highWatermark = -1n } of (await client.groups.describe(group))
      .partitions)
      expect(committedOffset).toBeLessThanOrEqual(highWatermark);
    await using user = await connect({ brokers: cluster.brokers, ...application });
    for (const [topic, count] of backup.recordCounts) {
      const restored = await readPartitions(user, topic);
      const expected = await readPartitions(original, topic);
      expect(restored.flat().length, topic).toBeGreaterThanOrEqual(Math.max(1, count));
      expect(restored).toEqual(expected.map((log, at) => log.slice(0, restored[at]?.length)));
    }
  } finally {
    await cluster.stop();
  }
}

export async function describeAccess({ admin }: Client) {
  const { users, acls, quotas } = admin;
  return { users: await users.list(), acls: await acls.list(), quotas: await quotas.list() };
}

/** How far a group and a queue have come in each partition. */
async function describeProgress(client: Client): Promise<bigint[]> {
  const committed = (await client.groups.describe(group)).partitions;
  const finished = (await client.admin.describeQueue(queue)).partitions;
  return [
    ...committed.map(({ committedOffset }) => committedOffset ?? -1n),
    ...finished.map(({ startOffset }) => startOffset ?? -1n),
  ];
}

async function readPartitions(client: Client, topic: string): Promise<string[][]> {
  const logs: string[][] = [];
  for (const record of await readFinalLog(client, topic))
    (logs[record.partition] ??= []).push(`${record.offset} ${String(record.key)} ${record.text()}`);
  return logs;
}
