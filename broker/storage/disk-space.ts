/**
 * Whether there is room for an append, asked before it is accepted, so that a full disk is a clean
 * refusal and not a failed write (rule B5.3). The disk is asked now and then; between two answers
 * what was appended is subtracted. Nothing runs while nobody asks.
 *
 * The disk does not know of what was accepted and waits to be written. That may be more than the reserve, without
 * which a commit fails and the node ends: so it is subtracted from each answer. So is what a file that is
 * being made has still to take.
 */
import type { Clock } from '../../proto/runtime/clock.ts';
import type { FileSystem } from '../../proto/runtime/file-system.ts';

/** How old an answer may be before the next append asks again. */
const answerMsMax = 1_000;
/** The share of the room after which it is asked sooner: other nodes on the same disk were told of the same room. */
const answerShareMax = 1 / 16;
/** Fits beside what was refused before there counts as room again: at the brink that would change all the time. */
const spareBytes = 1024 * 1024;
/** How long a disk counts as denying after it last did: replicas that it has stopped try again well within that. */
const denialMs = 15_000;

interface WatchedDisk {
  readonly path: string;
  readonly reserveBytes: number;
  /** What may not be in a file yet, over all logs. */
  readonly unstored: { readonly used: number };
}

/** One per data directory. */
export class DiskSpace {
  readonly #fs: FileSystem;
  readonly #clock: Clock;
  readonly #disk: WatchedDisk;
  #free: number;
  /** What the answer to the last question may not know of. */
  #unseen = 0;
  /** Promised by `keepFor`, and not written yet. */
  #kept = 0;
  /** With less than this free the last answer is used up. */
  #askBelow: number;
  #askedAt: number;
  #isAsking = false;
  /** The largest append that was refused since there was room; undefined while none is. */
  #refusedBytes: number | undefined;
  /** The disk has said that it is full since its last answer. */
  #saidFull = false;
  #deniesUntil = Number.NEGATIVE_INFINITY;

  private constructor(fs: FileSystem, clock: Clock, disk: WatchedDisk, free: number) {
    this.#fs = fs;
    this.#clock = clock;
    this.#disk = disk;
    this.#free = free;
    this.#askBelow = this.#usedUpBelow();
    this.#askedAt = clock.now();
  }

  static async watch(fs: FileSystem, clock: Clock, disk: WatchedDisk): Promise<DiskSpace> {
    return new DiskSpace(fs, clock, disk, await fs.freeBytes(disk.path));
  }

  /** Free bytes by the last answer, less what was not stored by then, was appended since, or is promised. */
  get freeBytes(): number {
    this.#refresh();
    return Math.max(0, this.#free - this.#kept);
  }

  /** True if the bytes leave the reserve untouched. */
  hasSpace(bytes: number): boolean {
    this.#refresh();
    return this.#free - this.#kept - bytes >= this.#disk.reserveBytes;
  }

  /** True if the bytes leave half of the reserve: for what a full disk must not hold up. */
  mayUseReserve(bytes: number): boolean {
    return this.freeBytes - bytes >= this.#disk.reserveBytes / 2;
  }

  /** Bytes for which there was room are about to be written. */
  use(bytes: number): void {
    this.#free -= bytes;
    this.#unseen += bytes;
  }

  /** Nobody else is given the bytes while the work goes on; it tells how many of them it has written. */
  async withReservation<Result>(
    bytes: number,
    work: (wrote: (bytes: number) => void) => Promise<Result>,
  ): Promise<Result> {
    let left = bytes;
    this.#kept += left;
    try {
      return await work((written) => {
        const taken = Math.min(written, left);
        left -= taken;
        this.#kept -= taken;
        this.use(written);
      });
    } finally {
      this.#kept -= left;
    }
  }

  /** An append found no room. */
  onAppendRejected(bytes: number): void {
    this.#refusedBytes = Math.max(this.#refusedBytes ?? 0, bytes);
  }

  /** Appends are refused for want of room, or would be if any came: until they would fit. Or the disk denies them. */
  get isOutOfSpace(): boolean {
    if (this.isFullDespiteFreeBytes) return true;
    if (!this.hasSpace(spareBytes)) this.onAppendRejected(spareBytes);
    if (this.#refusedBytes === undefined) return false;
    if (this.hasSpace(this.#refusedBytes + spareBytes)) this.#refusedBytes = undefined;
    return this.#refusedBytes !== undefined;
  }

  /** The disk says that it is full, and also that bytes are free: it lacks inodes, or a quota is reached. */
  get isFullDespiteFreeBytes(): boolean {
    return this.#clock.now() < this.#deniesUntil;
  }

  /** The disk said that it is full: nothing is taken until it was asked again. */
  onNoSpaceError(): void {
    // Not at each try of a log that gets no file: followers that have theirs would stop for it.
    if (!this.isFullDespiteFreeBytes) this.#free = 0;
    this.#saidFull = true;
    this.#ask();
  }

  #refresh(): void {
    if (this.#free < this.#askBelow || this.#clock.now() - this.#askedAt >= answerMsMax)
      this.#ask();
  }

  #usedUpBelow(): number {
    return this.#free - Math.max(0, this.#free - this.#disk.reserveBytes) * answerShareMax;
  }

  #ask(): void {
    if (this.#isAsking) return;
    this.#isAsking = true;
    this.#unseen = this.#disk.unstored.used;
    this.#fs
      .freeBytes(this.#disk.path)
      .then(
        (free) => {
          this.#free = Math.max(0, free - this.#unseen);
          if (!this.hasSpace(spareBytes)) this.#deniesUntil = Number.NEGATIVE_INFINITY;
          else if (this.#saidFull) this.#deniesUntil = this.#clock.now() + denialMs;
          this.#saidFull = false;
        },
        () => {
          // Without an answer the estimate stands; a failing disk shows itself at the next write.
        },
      )
      .finally(() => {
        this.#isAsking = false;
        this.#askBelow = this.#usedUpBelow();
        this.#askedAt = this.#clock.now();
      });
  }
}
