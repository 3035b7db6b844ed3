/**
 * Files of a log in which readers have met bad bytes. Each is told once, unless nothing came of it: who repairs
 * it knows of it, and readers ask again all the time.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { FileSystemError } from '../../proto/runtime/file-system.ts';

export class BadFiles {
  readonly #met = new Set<string>();
  readonly #untold: string[] = [];
  readonly #onNew: () => void;

  constructor(onNew: () => void) {
    this.#onNew = onNew;
  }

  get hasNew(): boolean {
    return this.#untold.length > 0;
  }

  take(): string | undefined {
    return this.#untold.pop();
  }

  /** Nothing bad was found there, as where the file is still written to: who meets it again tells it again. */
  forget(path: string): void {
    this.#met.delete(path);
  }

  /** The look at it failed, or nobody could help: a replica that it has stopped would never meet it again. */
  putBack(path: string): void {
    if (!this.#untold.includes(path)) this.#untold.push(path);
    this.#onNew();
  }

  /** For what a read fails with, which goes on to whoever reads. */
  readonly pass = (caught: unknown): never => {
    throw this.note(caught);
  };

  /** For what work on the log fails with. */
  note(caught: unknown): HighwaterError {
    const error = damageOf(caught);
    // It may have gone with a cut or with its log: whether that is damage shows when it is looked at.
    const isMissing = caught instanceof FileSystemError && caught.isMissing;
    const path = isMissing ? caught.path : String(error.facts['path']);
    if ((isMissing || error.code === 'DAMAGED_LOG') && !this.#met.has(path)) {
      this.#met.add(path);
      this.#untold.push(path);
      this.#onNew();
    }
    return error;
  }
}

/** Bytes are bad or missing, or the disk cannot read them. */
export function isDamage(caught: unknown): boolean {
  return damageOf(caught).code === 'DAMAGED_LOG';
}

/** What the disk has lost is damage, also where a file was only being opened. */
function damageOf(caught: unknown): HighwaterError {
  if (!(caught instanceof FileSystemError) || !caught.isUnreadable)
    return HighwaterError.from(caught);
  const { message, path } = caught;
  return new HighwaterError('DAMAGED_LOG', message, { cause: caught, facts: { path } });
}
