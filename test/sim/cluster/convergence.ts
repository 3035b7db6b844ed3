/**
 * Liveness checks. Within bounded virtual time after healing, every partition has a leader and a
 * full ISR, every send completes, new writes succeed, and all replicas and readers catch up.
 */

import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { rackSpread } from '../../../proto/metadata/racks.ts';
import { encodeRecords } from '../../../proto/metadata/records.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { Violation } from '../world.ts';
import type { ClusterClients } from './clients/cluster-clients.ts';
import { isHealthy, type SimCluster } from './sim-cluster.ts';

const convergeMs = 60_000;
/** Conditions scan the whole cluster, so they are polled instead of checked after every event. */
const pollIntervalMs = 10;

/** Reached when a partition waits for an operator. */
export const halted = 'halted: only suspects are left';

/**
 * Waits for the healed cluster to converge, or throws a liveness violation. `mayHalt` says whether
 * a partition may stay offline with only suspect replicas, for example because reordered unflushed
 * writes look like corruption. It is a callback because that is only known once all nodes have
 * restarted.
 */
export async function converge(
  cluster: SimCluster,
  clients: ClusterClients,
  mayHalt: () => boolean,
): Promise<void> {
  const { world } = cluster;
  const { readers, groups, operator, churn, voters, reshaper, compacted } = clients;
  const probing = clients.writers;
  const writers = [...probing, compacted?.writer, clients.kafkaWriter].filter(
    (writer) => writer !== undefined,
  );
  operator.stop();
  churn?.settle();
  voters?.stop();
  reshaper?.stop();
  clients.transactions?.settle();
  for (const group of groups) group.settle();
  await expectWithin(cluster, 'every node serves', () =>
    cluster.nodes.every(
      ({ running, state }) =>
        state === 'up' && running !== undefined && (running.broker?.readiness().length ?? 0) === 0,
    ),
  );
  await expectWithin(
    cluster,
    'every broker is ready, or names the command that restores its vote',
    () =>
      cluster.brokers.every(
        ({ running }) =>
          running?.readiness.isReady === true || running?.readiness.voteRepair !== undefined,
      ),
  );
  // A reassignment request that is being retried may only take effect now.
  await expectWithin(cluster, 'the last admin request completes', () => !operator.isActing);
  await expectWithin(cluster, 'no broker counts as restarting', () =>
    cluster.image.brokers.values().every(({ degradation }) => degradation?.cause !== 'restarting'),
  );
  await awaitReturnsToRacks(cluster);
  await expectWithin(cluster, 'every partition has a leader and a full ISR', () =>
    cluster
      .partitions()
      .every(
        (partition) =>
          isHealthy(partition.state) || (mayHalt() && cluster.hasHalted(partition.state)),
      ),
  );
  await expectWithin(cluster, 'every writer is connected', () =>
    writers.every((writer) => writer.isConnected),
  );
  for (const writer of writers) writer.stop();
  const hasHalted = (): boolean =>
    cluster.partitions().some(({ state }) => cluster.hasHalted(state));
  // A new election also looks halted. If it completes, the remaining checks apply.
  await expectWithin(
    cluster,
    'the controller logs that an election is blocked',
    () => !hasHalted() || world.reached.has('election-waiting'),
  );
  if (hasHalted()) {
    world.reach(halted);
    await expectWithin(cluster, 'the replicas of all online partitions catch up', () =>
      areReplicasCaughtUp(cluster),
    );
    return;
  }
  await expectWithin(cluster, 'every send completes', () =>
    writers.every((writer) => writer.inFlight === 0),
  );
  await expectWithin(cluster, 'every producer buffer is empty', () =>
    writers.every((writer) => writer.bufferedBytes === 0),
  );
  await expectWithin(
    cluster,
    'the churned topic settles and no broker hosts a deleted topic',
    () => (churn?.isSettled ?? true) && !hostsDeleted(cluster),
  );
  const probes = probing.map((writer) => writer.probe());
  const results = await world.time.complete(Promise.all(probes), convergeMs);
  if (!results.every(Boolean))
    throw new Violation('liveness', 'the healed cluster rejected a write');
  await clients.transactions?.audit();
  await expectWithin(cluster, 'every replica has everything', () => areReplicasCaughtUp(cluster));
  await expectWithin(cluster, 'every reader has read everything', () =>
    readers.every((reader) => reader.isCaughtUp),
  );
  await expectWithin(cluster, 'every group has handled everything', () =>
    groups.every((group) => group.isCaughtUp),
  );
  for (const group of groups) await world.time.complete(group.auditCommits(), convergeMs);
}

/** Lets these moves happen before the audit. A halted partition or a drain may block one for good. */
async function awaitReturnsToRacks(cluster: SimCluster): Promise<void> {
  const isDisplaced = () =>
    cluster
      .partitions()
      .some(({ state }) => rackSpread(cluster.image.brokers, state) === 'displaced');
  for (let ms = 0; ms < convergeMs && isDisplaced(); ms += 100)
    await cluster.world.time.advance(100);
}

/** Whether all replicas of online partitions have stored and committed their leader's whole log. */
function areReplicasCaughtUp(cluster: SimCluster): boolean {
  return cluster
    .partitions()
    .filter(({ state }) => !cluster.hasHalted(state))
    .every(({ topic, state }) => {
      const replicas = state.replicas.map(
        (node) => cluster.replica(node, topic.topicId, state.partition)?.state,
      );
      const leader = replicas.find((replica) => replica?.role.kind === 'leader');
      return replicas.every(
        (replica) =>
          leader !== undefined &&
          replica?.log.logEndOffset === leader.log.logEndOffset &&
          replica.log.storedEnd === leader.log.logEndOffset &&
          replica.highWatermark === leader.log.logEndOffset,
      );
    });
}

function hostsDeleted({ brokers, image }: SimCluster): boolean {
  return brokers.some(({ running }) => {
    for (const { topicId } of running?.broker?.replicas() ?? [])
      if (!image.topics.has(topicId)) return true;
    return false;
  });
}

async function expectWithin(
  { world }: SimCluster,
  expectation: string,
  holds: () => boolean,
): Promise<void> {
  const deadlineMs = world.time.now() + convergeMs;
  while (!holds()) {
    if (world.time.now() > deadlineMs)
      throw new Violation('liveness', `not within ${convergeMs} virtual ms: ${expectation}`);
    await world.time.advance(pollIntervalMs);
  }
}

const quietWindowMs = 3_000;
/**
 * Allowed growth of the event queue in a quiet window: a few times the number of periodic timers.
 */
const maxQueueGrowth = 1_000;
const maxWindows = 20;

/**
 * Checks that elections and ISR changes stop (rule nothing-oscillates), that an idle cluster leaks no
 * timers (rule resource-limits-hold), and that nodes at the same revision have the same metadata image
 * (rule snapshot-equals-replay).
 */
export async function expectStable(cluster: SimCluster): Promise<void> {
  const { world } = cluster;
  let last = leadershipSummary(cluster);
  let scheduled = world.time.pendingCount;
  for (let left = maxWindows; ; left--) {
    await world.time.advance(quietWindowMs);
    const current = leadershipSummary(cluster);
    const grown = world.time.pendingCount - scheduled;
    scheduled = world.time.pendingCount;
    if (current === last) {
      if (grown > maxQueueGrowth)
        throw new Violation('bounds', `${grown} more events are scheduled`);
      break;
    }
    if (left === 0) throw new Violation('stability', `leaders or ISRs keep changing: ${current}`);
    last = current;
  }
  world.reach('stable');
  expectSameImages(cluster);
}

function leadershipSummary(cluster: SimCluster): string {
  const partitions = cluster
    .partitions()
    .map(({ topic, state: { partition, leader, leaderEpoch, isr } }) =>
      [`${topic.name}/${partition}`, leader, leaderEpoch, isr.join()].join(' '),
    );
  const terms = cluster.nodes.map(({ running }) => running?.controller?.quorum.state.hard.term);
  return [...partitions.sort(), `terms ${terms.join()}`].join('; ');
}

function expectSameImages(cluster: SimCluster): void {
  const texts = new Map<number, string>();
  for (const { id, running } of cluster.nodes) {
    for (const image of [running?.controller?.image, running?.broker?.image]) {
      if (image === undefined) continue;
      const text = serializeImage(image);
      const known = texts.get(image.revision);
      texts.set(image.revision, text);
      if (known !== undefined && known !== text)
        throw new Violation(
          'images-agree',
          `node ${id} has a different image at ${image.revision}`,
        );
    }
  }
}

/** Serializes an image in a canonical order. */
function serializeImage(image: MetadataImage): string {
  const records = Array.from(snapshotRecords(image), (record) =>
    Buffer.from(encodeRecords([record])).toString('hex'),
  );
  return records.sort().join('\n');
}
