/** Which messages of a call are compressed: the library hands them over without the head that says so. */
import { Queue } from '../../model/queue.ts';

/** A flag, and the length in four bytes. */
export const headBytes = 5;

export class MessageFlags {
  /** Of messages that are complete and not taken. */
  readonly #complete = new Queue<boolean>();
  #headFilled = 0;
  #isCompressed = false;
  /** What is missing of the message once its head is here. */
  #missing = 0;

  /** Bytes of the call, in whatever pieces they come. */
  received(chunk: Buffer): void {
    let at = 0;
    while (at < chunk.length) {
      if (this.#headFilled < headBytes) {
        if (this.#headFilled === 0) this.#isCompressed = chunk.readUInt8(at) === 1;
        else this.#missing = this.#missing * 256 + chunk.readUInt8(at);
        this.#headFilled++;
        at++;
      } else {
        const count = Math.min(this.#missing, chunk.length - at);
        this.#missing -= count;
        at += count;
      }
      if (this.#headFilled === headBytes && this.#missing === 0) {
        this.#complete.push(this.#isCompressed);
        this.#headFilled = 0;
      }
    }
  }

  /** Whether the next message is compressed; it is taken with this. */
  take(): boolean {
    return this.#complete.shift() ?? false;
  }
}
