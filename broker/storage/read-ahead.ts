/**
 * The pieces behind those that sequential readers were given last, read while these are checked and
 * sent. A chunk that is asked for is checked then, as any other; one that nobody asks for is given back.
 *
 * Invariant: of all logs together no more is held than the budget of their buffers allows.
 */
import type { LogPosition } from './log-record.ts';
import type { PooledBuffer, ReadBufferPool } from './read-buffers.ts';

/** What was read: so many bytes of a chunk. */
export interface ReadChunk {
  readonly chunk: PooledBuffer;
  readonly count: number;
}

interface Ahead {
  readonly wanted: number;
  /** Undefined if it could not be read: whoever needs it tries by himself, and hears why. */
  readonly read: Promise<ReadChunk | undefined>;
}

/** Readers of one log that are served at once. */
const readersMax = 4;

/** Owned by one log's reader. */
export class ReadAhead {
  readonly #buffers: ReadBufferPool;
  /** By the place where each begins; oldest first. */
  readonly #pieces = new Map<string, Ahead>();

  constructor(buffers: ReadBufferPool) {
    this.#buffers = buffers;
  }

  /** Begins to read the chunk at a place, if there is room for it. */
  begin(place: LogPosition, wanted: number, read: () => Promise<ReadChunk>): void {
    const name = nameOf(place);
    if (this.#pieces.has(name) || !this.#buffers.reserveReadAhead(wanted)) return;
    this.#pieces.set(name, { wanted, read: read().catch(() => undefined) });
    const [oldest] = this.#pieces.keys();
    if (this.#pieces.size > readersMax && oldest !== undefined) this.#drop(oldest);
  }

  /** The chunk that begins at the place, which belongs to the caller then; undefined if there is none. */
  take(place: LogPosition): Promise<ReadChunk | undefined> | undefined {
    const ahead = this.#pieces.get(nameOf(place));
    if (ahead === undefined) return undefined;
    this.#pieces.delete(nameOf(place));
    this.#buffers.releaseReadAhead(ahead.wanted);
    return ahead.read;
  }

  /** What was read is void, or nobody will ask for it. */
  clear(): void {
    for (const name of this.#pieces.keys()) this.#drop(name);
  }

  #drop(name: string): void {
    const ahead = this.#pieces.get(name);
    this.#pieces.delete(name);
    void ahead?.read.then((found) => {
      found?.chunk.release();
      this.#buffers.releaseReadAhead(ahead.wanted);
    });
  }
}

function nameOf({ segmentBase, position }: LogPosition): string {
  return `${segmentBase}/${position}`;
}
