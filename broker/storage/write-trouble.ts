/**
 * What becomes of a log whose write failed. The file is cut back to its last whole batch in any case.
 *
 * What nobody was told of is given up, and the log's owner decides how it goes on. What the journal
 * stored has been acknowledged: a full disk is waited for, since it may pass; any other failure ends
 * the node, for without its segment the log cannot go on.
 */
import type { Offset } from '../../proto/model/offset.ts';
import { FileSystemError } from '../../proto/runtime/file-system.ts';
import type { LogContext } from './log-context.ts';
import type { ActiveSegment } from './segment.ts';
import type { WriterHost } from './writer-host.ts';

/** After so long a disk that had no room is tried again. */
export const diskFullRetryMs = 500;

/** Owned by one log's writer. */
export class WriteTrouble {
  readonly #context: LogContext;
  readonly #host: WriterHost;
  /** Nothing is written or flushed until the log was reset. */
  hasFailed = false;
  /** What waits is stored, and found no room in its segment: nothing is written for a while. */
  waitsForRoom = false;

  constructor(context: LogContext, host: WriterHost) {
    this.#context = context;
    this.#host = host;
  }

  /** Resolves when the file ends where `written` says; `onRetry` is called later if it is worth it. */
  async failed(
    error: unknown,
    active: ActiveSegment | undefined,
    log: {
      readonly written: Offset;
      readonly stored: Offset;
      readonly onRetry: () => void;
    },
  ): Promise<void> {
    const isFull = error instanceof FileSystemError && error.isFull;
    const isAcknowledged = log.stored > log.written;
    const mayWait = isAcknowledged && isFull && !this.#host.isClosing();
    this.hasFailed = !mayWait;
    if (this.#host.isAbandoned()) return;
    // Not behind the cut: nobody waits for this log meanwhile, and the journal would let go of what it alone has.
    if (isAcknowledged && !mayWait) this.#context.onFatal(error);
    try {
      await active?.discardPartialWrite(this.#context);
      if (mayWait) this.#waitForRoom(error, log.onRetry);
      else if (!isAcknowledged) this.#host.onFailure(error, log.written);
    } catch (second) {
      // Partial bytes that cannot be removed would come back as a torn tail of somebody else's log.
      this.#context.onFatal(second);
    }
  }

  #waitForRoom(error: FileSystemError, onRetry: () => void): void {
    const { space, clock, logger } = this.#context;
    const message =
      'The disk is full; what was acknowledged is kept in the journal, and written later.';
    logger.warn('log-waits-for-room', message, { error: error.message });
    space.onNoSpaceError();
    this.waitsForRoom = true;
    clock.after(diskFullRetryMs, () => {
      this.waitsForRoom = false;
      onRetry();
    });
  }
}
