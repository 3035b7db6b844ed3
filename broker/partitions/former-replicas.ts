/**
 * What replicas that were taken out or moved away leave to those that come in their place.
 *
 * A cut goes on when its replica ends. One that was made from the log meanwhile would believe in records that
 * are about to go, claim them in a round, and lead with them (rule B2.8).
 */
import { type LogKey, logName } from '../log/log-key.ts';
import type { PartitionState } from '../replication/core/state.ts';
import type { ReplicaLog } from '../replication/replica-log.ts';

interface EndedReplica extends LogKey {
  readonly state: Pick<PartitionState, 'streams'>;
  readonly log: Pick<ReplicaLog, 'cutting'>;
}

export class FormerReplicas {
  /** One number for all: one for each would stay for as long as its replica might come back. */
  #streams = 0;
  readonly #cutting = new Set<string>();
  readonly #onCut: (keys: readonly LogKey[]) => void;

  /** `onCut` is told of logs that may have a replica again. Nothing waits for that: a cut may wait for room. */
  constructor(onCut: (keys: readonly LogKey[]) => void) {
    this.#onCut = onCut;
  }

  add({ topicId, partition, state, log }: EndedReplica): void {
    const key = { topicId, partition };
    this.#streams = Math.max(this.#streams, state.streams);
    if (log.cutting === undefined) return;
    this.#cutting.add(logName(key));
    const ended = (): void => {
      this.#cutting.delete(logName(key));
      this.#onCut([key]);
    };
    // A failure is told by the replica that asked for the cut.
    log.cutting.then(ended, ended);
  }

  isCutting(key: LogKey): boolean {
    return this.#cutting.has(logName(key));
  }

  /** The highest stream that any has opened: leaders ignore lower ones, and do not mind a gap. */
  get streams(): number {
    return this.#streams;
  }
}
