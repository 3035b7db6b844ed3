/** Decides whether one log can take more batches, given the limits on memory and disk space. */

import type { LoadableLog } from './log-files.ts';
import { LogPart } from './log-part.ts';
import type { LogProducers } from './log-producers.ts';

export type AppendRejection = 'DISK_FULL' | 'OVERLOADED' | 'STORAGE_ERROR' | 'CLOSED';

/** Markers may use the disk reserve, because an open transaction holds back the retention that would free space. */
type Content = 'records' | 'markers';

interface Log extends LoadableLog {
  readonly producers: LogProducers;
  readonly truncation: { readonly isPending: boolean };
}

/** Above this many unstored bytes, a follower withholds stream credit from its leader. */
const backlogBytes = 16 * 1024 * 1024;

export class LogCapacity extends LogPart<Log> {
  /** Bytes held in memory until they are both written and stored. */
  get unstoredBytes(): number {
    return this.writer.unstoredBytes;
  }

  /** Returns why an append of this size should not be attempted now, if there is a reason. */
  checkAppend(bytes: number, content: Content = 'records'): AppendRejection | undefined {
    if (this.log.truncation.isPending) return 'OVERLOADED';
    return this.rejectionOf(bytes, content) ?? (this.#mustWait ? 'OVERLOADED' : undefined);
  }

  /** The limits that `append` itself enforces. They are the fewest possible, as a rejection fails the replica. */
  rejectionOf(bytes: number, content: Content): AppendRejection | undefined {
    const { space, fatalError } = this.context;
    const { operations, producers, metadata } = this.log;
    if (fatalError() !== undefined) return 'STORAGE_ERROR';
    if (operations.isClosed) return 'CLOSED';
    if (producers.load() === undefined || !this.#fitsBacklog(bytes)) return 'OVERLOADED';
    if (this.hasSpaceFor(bytes)) return undefined;
    if ((content === 'markers' || metadata.config.mayUseReserve) && space.mayUseReserve(bytes))
      return undefined;
    space.onAppendRejected(bytes);
    return 'DISK_FULL';
  }

  /** Whether `bytes` fit on the disk without using its reserve. */
  hasSpaceFor(bytes: number): boolean {
    return this.context.space.hasSpace(bytes);
  }

  /** Whether `bytes` fit the limits of the backlog and of producer state. */
  hasCapacityFor(bytes: number): boolean {
    return this.#fitsBacklog(bytes) && !this.#mustWait;
  }

  /**
   * True if this log, or the node as a whole, has so much unstored data that a follower should slow
   * its leader down. That has to come early, because rejecting a replicated append would fail the replica.
   */
  get isBacklogged(): boolean {
    return this.unstoredBytes > backlogBytes || this.context.unstored.isHalfUsed;
  }

  /** Resolves when writing has caught up, or has failed. */
  drained(): Promise<void> {
    return this.context.unstored.whenHalfFree(() => this.unstoredBytes <= backlogBytes);
  }

  get #mustWait(): boolean {
    return this.log.producers.mustWait(this.unstoredBytes > 0);
  }

  /** A log with no backlog may exceed the per-log limit. */
  #fitsBacklog(bytes: number): boolean {
    const { limits, unstored } = this.context;
    const { unstoredBytes } = this;
    const isWithinLimit = unstoredBytes + bytes <= limits.maxUnstoredBytesPerLog;
    return (isWithinLimit || unstoredBytes === 0) && unstored.hasCapacity(bytes);
  }
}
