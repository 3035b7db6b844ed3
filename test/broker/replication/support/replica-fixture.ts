/** A single real replica on an in-memory disk. The test plays all other nodes. */

import type { IsrProposal } from '../../../../broker/replication/core/effects.ts';
import {
  PartitionDriver,
  type ReplicaNode,
} from '../../../../broker/replication/partition-driver.ts';
import { ReplicationStreams } from '../../../../broker/replication/replication-streams.ts';
import type { LogLimits } from '../../../../broker/storage/log-config.ts';
import { nodeId, partitionNumber } from '../../../../proto/model/ids.ts';
import { brokerEpoch } from '../../../../proto/model/offset.ts';
import type { LinkEndpoint } from '../../../../proto/runtime/link.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { state } from '../../../proto/metadata/metadata-builders.ts';
import { LogWorld } from '../../storage/log-world.ts';

/** Opens the replica of node `self`, whose broker epoch is also `self`. */
export async function startReplica(
  self: number,
  endpoint: LinkEndpoint,
  limits: Partial<LogLimits> = {},
  controller?: ReplicaNode['controller'],
) {
  const world = new LogWorld();
  world.limits = { ...world.limits, ...limits };
  await world.start();
  const log = await world.create(0);
  const { clock } = world;
  const proposals: IsrProposal[] = [];
  const failures: unknown[] = [];
  const streams = new ReplicationStreams({
    ...{ endpoint, clock, logger: silentLogger, lookup: () => driver },
    addressOf: (node) => ({ nodeId: node, host: `host-${node}`, port: 1 }),
    reassignments: { bytesPerSecond: 0, isThrottled: () => false },
  });
  const node: ReplicaNode = {
    ...{ clock, streams, record() {}, requestTimer() {}, checkLease() {} },
    controller: controller ?? {
      ...{ sendElectionReport() {}, resign() {}, transferReady() {}, reportVerified() {} },
      propose: (_replica, proposal) => void proposals.push(proposal),
    },
    logFailed: (_replica, failure) => void failures.push(failure),
    fail(error) {
      throw error;
    },
  };
  const partition = { ...state([1, 2, 3]), partition: partitionNumber(0) };
  const host = { nodeId: nodeId(self), brokerEpoch: brokerEpoch(self), node };
  const inherited = { streams: 0, forfeitedEpoch: undefined };
  const driver: PartitionDriver = new PartitionDriver(
    { ...host, isLeaseHeld: () => true },
    log,
    partition,
    inherited,
    () => {},
  );
  return { world, log, driver, proposals, failures };
}
