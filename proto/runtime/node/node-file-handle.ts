/** An open file of the real machine: as a rule one promise per operation, and one call to the thread pool. */
import * as fs from 'node:fs';
import type { Semaphore } from '../concurrency.ts';
import { type FileHandle, FileSystemError } from '../file-system.ts';
import { gather } from './gather.ts';
import type { InlineWrites } from './inline-writes.ts';

type Callback<Value> = (error: NodeJS.ErrnoException | null, value: Value) => void;

export class NodeFileHandle implements FileHandle {
  /** Undefined once closed: the number may be another file's by then. */
  #descriptor: number | undefined;
  readonly #path: string;
  readonly #gate: Semaphore;
  readonly #inline: InlineWrites;
  /** The number of its last write among those to all files that could have been made at once. */
  #lastWrite: number | undefined;

  constructor(descriptor: number, path: string, gate: Semaphore, inline: InlineWrites) {
    this.#descriptor = descriptor;
    this.#path = path;
    this.#gate = gate;
    this.#inline = inline;
  }

  read(target: Uint8Array, position: number): Promise<number> {
    return this.#call<number>('read', (descriptor, done) => {
      fs.read(descriptor, target, 0, target.length, position, done);
    });
  }

  write(buffers: readonly Uint8Array[], position: number): Promise<number> {
    const gathered = gather(buffers);
    return this.#call<number>('write', (descriptor, done) => {
      const [first] = gathered;
      if (first === undefined) done(null, 0);
      else if (gathered.length > 1) fs.writev(descriptor, gathered, position, done);
      else fs.write(descriptor, first, 0, first.length, position, done);
    });
  }

  tryWriteInline(buffers: readonly Uint8Array[], position: number): number {
    const descriptor = this.#descriptor;
    const number = this.#inline.next();
    const since = number - (this.#lastWrite ?? number);
    this.#lastWrite = number;
    if (descriptor === undefined || !this.#inline.allows(buffers, since)) return 0;
    try {
      return this.#inline.timed(() => fs.writevSync(descriptor, gather(buffers), position));
    } catch {
      return 0;
    }
  }

  sync(): Promise<void> {
    return this.#gate.run(() =>
      this.#call<void>('sync', (descriptor, done) => {
        fs.fdatasync(descriptor, (error) => done(error));
      }),
    );
  }

  truncate(bytes: number): Promise<void> {
    return this.#call<void>('truncate', (descriptor, done) => {
      fs.ftruncate(descriptor, bytes, (error) => done(error));
    });
  }

  async size(): Promise<number> {
    const stat = await this.#call<fs.Stats>('size', (descriptor, done) => {
      fs.fstat(descriptor, done);
    });
    return stat.size;
  }

  async close(): Promise<void> {
    const descriptor = this.#descriptor;
    if (descriptor === undefined) return;
    await this.#call<void>('close', (open, done) => {
      this.#descriptor = undefined;
      fs.close(open, (error) => done(error ?? null));
    });
  }

  #call<Value>(
    operation: string,
    call: (descriptor: number, done: Callback<Value>) => void,
  ): Promise<Value> {
    return new Promise<Value>((resolve, reject) => {
      if (this.#descriptor === undefined) {
        reject(new FileSystemError('EBADF', operation, this.#path));
        return;
      }
      call(this.#descriptor, (error, value) => {
        if (error === null) resolve(value);
        else reject(new FileSystemError(error.code ?? 'EIO', operation, this.#path, error));
      });
    });
  }
}
