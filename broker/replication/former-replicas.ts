/**
 * Carries state from a closed replica, or from an earlier process, to the next replica of the same
 * partition.
 *
 * - A truncation continues after its replica closes. A replica opened meanwhile would claim records
 *   that are about to disappear, and might lead with them (rule truncation-is-crash-safe).
 * - So does the write of a verified epoch, which the next replica would take as durable
 *   (rule elections-compare-logs).
 * - No replica may resume an epoch that its predecessor led, because followers may have received
 *   records that the log never stored (rule truncate-by-epoch).
 */
import { type MetadataImage, partitionIdOf, partitionsOn } from '../../proto/metadata/image.ts';
import type { NodeId, TopicIdPartition } from '../../proto/model/ids.ts';
import { type LeaderEpoch, leaderEpoch } from '../../proto/model/offset.ts';
import { logName } from '../storage/log-key.ts';
import type { ReplicaState } from './core/state.ts';
import type { InheritedState } from './partition-driver.ts';

interface ClosedReplica extends TopicIdPartition {
  readonly state: Pick<ReplicaState, 'streams' | 'forfeitedEpoch'>;
  readonly changes: { readonly pending: Promise<unknown> | undefined };
}

export class FormerReplicas {
  /** One counter for all partitions. Per-partition counters could never be freed. */
  #streams = 0;
  readonly #forfeited = new Map<string, LeaderEpoch>();
  readonly #changing = new Set<string>();
  readonly #onChanged: (keys: readonly TopicIdPartition[]) => void;

  /** `onChanged` is called when a log may be opened again. That can take long on a full disk. */
  constructor(onChanged: (keys: readonly TopicIdPartition[]) => void) {
    this.#onChanged = onChanged;
  }

  add({ topicId, partition, state, changes }: ClosedReplica): void {
    const key = { topicId, partition };
    this.#streams = Math.max(this.#streams, state.streams);
    if (state.forfeitedEpoch >= 0)
      this.#forfeited.set(logName(key), leaderEpoch(state.forfeitedEpoch));
    const { pending } = changes;
    if (pending === undefined) return;
    this.#changing.add(logName(key));
    // The replica that started the change reports any failure.
    void pending.then(() => {
      this.#changing.delete(logName(key));
      this.#onChanged([key]);
    });
  }

  /**
   * Forfeits every epoch that the start-up image has this node lead: an earlier process may have.
   */
  addEarlierProcess(image: MetadataImage, self: NodeId): void {
    for (const hosted of partitionsOn(image, self)) {
      const { leader, leaderEpoch: epoch } = hosted.partition;
      if (leader === self) this.#forfeited.set(logName(partitionIdOf(hosted)), epoch);
    }
  }

  /** Call this when the log is removed. A replica that returns can only lead a later epoch. */
  forget(key: TopicIdPartition): void {
    this.#forfeited.delete(logName(key));
  }

  isChanging(key: TopicIdPartition): boolean {
    return this.#changing.has(logName(key));
  }

  /** Hands the partition's state over to a new replica. */
  takeInherited(key: TopicIdPartition): InheritedState {
    const forfeitedEpoch = this.#forfeited.get(logName(key));
    this.forget(key);
    return { streams: this.#streams, forfeitedEpoch };
  }
}
