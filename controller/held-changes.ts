/**
 * What clients' changes take of a controller's memory until they are answered (rule 6.12). Their number is bounded
 * too, but each may be a megabyte, and while a commit stalls they stay although their callers have gone.
 */
import { HighwaterError } from '../proto/model/errors.ts';
import { limits } from '../proto/model/limits.ts';

/** Taken whatever is held, so that a flood of large ones keeps no operator out: their number bounds these. */
const smallBytesMax = 4 * 1024;

export class HeldChanges {
  #bytes = 0;

  /** Counts so many bytes until the change is answered, or refuses it. */
  async hold<Answer>(bytes: number, change: () => Promise<Answer>): Promise<Answer> {
    const most = limits.maxForwardedBytes;
    if (bytes > smallBytesMax && this.#bytes >= most) {
      const text = `the changes that wait for the quorum take ${this.#bytes} bytes; expected less than ${most}`;
      throw new HighwaterError('OVERLOADED', text, { outcome: 'not-written' });
    }
    this.#bytes += bytes;
    try {
      return await change();
    } finally {
      this.#bytes -= bytes;
    }
  }
}
