/**
 * Creates directories durably. A new entry is durable only once its parent is synced (rule write-fully-before-flush).
 */
import { type FileSystem, FileSystemError } from '../disk/file-system.ts';

/** Creates log folders, sharing one sync of their parent among all those created so far. */
export class LogFolders {
  readonly #fs: FileSystem;
  readonly #path: string;
  /**
   * The sync that started after the last folder was created. Initially there is none, because an
   * earlier process or the journal redo may have left an unsynced folder.
   */
  #flushed: Promise<void> | undefined;

  constructor(fs: FileSystem, path: string) {
    this.#fs = fs;
    this.#path = path;
  }

  async make(folder: string): Promise<void> {
    await this.#fs.makeDirectory(folder);
    this.#flushed = undefined;
  }

  /** Resolves when all folders created so far are durable. */
  flush(): Promise<void> {
    this.#flushed ??= this.#fs.syncDirectory(this.#path);
    return this.#flushed;
  }
}

/** Syncs the parent even if the directory exists, since its creator may not have got that far. */
export async function createDirectoryDurably(fs: FileSystem, path: string): Promise<void> {
  await fs.makeDirectory(path);
  await fs.syncDirectory(parentPath(path));
}

/** Syncs a directory and all its ancestors, any of which could be lost in a power failure. */
export async function syncAncestors(fs: FileSystem, path: string): Promise<void> {
  await fs.syncDirectory(path);
  for (let current = path; current !== '/'; current = parentPath(current)) {
    await fs.syncDirectory(parentPath(current)).catch((error: unknown) => {
      if (!isSyncUnavailable(error)) throw error;
    });
  }
}

/** True if access is denied or the file system cannot sync, as opposed to a disk failure. */
function isSyncUnavailable(error: unknown): boolean {
  return error instanceof FileSystemError && error.errno !== 'EIO' && !error.isFull;
}

function parentPath(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/'))) || '/';
}
