/**
 * What replicas that were taken out, moved away or hosted by an earlier process leave to those that come in their place.
 *
 * A cut goes on when its replica ends. One that was made from the log meanwhile would believe in records that
 * are about to go, claim them in a round, and lead with them (rule B2.8). So does the commit of a verified epoch,
 * which the next would take for durable (rule 6.5). And what one has led the next does not lead on, however late it
 * comes: followers may have been pushed what the log never took (rule 6.3).
 */
import { type MetadataImage, partitionsOn } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { type LeaderEpoch, leaderEpoch } from '../../proto/model/offset.ts';
import type { PartitionState } from '../replication/core/state.ts';
import { toLogKey } from '../replication/partition-metadata.ts';
import type { ReplicaLog } from '../replication/replica-log.ts';
import { type LogKey, logName } from '../storage/log-key.ts';

interface EndedReplica extends LogKey {
  readonly state: Pick<PartitionState, 'streams' | 'forfeitedEpoch'>;
  readonly log: Pick<ReplicaLog, 'cutting' | 'verifying'>;
}

/** What a replica begins with beside its log. */
export interface ReplicaPast {
  /** The highest stream that any has opened: leaders ignore lower ones, and do not mind a gap. */
  readonly streams: number;
  readonly forfeitedEpoch: LeaderEpoch | undefined;
}

export class FormerReplicas {
  /** One number for all: one for each would stay for as long as its replica might come back. */
  #streams = 0;
  readonly #forfeited = new Map<string, LeaderEpoch>();
  readonly #changing = new Set<string>();
  readonly #onChanged: (keys: readonly LogKey[]) => void;

  /** `onChanged` is told of logs that may have a replica again. Nothing waits for that: a cut may wait for room. */
  constructor(onChanged: (keys: readonly LogKey[]) => void) {
    this.#onChanged = onChanged;
  }

  add({ topicId, partition, state, log }: EndedReplica): void {
    const key = { topicId, partition };
    this.#streams = Math.max(this.#streams, state.streams);
    if (state.forfeitedEpoch >= 0)
      this.#forfeited.set(logName(key), leaderEpoch(state.forfeitedEpoch));
    if (log.cutting === undefined && log.verifying === undefined) return;
    this.#changing.add(logName(key));
    // A failure is told by the replica that asked for the change.
    void Promise.allSettled([log.cutting, log.verifying]).then(() => {
      this.#changing.delete(logName(key));
      this.#onChanged([key]);
    });
  }

  /** By the first image since the registration: what that has this node lead, an earlier process may have led. */
  addEarlierProcess(image: MetadataImage, self: NodeId): void {
    for (const hosted of partitionsOn(image, self)) {
      const { leader, leaderEpoch: epoch } = hosted.partition;
      if (leader === self) this.#forfeited.set(logName(toLogKey(hosted)), epoch);
    }
  }

  /** The log goes. A replica that comes back is elected in a later epoch. */
  forget(key: LogKey): void {
    this.#forfeited.delete(logName(key));
  }

  isChanging(key: LogKey): boolean {
    return this.#changing.has(logName(key));
  }

  /** For the replica that is made now, which keeps it from here on. */
  takePast(key: LogKey): ReplicaPast {
    const forfeitedEpoch = this.#forfeited.get(logName(key));
    this.forget(key);
    return { streams: this.#streams, forfeitedEpoch };
  }
}
