/**
 * Whether the disk has room for a snapshot, asked before the core hears of it. The store writes the new one beside
 * the old one, which may take more than the reserve, and a commit that fails ends the node (rule B5.2): at each
 * start again, since the same snapshot is due then.
 *
 * What does not fit is left out, as a lost message would be. In the place of the member's own the log stays until
 * the next is due; the leader sends the end of its snapshot again and again.
 */
import type { LogIndex } from '../../proto/model/offset.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { InputBody } from './core/inputs.ts';

/** For the pages of the store around it, and for what others write meanwhile. */
const roomPerByte = 1.25;

export interface SnapshotRoomOptions {
  readonly logger: Logger;
  /** Of the disk that the store is on; without it everything fits. */
  readonly freeBytes?: () => Promise<number>;
}

export class SnapshotRoom {
  readonly #options: SnapshotRoomOptions;
  /** The last snapshot that was told not to fit. */
  #told: LogIndex | undefined;

  constructor(options: SnapshotRoomOptions) {
    this.#options = options;
  }

  /** Decides at once, unless the input would have a snapshot stored: other inputs do not wait for the disk's answer. */
  admit(input: InputBody, decided: (isAdmitted: boolean) => void): void {
    const snapshot = storedBy(input);
    const { freeBytes } = this.#options;
    if (snapshot === undefined || freeBytes === undefined) decided(true);
    else {
      // A failing disk shows itself at the write.
      const asked = freeBytes().catch(() => Number.POSITIVE_INFINITY);
      void asked.then((free) => decided(this.#fits(snapshot, free)));
    }
  }

  #fits({ index, bytes }: StoredSnapshot, freeBytes: number): boolean {
    const neededBytes = Math.ceil(bytes * roomPerByte);
    if (neededBytes <= freeBytes) return true;
    if (index !== this.#told) {
      const message =
        'The disk has no room for a snapshot of the metadata; it is tried again later.';
      const fields = { index, neededBytes, freeBytes };
      this.#options.logger.warn('quorum-snapshot-no-room', message, fields);
    }
    this.#told = index;
    return false;
  }
}

interface StoredSnapshot {
  readonly index: LogIndex;
  readonly bytes: number;
}

/** The chunks before the last are kept in memory alone. */
function storedBy(input: InputBody): StoredSnapshot | undefined {
  if (input.kind === 'snapshot-taken') return { index: input.index, bytes: input.data.length };
  if (input.kind !== 'message' || input.message.body.kind !== 'snapshot-chunk') return undefined;
  const { head, offset, data } = input.message.body;
  return offset + data.length === head.bytes ? head : undefined;
}
