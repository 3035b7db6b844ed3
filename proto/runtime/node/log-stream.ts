/**
 * The lines of a process's log, written without waiting for whoever takes them. The program that reads them may have
 * stopped, the disk that they go to may be full: they wait then, up to a bound, and beyond it are lost. That is no
 * reason for a process to end, or not to.
 */
import { write, writeSync } from 'node:fs';

const waitingLengthMax = 16 * 1024 * 1024;
const chunkLengthMax = 64 * 1024;
const againAfterMs = 100;
/** How long a process that ends waits for a reader that may only be slow. */
const lastMsMax = 2_000;
const lastPauseMs = 10;

const nothing = Buffer.alloc(0);

export class LogStream {
  readonly #descriptor: number;
  /** What is being written, or has to be tried again. */
  #begun: Buffer = nothing;
  #isWriting = false;
  #isPausing = false;
  /** What comes after it, oldest first. */
  #chunks: string[] = [];
  #waitingLength = 0;

  /** Lines that are left when the process exits are written then. */
  constructor(descriptor: number) {
    this.#descriptor = descriptor;
    process.once('exit', () => this.flush());
  }

  write(line: string): void {
    if (this.#waitingLength + line.length > waitingLengthMax) return;
    this.#waitingLength += line.length;
    const last = this.#chunks.at(-1) ?? '';
    if (last === '' || last.length + line.length > chunkLengthMax) this.#chunks.push(line);
    else this.#chunks[this.#chunks.length - 1] = last + line;
    this.#next();
  }

  /** Writes what is left before the process ends, and waits for it as long as makes sense. */
  flush(): void {
    const left = [this.#isWriting ? nothing : this.#begun, Buffer.from(this.#chunks.join(''))];
    if (!this.#isWriting) this.#begun = nothing;
    this.#chunks = [];
    this.#waitingLength = 0;
    writeNow(this.#descriptor, Buffer.concat(left));
  }

  #next(): void {
    if (this.#isWriting || this.#isPausing) return;
    if (this.#begun.length === 0) {
      const chunk = this.#chunks.shift() ?? '';
      this.#waitingLength -= chunk.length;
      this.#begun = Buffer.from(chunk);
    }
    if (this.#begun.length === 0) return;
    this.#isWriting = true;
    write(this.#descriptor, this.#begun, (error, written) => {
      this.#begun = this.#begun.subarray(error === null ? written : 0);
      this.#isWriting = false;
      if (error === null) this.#next();
      else this.#tryLater();
    });
  }

  /** The process need not live for it. */
  #tryLater(): void {
    this.#isPausing = true;
    setTimeout(() => {
      this.#isPausing = false;
      this.#next();
    }, againAfterMs).unref();
  }
}

function writeNow(descriptor: number, bytes: Buffer): void {
  const untilMs = performance.now() + lastMsMax;
  for (let at = 0; at < bytes.length; ) {
    try {
      at += writeSync(descriptor, bytes, at);
    } catch (caught) {
      const isFullPipe = (caught as NodeJS.ErrnoException).code === 'EAGAIN';
      if (!isFullPipe || performance.now() > untilMs) return;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, lastPauseMs);
    }
  }
}
