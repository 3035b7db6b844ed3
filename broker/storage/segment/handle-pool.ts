/**
 * A pool of open files shared by all logs. Idle handles are kept in a bounded LRU list, so idle
 * logs hold no descriptors and repeated reads do not reopen their file.
 *
 * A file with unflushed writes must stay leased until it is flushed. Write-back errors are reported
 * to the handles open at the time, and a handle opened later may never see them.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import type { FileHandle, FileSystem } from '../../../proto/runtime/file-system.ts';

export interface HandleLease {
  readonly handle: FileHandle;
  /** Synchronously takes another lease on the same file. This lease must still be held. */
  share(): HandleLease;
  release(): void;
}

interface PooledHandle {
  readonly path: string;
  readonly opening: Promise<FileHandle>;
  /** Set once `opening` has resolved. */
  handle: FileHandle | undefined;
  leases: number;
}

export class HandlePool {
  readonly #fs: FileSystem;
  readonly #maxIdle: number;
  readonly #open = new Map<string, PooledHandle>();
  /** Handles without a lease, least recently used first. */
  readonly #idle = new Set<PooledHandle>();

  constructor(fs: FileSystem, maxIdle: number) {
    this.#fs = fs;
    this.#maxIdle = maxIdle;
  }

  /** Opens the file for reading and writing, or shares the handle that is open already. */
  async lease(path: string, mode: 'write' | 'create'): Promise<HandleLease> {
    const known = this.#open.get(path);
    const pooled = known ?? this.#openFile(path, mode);
    this.#idle.delete(pooled);
    pooled.leases++;
    try {
      pooled.handle = await pooled.opening;
      return this.#createLease(pooled, pooled.handle);
    } catch (error) {
      // The shared open may have failed only because it did not create the file.
      if (mode === 'create' && known !== undefined) return this.lease(path, mode);
      throw error;
    }
  }

  /** Returns the file's handle if it is open. Without a lease, it may only be used synchronously. */
  peek(path: string): FileHandle | undefined {
    const pooled = this.#open.get(path);
    if (pooled !== undefined && this.#idle.delete(pooled)) this.#idle.add(pooled);
    return pooled?.handle;
  }

  #createLease(pooled: PooledHandle, handle: FileHandle): HandleLease {
    let isHeld = true;
    return {
      handle,
      share: () => {
        invariant(isHeld, 'a released file lease must not be shared');
        pooled.leases++;
        return this.#createLease(pooled, handle);
      },
      release: () => {
        invariant(isHeld, 'a file lease must be released only once');
        isHeld = false;
        this.#release(pooled);
      },
    };
  }

  /**
   * Deletes a file, then invalidates its handle. In the opposite order a reader could reopen it in
   * between, and writes to a new file at this path would go to the deleted one.
   */
  async remove(path: string): Promise<void> {
    await this.#fs.remove(path);
    await this.invalidate(path);
  }

  /**
   * Makes the next lease reopen the path, after a rename or deletion. Existing leases stay valid,
   * and the old file is closed when the last one is released.
   */
  async invalidate(path: string): Promise<void> {
    const pooled = this.#open.get(path);
    if (pooled === undefined) return;
    this.#open.delete(path);
    if (this.#idle.delete(pooled)) await closeQuietly(pooled);
  }

  /** Invalidates all handles in these folders. */
  async invalidateFolders(folders: ReadonlySet<string>): Promise<void> {
    for (const path of [...this.#open.keys()]) {
      if (folders.has(path.slice(0, path.lastIndexOf('/')))) await this.invalidate(path);
    }
  }

  /** Closes all handles. No lease may be in use. */
  async close(): Promise<void> {
    const all = [...this.#open.values()];
    this.#open.clear();
    this.#idle.clear();
    for (const pooled of all) await closeQuietly(pooled);
  }

  #openFile(path: string, mode: 'write' | 'create'): PooledHandle {
    const pooled = { path, opening: this.#fs.open(path, mode), handle: undefined, leases: 0 };
    this.#open.set(path, pooled);
    pooled.opening.catch(() => {
      // Another may have been opened at this path meanwhile.
      if (this.#open.get(path) === pooled) this.#open.delete(path);
    });
    return pooled;
  }

  #release(pooled: PooledHandle): void {
    pooled.leases--;
    if (pooled.leases > 0) return;
    if (this.#open.get(pooled.path) !== pooled) {
      void closeQuietly(pooled);
      return;
    }
    this.#idle.add(pooled);
    if (this.#idle.size <= this.#maxIdle) return;
    const [oldest = pooled] = this.#idle;
    void this.invalidate(oldest.path);
  }
}

/** Close errors can be ignored, since a handle without a lease has no unflushed writes. */
async function closeQuietly(pooled: PooledHandle): Promise<void> {
  await pooled.opening.then((handle) => handle.close()).catch(() => undefined);
}
