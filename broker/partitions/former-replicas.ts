/**
 * What replicas that were taken out or moved away leave to those that come in their place.
 *
 * A cut goes on when its replica ends. One that was made from the log meanwhile would believe in records that
 * are about to go, claim them in a round, and lead with them (rule B2.8).
 */
import { type LogKey, logName } from '../log/log-key.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';

export class FormerReplicas {
  readonly #streams = new Map<string, number>();
  readonly #cutting = new Set<string>();
  readonly #onCut: (keys: readonly LogKey[]) => void;

  /** `onCut` is told of logs that may have a replica again. Nothing waits for that: a cut may wait for room. */
  constructor(onCut: (keys: readonly LogKey[]) => void) {
    this.#onCut = onCut;
  }

  add({ topicId, partition, state, log }: PartitionDriver): void {
    const key = { topicId, partition };
    this.#streams.set(logName(key), state.streams);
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

  /** Streams that they have opened: leaders ignore lower ones. */
  streamsOf(key: LogKey): number {
    return this.#streams.get(logName(key)) ?? 0;
  }

  /** Its topic was deleted. */
  forget(key: LogKey): void {
    this.#streams.delete(logName(key));
  }
}
