/** Destroys a simulated cluster, and restores it with the code of `highwater cluster restore`. */
import { BackupBucket } from '../../../broker/backup/backup-bucket.ts';
import { Restore, type RestoreOptions } from '../../../broker/backup/restore.ts';
import type { PointChoice } from '../../../broker/backup/restore-source.ts';
import { verifyBucket } from '../../../broker/backup/verify.ts';
import { type Client, openClient } from '../../../client/client.ts';
import { Session } from '../../../client/session.ts';
import { ClientRestoreTarget } from '../../../tools/cli/restore-target.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';

/** Cuts the power of every node and client, and replaces all disks. Writes to the bucket may still land. */
export function destroy(cluster: SimCluster): void {
  for (const host of cluster.clientHosts) cluster.crashClient(host);
  for (const node of cluster.nodes) node.loseDisk();
}

/** Connects once every broker is active, so that topics get all their replicas. */
export async function connectWhenUp(cluster: SimCluster, name: string): Promise<Client> {
  const isActive = ({ id }: SimCluster['nodes'][number]) =>
    cluster.image.brokers.get(id)?.state === 'active';
  while (!cluster.brokers.every(isActive)) await cluster.world.sleep(50);
  return openClient(cluster.clientRuntime(name), {
    brokers: cluster.addresses,
    connectTimeoutMs: 60_000,
  });
}

export function openBucket({ bucket, world }: SimCluster): BackupBucket {
  return new BackupBucket(bucket.mount(world.time.clock));
}

export function verify(cluster: SimCluster, at?: PointChoice) {
  const { signal } = new AbortController();
  return verifyBucket(openBucket(cluster), {
    at,
    isQuick: false,
    signal,
    onProgress: () => undefined,
  });
}

/** Prepares a restore, by default of the whole cluster with a takeover. `report` collects its findings. */
export async function prepareRestore(
  cluster: SimCluster,
  client: Client,
  overrides: Partial<RestoreOptions> = {},
  report: string[] = [],
): Promise<Restore> {
  const { signal = new AbortController().signal } = overrides;
  const target = new ClientRestoreTarget(client, await client.admin.describeCluster(), signal);
  const add = (line: string): void => void report.push(line);
  return Restore.prepare(openBucket(cluster), target, {
    clock: cluster.world.time.clock,
    signal,
    topic: undefined,
    at: undefined,
    rename: undefined,
    overrides: new Map(),
    takesOver: true,
    isForced: false,
    isProgressOnly: false,
    usesNewestProgress: false,
    acceptsLoss: false,
    note: () => undefined,
    warn: add,
    miss: add,
    onProgress: () => undefined,
    ...overrides,
  });
}

/** The values of a topic's committed records. */
export async function readValues(client: Client, topic: string): Promise<string[]> {
  const values: string[] = [];
  for await (const record of client.reader({
    topic,
    from: 'earliest',
    follow: false,
    session: new Session(),
  }))
    values.push(String(record.value));
  return values;
}

/** Counts the distinct occurrences of a schedule that runs every second, and finds those that are left out. */
export async function readTicks(client: Client, topic: string) {
  const times = new Set<number>();
  const reader = client.reader({ topic, from: 'earliest', follow: false, session: new Session() });
  for await (const record of reader) {
    const time = record.header('highwater.schedule.time');
    if (time) times.add(Date.parse(time.toString()));
  }
  const lastMs = Math.max(...times);
  const skipped: string[] = [];
  for (let timeMs = Math.min(...times); timeMs < lastMs; timeMs += 1_000)
    if (!times.has(timeMs)) skipped.push(new Date(timeMs).toISOString());
  return { count: times.size, lastMs, skipped };
}
