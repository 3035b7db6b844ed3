/** Makes the folders of logs, and their names durable (rule B5.1): one flush serves all that were made before it. */
import { type FileSystem, FileSystemError } from '../../proto/runtime/file-system.ts';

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

/** Makes a folder of the data directory. Its name is flushed in any case: whoever has made it may not be so far. */
export async function createDirectoryDurably(fs: FileSystem, path: string): Promise<void> {
  await fs.makeDirectory(path);
  await fs.syncDirectory(above(path));
}

/** Flushes a directory and those above it: each of them is an entry that a power loss may take. */
export async function syncAncestors(fs: FileSystem, path: string): Promise<void> {
  await fs.syncDirectory(path);
  for (let at = path; at !== '/'; at = above(at)) {
    await fs.syncDirectory(above(at)).catch((error: unknown) => {
      if (!isNotOursToFlush(error)) throw error;
    });
  }
}

/** No failure of the disk: this process may not read the directory, or its file system knows no flushes. */
function isNotOursToFlush(error: unknown): boolean {
  return error instanceof FileSystemError && error.errno !== 'EIO' && !error.isFull;
}

function above(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/'))) || '/';
}

/**
 * An earlier process may have moved a folder to quarantine, and died before it flushed that. A power loss would
 * bring it back, with its records, to the place of the log that is made there.
 */
export async function syncQuarantine(fs: FileSystem, dataPath: string): Promise<void> {
  if ((await fs.stat(`${dataPath}/quarantine`)) === undefined) return;
  await fs.syncDirectory(`${dataPath}/quarantine`);
  await fs.syncDirectory(`${dataPath}/logs`);
}
