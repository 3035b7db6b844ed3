/** What a log does for its writer: opens the files, and takes note of what was written and stored. */

import type { Offset } from '../../proto/model/offset.ts';
import type { LogConfig } from './log-config.ts';
import { failLog } from './log-failure.ts';
import type { LogKey } from './log-key.ts';
import type { LogLifecycle } from './log-lifecycle.ts';
import type { SegmentSet } from './segment-set.ts';

/** A block for the folder of a log and one for its file, however little is in them. */
const firstBlocksBytes = 2 * 4096;

/** All that the writer sees of its log. */
export class WriterHost {
  readonly #life: LogLifecycle;
  readonly key: LogKey;
  readonly folder: string;

  constructor(life: LogLifecycle) {
    this.#life = life;
    this.key = life.key;
    this.folder = life.folder;
  }

  config(): LogConfig {
    return this.#life.config;
  }

  /** True once the log is being let go: nothing is waited for that may never come. */
  isClosing(): boolean {
    return this.#life.isClosed;
  }

  /** True once the log is being deleted or set aside: nothing that becomes of its files matters. */
  isAbandoned(): boolean {
    return this.#life.isAbandoned;
  }

  /** At the end of this turn, which may accept the first batches of thousands of logs before. */
  willOpen(): void {
    if (this.#life.bytes === 0) this.#life.context.space.use(firstBlocksBytes);
  }

  /** Loads the segments, and marks the log as active before anything counts as stored. */
  openForWriting(): Promise<SegmentSet> {
    if (this.#life.bytes > 0) return this.#open();
    // Thousands may wait here for their turn, with a few bytes each: together they take more than the reserve.
    return this.#life.context.space.withReservation(firstBlocksBytes, async (wrote) => {
      const segments = await this.#open();
      wrote(firstBlocksBytes);
      return segments;
    });
  }

  async #open(): Promise<SegmentSet> {
    const life = this.#life;
    const segments = await life.segments();
    // Without a byte in it the folder's own name may not be durable, whoever made it.
    if (segments.bytes === 0) {
      await life.context.folders.make(life.folder);
      life.writer.files.onFolderCreated();
    }
    await life.mark();
    return segments;
  }

  onWritten(end: Offset): void {
    this.#life.tail.markWritten(end);
  }

  onStored(): void {
    this.#life.storedMoved();
  }

  /** The write failed and the file was cut back: the log ends at `end`, unless that is fatal too. */
  onFailure(error: unknown, end: Offset): void {
    failLog(this.#life, error, end);
  }
}
