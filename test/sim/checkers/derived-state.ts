/**
 * Checks that state derived from a log matches the log (rule state-matches-log): the epoch history has the first
 * offset of every epoch, and each producer's latest batch is recognized as a duplicate.
 */

import type { EpochHistory } from '../../../broker/storage/core/epoch-history.ts';
import type { SequenceVerdict } from '../../../broker/storage/core/producer-state.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import { Violation } from '../world.ts';

export type ScannedBatch = Pick<BatchHeader, 'leaderEpoch' | 'baseOffset' | 'producerId'>;

/** A replica's epoch history and producer state. */
export interface DerivedState<Batch extends ScannedBatch = BatchHeader> {
  readonly history: EpochHistory;
  checkSequence(header: Batch): SequenceVerdict | undefined;
}

/** Rebuilds the derived state from a full scan of the log. */
export class DerivedStateChecker<Batch extends ScannedBatch = BatchHeader> {
  /** The first offset of each epoch. */
  readonly #starts = new Map<number, number>();
  readonly #newest = new Map<number, Batch>();

  add(header: Batch): void {
    const { leaderEpoch, baseOffset, producerId } = header;
    if (!this.#starts.has(leaderEpoch)) this.#starts.set(leaderEpoch, baseOffset);
    if (producerId >= 0) this.#newest.set(producerId, header);
  }

  /** `where` names the replica in messages. `from` is the log start offset, possibly mid-batch. */
  expectSame(where: string, derived: DerivedState<Batch>, from = 0): void {
    for (const [epoch, first] of this.#starts) {
      const start = Math.max(first, from);
      const known = derived.history.find((entry) => entry.epoch === epoch);
      if (known?.startOffset !== start)
        throw new Violation(
          'epoch-history',
          `${where}: epoch ${epoch} begins at ${start}, not at ${known?.startOffset}`,
        );
    }
    this.expectSameProducers(where, derived);
  }

  expectSameProducers(where: string, derived: DerivedState<Batch>): void {
    for (const [producer, header] of this.#newest) {
      const verdict = derived.checkSequence(header);
      if (verdict?.kind !== 'duplicate' || verdict.baseOffset !== header.baseOffset)
        throw new Violation(
          'producer-state',
          `${where}: the last batch of producer ${producer}, at ${header.baseOffset}, is ${verdict?.kind}`,
        );
    }
  }
}
