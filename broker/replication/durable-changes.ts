/**
 * Carries out the changes to a log that the replication core has to wait for: truncations, resets and
 * writes of the verified epoch. They outlive a replica that is closed meanwhile; see `FormerReplicas`.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import { FileSystemError } from '../storage/disk/file-system.ts';
import type { LogFailure } from '../storage/log/log-truncation.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import { asLogError } from '../storage/segment/segment.ts';

export class DurableChanges {
  readonly #log: PartitionLog;
  #truncation: Promise<void> | undefined;
  #epochWrite: Promise<void> | undefined;

  /** Results are reported to the log's listener. */
  constructor(log: PartitionLog) {
    this.#log = log;
  }

  /** Defined while a change is in flight. Never rejects. */
  get pending(): Promise<unknown> | undefined {
    if (this.#truncation === undefined && this.#epochWrite === undefined) return undefined;
    return Promise.allSettled([this.#truncation, this.#epochWrite]);
  }

  get isTruncating(): boolean {
    return this.#truncation !== undefined;
  }

  /** Makes the log end at exactly `to`, or fails the replica. */
  truncate(to: Offset, keepCopy: boolean): Promise<void> {
    return this.#track(this.#truncateExactly(to, keepCopy));
  }

  reset(to: Offset): Promise<void> {
    return this.#track(this.#log.truncation.resetTo(to));
  }

  persistVerifiedEpoch(epoch: LeaderEpoch | undefined): Promise<void> {
    const commit = this.#log.metadata.setVerifiedEpoch(epoch, this.#log.storedEnd).finally(() => {
      if (this.#epochWrite === commit) this.#epochWrite = undefined;
    });
    this.#epochWrite = commit;
    return commit;
  }

  async #truncateExactly(to: Offset, keepCopy: boolean): Promise<void> {
    const log = this.#log;
    const removesAll = to === log.logStartOffset;
    // Storage truncates only at batch boundaries.
    const end = await log.truncation.truncateTo(to, { keepCopy });
    if (end === to) return;
    if (end < to && !removesAll) {
      // The log is now shorter than the core believes, so fail the replica to have it reopened.
      const message = `truncation offset ${to} is inside a batch; the log now ends at ${end}`;
      return this.#fail('CORRUPT_LOG', new HighwaterError('CORRUPT_LOG', message));
    }
    // Either the log started inside a batch, or a concurrent deletion passed `to`. Nothing is left to
    // keep. A log that was closed in the meantime is left as if the process had crashed here.
    if (!log.isClosed) await log.truncation.resetTo(to);
  }

  async #track(truncation: Promise<void>): Promise<void> {
    this.#truncation = truncation;
    try {
      await truncation;
    } catch (caught) {
      const { code } = asLogError(caught);
      // The log was deleted or quarantined before the truncation began, and the replica has stopped.
      if (code === 'UNKNOWN_PARTITION') return;
      const isFull = caught instanceof FileSystemError && caught.isFull;
      if (!isFull && code !== 'CORRUPT_LOG') throw caught;
      // There is no space for the copy, or the part to keep is corrupt. The log is unchanged, and
      // is truncated again once the replica has been reopened.
      this.#truncation = undefined;
      return isFull
        ? this.#fail('DISK_FULL', caught)
        : this.#fail('CORRUPT_LOG', asLogError(caught));
    }
    this.#truncation = undefined;
    // A truncation flushes the remaining records, which may not have been stored before.
    this.#log.listener?.onStored(this.#log.storedEnd);
  }

  #fail(code: LogFailure['code'], cause: unknown): void {
    this.#log.listener?.onFailure({ code, logEndOffset: this.#log.logEndOffset, cause });
  }
}
