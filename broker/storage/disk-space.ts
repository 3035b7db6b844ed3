/**
 * Estimates free disk space, so that a full disk rejects an append up front instead of failing its
 * write (rule disk-reserve). The file system is sampled lazily, and appends are subtracted in between.
 *
 * A sample does not reflect accepted batches that are still unwritten, or the remainder of a file
 * being created. Both are subtracted too. They could otherwise use up the reserve, and a metadata
 * commit that fails for lack of space is fatal.
 */
import type { Clock } from '../../proto/runtime/clock.ts';
import type { FileSystem } from './disk/file-system.ts';

const maxSampleAgeMs = 1_000;
/** Resample after using this fraction of the available space: other nodes may share the disk. */
const resampleFraction = 1 / 16;
/** Extra space required to leave the out-of-space state, so that it does not flap. */
const hysteresisBytes = 1024 * 1024;
/** How long `isFullDespiteFreeBytes` lasts. Affected replicas retry well within this time. */
const quotaHoldMs = 15_000;

interface WatchedDisk {
  readonly path: string;
  readonly reserveBytes: number;
  /** Accepted bytes that may not have been written yet, across all logs. */
  readonly unstored: { readonly used: number };
}

export class DiskSpace {
  readonly #fs: FileSystem;
  readonly #clock: Clock;
  readonly #disk: WatchedDisk;
  #free: number;
  #total = 0;
  /** Bytes that the latest sample may not reflect. */
  #unsampledBytes = 0;
  /** Bytes held by `withReservation` and not yet written. */
  #reservedBytes = 0;
  #resampleBelow: number;
  #sampledAtMs: number;
  #isSampling = false;
  /** The largest append rejected since space ran out. Undefined while there is space. */
  #rejectedBytes: number | undefined;
  /** Whether a write has failed for lack of space since the last sample. */
  #sawNoSpaceError = false;
  #overQuotaUntilMs = Number.NEGATIVE_INFINITY;

  private constructor(fs: FileSystem, clock: Clock, disk: WatchedDisk, free: number) {
    this.#fs = fs;
    this.#clock = clock;
    this.#disk = disk;
    this.#free = free;
    this.#resampleBelow = this.#resampleThreshold();
    this.#sampledAtMs = clock.now();
  }

  static async watch(fs: FileSystem, clock: Clock, disk: WatchedDisk): Promise<DiskSpace> {
    const space = new DiskSpace(fs, clock, disk, await fs.freeBytes(disk.path));
    space.#total = await fs.totalBytes(disk.path);
    return space;
  }

  /** The size of the disk. It is sampled too, because a volume can grow while in use. */
  get totalBytes(): number {
    return this.#total;
  }

  /** The latest sample, minus unwritten, newly appended and reserved bytes. */
  get freeBytes(): number {
    this.#refresh();
    return Math.max(0, this.#free - this.#reservedBytes);
  }

  /** The bytes that can be written before appends are rejected. */
  get spareBytes(): number {
    return this.isOutOfSpace ? 0 : Math.max(0, this.freeBytes - this.#disk.reserveBytes);
  }

  /** Whether `bytes` can be written without touching the reserve. */
  hasSpace(bytes: number): boolean {
    this.#refresh();
    return this.#free - this.#reservedBytes - bytes >= this.#disk.reserveBytes;
  }

  /** Whether `bytes` would leave half of the reserve. For work that must proceed on a full disk. */
  mayUseReserve(bytes: number): boolean {
    return this.freeBytes - bytes >= this.#disk.reserveBytes / 2;
  }

  /** Accounts for bytes that are about to be written. */
  use(bytes: number): void {
    this.#free -= bytes;
    this.#unsampledBytes += bytes;
  }

  /** Reserves `bytes` while `task` runs. The task reports its progress through `onWritten`. */
  async withReservation<Result>(
    bytes: number,
    task: (onWritten: (bytes: number) => void) => Promise<Result>,
  ): Promise<Result> {
    let remaining = bytes;
    this.#reservedBytes += remaining;
    try {
      return await task((written) => {
        const taken = Math.min(written, remaining);
        remaining -= taken;
        this.#reservedBytes -= taken;
        this.use(written);
      });
    } finally {
      this.#reservedBytes -= remaining;
    }
  }

  onAppendRejected(bytes: number): void {
    this.#rejectedBytes = Math.max(this.#rejectedBytes ?? 0, bytes);
  }

  /** True while appends are, or would be, rejected for lack of space. */
  get isOutOfSpace(): boolean {
    if (this.isFullDespiteFreeBytes) return true;
    if (!this.hasSpace(hysteresisBytes)) this.onAppendRejected(hysteresisBytes);
    if (this.#rejectedBytes === undefined) return false;
    if (this.hasSpace(this.#rejectedBytes + hysteresisBytes)) this.#rejectedBytes = undefined;
    return this.#rejectedBytes !== undefined;
  }

  /** Writes fail although free bytes are reported: the disk is out of inodes or over quota. */
  get isFullDespiteFreeBytes(): boolean {
    return this.#clock.now() < this.#overQuotaUntilMs;
  }

  /** Handles a write that failed for lack of space, by rejecting appends until the next sample. */
  onNoSpaceError(): void {
    // The retries of a log that cannot create a file must not stop followers that already have
    // theirs.
    if (!this.isFullDespiteFreeBytes) this.#free = 0;
    this.#sawNoSpaceError = true;
    this.#sample();
  }

  #refresh(): void {
    if (this.#free < this.#resampleBelow || this.#clock.now() - this.#sampledAtMs >= maxSampleAgeMs)
      this.#sample();
  }

  #resampleThreshold(): number {
    return this.#free - Math.max(0, this.#free - this.#disk.reserveBytes) * resampleFraction;
  }

  #sample(): void {
    if (this.#isSampling) return;
    this.#isSampling = true;
    this.#unsampledBytes = this.#disk.unstored.used;
    const { path } = this.#disk;
    Promise.all([this.#fs.freeBytes(path), this.#fs.totalBytes(path)])
      .then(
        ([free, total]) => {
          this.#total = total;
          this.#free = Math.max(0, free - this.#unsampledBytes);
          if (!this.hasSpace(hysteresisBytes)) this.#overQuotaUntilMs = Number.NEGATIVE_INFINITY;
          else if (this.#sawNoSpaceError) this.#overQuotaUntilMs = this.#clock.now() + quotaHoldMs;
          this.#sawNoSpaceError = false;
        },
        () => {
          // Keep the estimate. A failing disk will be noticed at the next write.
        },
      )
      .finally(() => {
        this.#isSampling = false;
        this.#resampleBelow = this.#resampleThreshold();
        this.#sampledAtMs = this.#clock.now();
      });
  }
}
