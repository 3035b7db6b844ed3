/**
 * What was read from the disks for readers and has not left yet, over all streams and unary fetches of a node.
 *
 * Reaction at the bound: a stream reads on only once all of its own has left. So each still goes on by a message
 * at a time, and none waits for another that does not read. A unary fetch that holds something is answered
 * with that, and does not wait for its minimum.
 *
 * Reads at the tail are not counted: their memory is the log's own, however many readers it is sent to.
 * What they keep beside their own bytes each stream bounds by itself; a unary fetch copies them instead, and
 * its copies count.
 */
import type { TrafficStats } from '../observability/metrics/traffic.ts';

export class UnsentReads {
  readonly #bytesMax: number;
  /** Keeps the sum, where a scrape finds it. */
  readonly #traffic: Pick<TrafficStats, 'unsentBytes'>;

  constructor(bytesMax: number, traffic: Pick<TrafficStats, 'unsentBytes'>) {
    this.#traffic = traffic;
    this.#bytesMax = bytesMax;
  }

  share(): UnsentShare {
    let own = 0;
    let isOver = false;
    const letGo = (bytes: number): void => {
      if (isOver) return;
      own -= bytes;
      this.#traffic.unsentBytes -= bytes;
    };
    return {
      mayRead: () => own === 0 || this.#traffic.unsentBytes < this.#bytesMax,
      hold: (bytes) => {
        own += bytes;
        this.#traffic.unsentBytes += bytes;
      },
      letGo,
      release: () => {
        letGo(own);
        isOver = true;
      },
    };
  }
}

/** What one stream or fetch has of it. */
export interface UnsentShare {
  /** False: ask again once something of its own has left. */
  mayRead(): boolean;
  hold(bytes: number): void;
  letGo(bytes: number): void;
  /** The stream or fetch is over; idempotent. */
  release(): void;
}
