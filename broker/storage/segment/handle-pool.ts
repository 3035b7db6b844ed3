/**
 * The open segment files of all logs, within one budget of file descriptors (rule descriptor-budget). Idle handles
 * are kept in a bounded LRU list, so that repeated reads do not reopen their file.
 *
 * At the budget, a lease waits its turn while the pool closes an idle file, or else takes back the
 * file of the log that has written least recently. This cannot deadlock, because no one waits for a
 * lease while holding one that the pool cannot take back.
 *
 * A file with unflushed writes must stay leased until it is flushed. Write-back errors are reported
 * to the handles open at the time, and a handle opened later may never see them.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { Queue } from '../../../proto/model/primitives/queue.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import type { DescriptorShortage } from '../descriptor-shortage.ts';
import type { FileHandle, FileSystem } from '../disk/file-system.ts';
import type { IoWatchdog } from '../flush/io-watchdog.ts';

export interface HandleLease {
  readonly handle: FileHandle;
  /** Synchronously takes another lease on the same file. This lease must still be held. */
  share(): HandleLease;
  /** Lets the pool take the lease back from `writer`, and marks it as the most recently used. */
  offer(writer: LeaseHolder): void;
  release(): void;
}

/** A writer, which keeps its lease between writes. */
export interface LeaseHolder {
  readonly isDirty: boolean;
  /** Flushes the file if it is dirty, and releases the lease. Must not wait for another lease. */
  giveBack(): Promise<void>;
}

interface HandleBudget {
  readonly maxOpen: number;
  readonly shortage?: DescriptorShortage | undefined;
  readonly watchdog: Pick<IoWatchdog, 'watch'>;
  onFatal(error: unknown): void;
}

interface PooledHandle {
  readonly path: string;
  readonly opening: Promise<FileHandle>;
  /** Set once `opening` has resolved. */
  handle: FileHandle | undefined;
  leases: number;
}

/** Each close takes a tick, so a busy event loop needs many at once. */
const maxConcurrentCloses = 32;
/** Kept low, because flush rounds wait for the same threads. */
const maxConcurrentFlushes = 3;
/** During a shortage, the budget is divided by this to leave descriptors for connections. */
const shortageDivisor = 8;

export class HandlePool {
  /** How many leases have had to wait for a descriptor. */
  waits = 0;
  readonly #fs: FileSystem;
  readonly #maxIdle: number;
  readonly #budget: HandleBudget | undefined;
  readonly #open = new Map<string, PooledHandle>();
  /** Handles without a lease, least recently used first. */
  readonly #idle = new Set<PooledHandle>();
  /** The leases that may be taken back, least recently used first. */
  readonly #offered = new Map<LeaseHolder, PooledHandle>();
  /** The handles that are being closed to make room. */
  readonly #evicted = new Set<PooledHandle>();
  readonly #waiters = new Queue<() => void>();
  readonly #flushes = new Semaphore(maxConcurrentFlushes);
  /** Descriptors from before their file opens until it has closed. */
  #used = 0;

  /** Tools that open one file at a time need no budget. */
  constructor(fs: FileSystem, maxIdle: number, budget?: HandleBudget) {
    this.#fs = fs;
    this.#maxIdle = maxIdle;
    this.#budget = budget;
    if (budget?.shortage !== undefined) budget.shortage.onFailure = () => this.#makeRoom(1);
  }

  /** Whether opening one more file means taking one from a writer, or waiting for a reader. */
  get isExhausted(): boolean {
    return this.#used - this.#idle.size >= this.#maxOpen;
  }

  /** Opens the file for reading and writing, or shares the handle that is open already. */
  async lease(path: string, mode: 'write' | 'create'): Promise<HandleLease> {
    if (!this.#open.has(path) && !this.#tryTakeDescriptor()) {
      await this.#waitForDescriptor();
      if (this.#open.has(path)) this.#returnDescriptor();
    }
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

  /**
   * Opens a file outside the budget, for one of the few background scans. They pause for long and may
   * wait for other files, so they use the node's reserve.
   */
  openForScan(path: string): Promise<FileHandle> {
    return this.#fs.open(path, 'read');
  }

  /** Returns the file's handle if it is open. Without a lease, it may only be used synchronously. */
  peek(path: string): FileHandle | undefined {
    const pooled = this.#open.get(path);
    if (pooled !== undefined && this.#idle.delete(pooled)) this.#idle.add(pooled);
    return pooled?.handle;
  }

  #createLease(pooled: PooledHandle, handle: FileHandle): HandleLease {
    let isHeld = true;
    let holder: LeaseHolder | undefined;
    return {
      handle,
      share: () => {
        invariant(isHeld, 'a released file lease must not be shared');
        pooled.leases++;
        return this.#createLease(pooled, handle);
      },
      offer: (writer) => {
        if (this.#evicted.has(pooled)) return;
        holder = writer;
        this.#offered.delete(writer);
        this.#offered.set(writer, pooled);
        this.#makeRoom();
      },
      release: () => {
        invariant(isHeld, 'a file lease must be released only once');
        isHeld = false;
        // The writer may have a newer lease by now.
        if (holder !== undefined && this.#offered.get(holder) === pooled)
          this.#offered.delete(holder);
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
    if (this.#idle.delete(pooled)) await this.#close(pooled);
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
    for (const pooled of all) await this.#close(pooled);
  }

  get #maxOpen(): number {
    const maxOpen = this.#budget?.maxOpen ?? Number.POSITIVE_INFINITY;
    return this.#budget?.shortage?.isActive ? Math.ceil(maxOpen / shortageDivisor) : maxOpen;
  }

  #tryTakeDescriptor(): boolean {
    if (this.#waiters.length > 0 || this.#used >= this.#maxOpen) return false;
    this.#used++;
    return true;
  }

  #waitForDescriptor(): Promise<void> {
    this.waits++;
    return new Promise((resolve) => {
      this.#waiters.push(resolve);
      this.#makeRoom();
    });
  }

  #returnDescriptor(): void {
    this.#used--;
    this.#makeRoom();
  }

  /** Hands out the free descriptors, and starts to close as many files as are lacking. */
  #makeRoom(atLeast = 0): void {
    const maxOpen = this.#maxOpen;
    while (this.#waiters.length > 0 && this.#used < maxOpen) {
      this.#used++;
      this.#waiters.shift()?.();
    }
    const lacking = Math.max(atLeast, this.#used + this.#waiters.length - maxOpen);
    while (this.#evicted.size < Math.min(lacking, maxConcurrentCloses))
      if (!this.#evictOne()) return;
  }

  /** Returns false if readers hold all files. The next lease of an evicted file waits its turn. */
  #evictOne(): boolean {
    const [idle] = this.#idle;
    const [[holder, offered] = []] = this.#offered;
    const pooled = idle ?? offered;
    if (pooled === undefined) return false;
    this.#evicted.add(pooled);
    if (this.#open.get(pooled.path) === pooled) void this.invalidate(pooled.path);
    if (idle === undefined && holder !== undefined) this.#takeBack(holder);
    return true;
  }

  #takeBack(holder: LeaseHolder): void {
    this.#offered.delete(holder);
    const giveBack = (): Promise<void> => this.#watch(holder.giveBack());
    const closing = holder.isDirty ? this.#flushes.run(giveBack) : giveBack();
    closing.catch((cause: unknown) => {
      const message = `cannot flush a segment before closing it: ${String(cause)}`;
      this.#budget?.onFatal(new HighwaterError('STORAGE_ERROR', message, { cause })); // Rule failed-flush-is-fatal.
    });
  }

  #watch<Result>(operation: Promise<Result>): Promise<Result> {
    return this.#budget?.watchdog.watch(operation) ?? operation;
  }

  /** The caller has taken a descriptor. */
  #openFile(path: string, mode: 'write' | 'create'): PooledHandle {
    const pooled = { path, opening: this.#fs.open(path, mode), handle: undefined, leases: 0 };
    if (mode === 'create') void this.#watch(pooled.opening);
    this.#open.set(path, pooled);
    pooled.opening.catch(() => {
      // Another may have been opened at this path meanwhile.
      if (this.#open.get(path) === pooled) this.#open.delete(path);
      this.#returnDescriptor();
    });
    return pooled;
  }

  #release(pooled: PooledHandle): void {
    pooled.leases--;
    if (pooled.leases > 0) return;
    if (this.#open.get(pooled.path) !== pooled) {
      void this.#close(pooled);
      return;
    }
    this.#idle.add(pooled);
    this.#makeRoom();
    if (this.#idle.size <= this.#maxIdle) return;
    const [oldest = pooled] = this.#idle;
    void this.invalidate(oldest.path);
  }

  /** Close errors can be ignored, since a handle without a lease has no unflushed writes. */
  async #close(pooled: PooledHandle): Promise<void> {
    await pooled.opening.then((handle) => handle.close()).catch(() => undefined);
    this.#evicted.delete(pooled);
    if (pooled.handle !== undefined) this.#returnDescriptor();
  }
}
