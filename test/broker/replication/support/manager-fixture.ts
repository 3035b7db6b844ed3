import { ReplicaManager } from '../../../../broker/replication/replica-manager.ts';
import { ReplicationStreams } from '../../../../broker/replication/replication-streams.ts';
import type { LogLimits } from '../../../../broker/storage/log-config.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { after, clusterOf, state, topicWith } from '../../../proto/metadata/metadata-builders.ts';
import { noPeers } from '../../../support/no-peers.ts';
import { LogWorld } from '../../storage/log-world.ts';

/** Creates the `ReplicaManager` of node 2, with no reachable peers. */
export async function createManager(limits: Partial<LogLimits> = {}, world = new LogWorld()) {
  world.limits = limits;
  const logs = await world.start();
  const { clock } = world;
  /** The names of replica events and the codes of log failures, in order. */
  const emitted: string[] = [];
  /** The epochs that its replicas have resigned. */
  const resigned: number[] = [];
  const lease = { check: (): void => undefined };
  const node = {
    clock,
    streams: new ReplicationStreams({
      endpoint: noPeers,
      clock,
      logger: silentLogger,
      lookup: (topicId, partition) => manager.find(topicId, partition),
      addressOf: () => undefined,
      reassignments: { bytesPerSecond: 0, isThrottled: () => false },
    }),
    controller: {
      propose() {},
      sendElectionReport() {},
      resign: (_: unknown, epoch: number) => resigned.push(epoch),
      transferReady() {},
      reportVerified() {},
      close() {},
    },
    record: (_: unknown, { event }: { readonly event: string }) => emitted.push(event),
    requestTimer() {},
    checkLease: () => lease.check(),
    logFailed: (_: unknown, { code }: { readonly code: string }) => emitted.push(code),
    fail(error: unknown): void {
      throw error;
    },
  };
  const manager: ReplicaManager = new ReplicaManager({
    nodeId: nodeId(2),
    brokerEpoch: brokerEpoch(1),
    logs,
    logger: silentLogger,
    isLeaseHeld: () => true,
    copyBatches: () => Promise.reject(new Error('no broker is reachable')),
    node,
  });
  return { world, manager, node, emitted, resigned, lease };
}

/** Node 2 leads one partition, whose follower has not connected. */
export async function startManagedLeader() {
  const { world, manager, lease } = await createManager();
  const empty = clusterOf(1, 2, 3);
  const led = state([2, 3]);
  await world.run(manager.start(empty));
  manager.apply(after(empty, topicWith(led)));
  await world.run(manager.settled());
  const [driver] = manager.replicas();
  if (driver === undefined) throw new Error('expected a leader');
  /** Simulates a stall: the lease has expired, but no timer has fired yet. */
  const stall = (): void => {
    lease.check = () => {
      lease.check = () => undefined;
      manager.leaseChanged(false);
    };
  };
  const { leaderEpoch } = led;
  /** Runs a leadership transfer up to reporting the successor as ready. */
  const transfer = async (): Promise<void> => {
    await world.settle();
    const follower = nodeId(3);
    const incarnation = empty.brokers.get(follower)?.brokerEpoch ?? brokerEpoch(0);
    const logEndOffset = driver.log.logEndOffset;
    const stream = { follower, brokerEpoch: incarnation, stream: 1, leaderEpoch, logEndOffset };
    driver.step({
      kind: 'follower-opened',
      ...stream,
      lastEpoch: undefined,
      partitionEpoch: partitionEpoch(1),
    });
    driver.step({
      kind: 'follower-reported',
      ...stream,
      storedEnd: logEndOffset,
      logStartOffset: offset(0),
    });
    driver.step({ kind: 'transfer', successor: follower, deadlineMs: world.clock.now() + 1_000 });
  };
  return { world, manager, driver, leaderEpoch, stall, transfer };
}
