/** Makes the folders of logs, and their names durable (rule B5.1): one flush serves all that were made before it. */
import type { FileSystem } from '../../proto/ports/file-system.ts';

/** One per data directory. */
export class LogFolders {
  readonly #fs: FileSystem;
  readonly #path: string;
  /** The flush that began behind the last folder. At first there is none: an earlier process, or the redo, may have made one. */
  #flushed: Promise<void> | undefined;

  constructor(fs: FileSystem, path: string) {
    this.#fs = fs;
    this.#path = path;
  }

  async make(folder: string): Promise<void> {
    await this.#fs.makeDirectory(folder);
    this.#flushed = undefined;
  }

  /** Resolves when the names of all folders so far are durable. */
  flush(): Promise<void> {
    this.#flushed ??= this.#fs.syncDirectory(this.#path);
    return this.#flushed;
  }
}

/**
 * A directory that is missing is made with those above it: each of them is an entry that a power loss may take.
 * Its own is flushed in any case: whoever has made it may not be so far.
 */
export async function makeDurably(fs: FileSystem, path: string): Promise<void> {
  const above = path.slice(0, path.lastIndexOf('/')) || '/';
  if ((await fs.stat(above)) === undefined) await makeDurably(fs, above);
  await fs.makeDirectory(path);
  await fs.syncDirectory(above);
}

/**
 * An earlier process may have moved a folder to quarantine, and died before it flushed that. A power loss would
 * bring it back, with its records, to the place of the log that is made there.
 */
export async function flushSetAside(fs: FileSystem, dataPath: string): Promise<void> {
  if ((await fs.stat(`${dataPath}/quarantine`)) === undefined) return;
  await fs.syncDirectory(`${dataPath}/quarantine`);
  await fs.syncDirectory(`${dataPath}/logs`);
}
