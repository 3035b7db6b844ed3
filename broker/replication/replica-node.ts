/** What a replica needs of the node that hosts it. */
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LogFailure } from '../storage/log/partition-log.ts';
import type { ControllerChannel } from './controller-channel.ts';
import type { PartitionEvent } from './core/events.ts';
import type { PartitionDriver } from './partition-driver.ts';
import type { ReplicationStreams } from './replication-streams.ts';

/** One for all replicas of a node. */
export interface ReplicaNode {
  readonly clock: Clock;
  readonly streams: ReplicationStreams;
  readonly controller: Omit<ControllerChannel, 'activeChanged' | 'close'>;
  /** Replicas enter themselves when their log has failed, or readers have met bad bytes: nobody looks at all for it. */
  readonly troubled: Set<PartitionDriver>;
  record(replica: PartitionDriver, event: PartitionEvent): void;
  /**
   * The lease is judged by the clock before each input: what was queued while the process stood still meets
   * a replica that knows that it has none, and nothing is acknowledged between its end and the next look
   * (rules 6.7, B3.14).
   */
  checkLease(): void;
  /** Ticks are wanted from now on, until `needsTicks` is false. */
  wantTicks(replica: PartitionDriver): void;
  /** The log failed: the replica takes no further part until it is opened again. */
  logFailed(replica: PartitionDriver, failure: LogFailure): void;
  /** Something that the node rests on has failed. */
  fail(error: unknown): void;
}
