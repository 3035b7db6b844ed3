/** Makes the replica of a log: what its machine begins with, from the log and the committed state. */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { BrokerEpoch } from '../../proto/model/offset.ts';
import { createPartition } from '../replication/core/partition.ts';
import type { Rules } from '../replication/core/rules.ts';
import { PartitionDriver } from '../replication/partition-driver.ts';
import { ReplicaLog } from '../replication/replica-log.ts';
import type { ReplicaNode } from '../replication/replica-node.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import type { ReplicaPast } from './former-replicas.ts';

/** What of the node matters. */
export interface ReplicaHost {
  readonly nodeId: NodeId;
  readonly brokerEpoch: BrokerEpoch;
  readonly node: ReplicaNode;
  readonly isLeaseHeld: () => boolean;
  /** Every rule, unless a simulation breaks one. */
  readonly rules: Rules | undefined;
}

/** It has applied no metadata yet. */
export function openReplica(
  host: ReplicaHost,
  log: PartitionLog,
  partition: PartitionState,
  { streams, forfeitedEpoch }: ReplicaPast,
): PartitionDriver {
  const { nodeId, brokerEpoch, node, rules, isLeaseHeld } = host;
  const replicaLog = new ReplicaLog(log);
  const state = createPartition({
    self: nodeId,
    brokerEpoch,
    logStart: log.logStartOffset,
    logEnd: log.logEndOffset,
    storedEnd: log.storedEnd,
    history: log.epochs,
    watermark: log.highWatermark,
    verifiedEpoch: replicaLog.verifiedEpoch,
    isSuspect: partition.suspects.includes(nodeId) || replicaLog.isDamaged,
    forfeitedEpoch,
    isLeaseHeld: isLeaseHeld(),
    streams,
    ...(rules === undefined ? {} : { rules }),
  });
  const { topicId } = log.key;
  return new PartitionDriver({ topicId, partition: partition.partition }, replicaLog, state, node);
}
