import type { HighwaterError } from '../../../proto/model/errors.ts';
import { FileSystemError } from '../../storage/disk/file-system.ts';
import { asLogError } from '../../storage/segment/segment.ts';

/**
 * The files of a log in which reads have hit corruption, queued for a prompt scrub. Readers retry
 * constantly, so each file is queued only once unless the scrub finds nothing.
 */
export class CorruptFiles {
  readonly #seen = new Set<string>();
  readonly #queue: string[] = [];
  readonly #onNew: () => void;

  constructor(onNew: () => void) {
    this.#onNew = onNew;
  }

  get hasQueued(): boolean {
    return this.#queue.length > 0;
  }

  take(): string | undefined {
    return this.#queue.pop();
  }

  /**
   * The scrub found nothing, as can happen in an active segment. Allows the file to queue again.
   */
  forget(path: string): void {
    this.#seen.delete(path);
  }

  /** The log has been repaired, so any further error is new. */
  clear(): void {
    for (const path of this.#seen) if (!this.#queue.includes(path)) this.forget(path);
  }

  /**
   * Requeues a file that could not be scrubbed or repaired. A stopped replica would not reread it.
   */
  requeue(path: string): void {
    if (!this.#queue.includes(path)) this.#queue.push(path);
    this.#onNew();
  }

  /** Queues the file if the error indicates corruption. Returns the normalized error. */
  record(caught: unknown): HighwaterError {
    const error = asLogError(caught);
    // A missing file may just have been truncated or deleted. The scrub will decide.
    const isMissing = caught instanceof FileSystemError && caught.isMissing;
    const path = isMissing ? caught.path : error.details['path'];
    const isCorrupt = isMissing || error.code === 'CORRUPT_LOG';
    if (isCorrupt && typeof path === 'string' && !this.#seen.has(path)) {
      this.#seen.add(path);
      this.#queue.push(path);
      this.#onNew();
    }
    return error;
  }
}
