import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { ReplicaManager } from '../../../broker/replication/replica-manager.ts';
import { ReplicationStreams } from '../../../broker/replication/replication-streams.ts';
import type { LogLimits } from '../../../broker/storage/log-config.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { brokerEpoch } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { noPeers } from '../../support/no-peers.ts';
import { LogWorld } from '../storage/log-world.ts';

/** The replicas of node 2, which reaches nobody. */
export async function tableOfNode2(limits: Partial<LogLimits> = {}, world = new LogWorld()) {
  world.limits = limits;
  const logs = await world.start();
  const { clock } = world;
  /** Events of its replicas, and codes of logs that failed. */
  const told: string[] = [];
  /** Epochs in which it no longer leads. */
  const resigned: number[] = [];
  const lease = { judge: (): void => undefined };
  const node = {
    clock,
    streams: new ReplicationStreams({
      endpoint: noPeers,
      clock,
      logger: silentLogger,
      lookup: (topicId, partition) => table.find(topicId, partition),
      addressOf: () => undefined,
      reassignments: { bytesPerSecond: 0, isAdded: () => false },
    }),
    controller: {
      propose() {},
      answerPromise() {},
      resign: (_: unknown, epoch: number) => resigned.push(epoch),
      handOverReady() {},
      close() {},
    },
    record: (_: unknown, { event }: { readonly event: string }) => told.push(event),
    troubled: new Set<PartitionDriver>(),
    wantTicks() {},
    checkLease: () => lease.judge(),
    logFailed: (_: unknown, { code }: { readonly code: string }) => told.push(code),
    fail(error: unknown): void {
      throw error;
    },
  };
  const table: ReplicaManager = new ReplicaManager(
    ((options) => options)({
      nodeId: nodeId(2),
      brokerEpoch: brokerEpoch(1),
      logs,
      logger: silentLogger,
      rules: undefined,
      isLeaseHeld: () => true,
      node,
    }),
  );
  return { world, table, node, told, resigned, lease };
}

/** The same with one partition, which it leads; its follower takes nothing, and may lead by now. */
export async function leadingNode2() {
  const { world, table, lease } = await tableOfNode2();
  const empty = clusterOf(1, 2, 3);
  const led = state([2, 3]);
  await world.run(table.start(empty));
  table.apply(after(empty, topicWith(led)));
  await world.run(table.settled());
  const [driver] = table.replicas();
  if (driver === undefined) throw new Error('there is a leader');
  /** The lease is over by the clock, and no timer has run yet. */
  const stall = (): void => {
    lease.judge = () => {
      lease.judge = () => undefined;
      table.leaseChanged(false);
    };
  };
  const { leaderEpoch } = led;
  /** It has told the controller that its follower has everything. */
  const handOver = async (): Promise<void> => {
    await world.settle();
    const follower = nodeId(3);
    const incarnation = empty.brokers.get(follower)?.brokerEpoch ?? brokerEpoch(0);
    const logEnd = driver.log.endOffset;
    const stream = { follower, brokerEpoch: incarnation, stream: 1, leaderEpoch, logEnd };
    driver.step({ kind: 'follower-opened', ...stream, lastEpoch: undefined });
    driver.step({ kind: 'follower-reported', ...stream, storedEnd: logEnd });
    driver.step({ kind: 'hand-over', successor: follower, deadlineMs: driver.nowMs + 1_000 });
  };
  return { world, table, driver, leaderEpoch, stall, handOver };
}
