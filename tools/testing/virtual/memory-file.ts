/**
 * A file on a MemoryDisk. It has visible content (the page cache), durable content, and an ordered
 * list of the unsynced changes between them. A power loss keeps, drops or tears each change.
 */
import type { Random } from '../../../proto/runtime/random.ts';

/**
 * What a power loss does to unsynced changes:
 *
 * - `drop`: all are lost.
 * - `keep`: all survive.
 * - `prefix`: they survive in order up to a random point, where one is torn.
 * - `random`: each is independently kept, dropped or torn by sector. The file may also keep its new
 *   length, filled with zeros.
 */
export type CrashMode = 'drop' | 'keep' | 'prefix' | 'random';

interface UnsyncedChange {
  readonly sequence: number;
  readonly kind: 'write' | 'resize';
  /** Where the bytes go, or the length after a resize. */
  readonly position: number;
  readonly bytes: Uint8Array;
  /** A failed fsync covered this change. Later fsyncs succeed without writing it ("fsyncgate"). */
  isAbandoned: boolean;
}

const emptyBytes = new Uint8Array(0);
/** Unsynced bytes of one file beyond which the kernel writes the oldest back by itself. */
const writebackBytes = 64 * 1024 * 1024;

export class MemoryFile {
  readonly kind = 'file';
  modifiedMs = 0;
  /** False once it is removed or replaced: it takes up no space although handles still read it. */
  isLinked = true;
  #visible = new GrowableBytes();
  #synced = new GrowableBytes();
  #unsynced: UnsyncedChange[] = [];
  #unsyncedBytes = 0;
  #sequence = 0;

  get size(): number {
    return this.#visible.length;
  }

  get unsyncedBytes(): number {
    return this.#unsyncedBytes;
  }

  /** The sequence number of the latest change. A sync that starts now covers changes up to it. */
  get sequence(): number {
    return this.#sequence;
  }

  read(target: Uint8Array, position: number): number {
    return this.#visible.read(target, position);
  }

  /** Takes ownership of `bytes`. */
  write(bytes: Uint8Array, position: number): void {
    this.#visible.write(bytes, position);
    this.#recordChange('write', bytes, position);
  }

  resize(length: number): void {
    this.#visible.resize(length);
    this.#recordChange('resize', emptyBytes, length);
  }

  /** Makes changes up to `upTo` durable, and discards those that a failed sync abandoned. */
  sync(upTo: number): void {
    const rest: UnsyncedChange[] = [];
    for (const change of this.#unsynced) {
      if (change.sequence > upTo) rest.push(change);
      else if (change.isAbandoned) this.#unsyncedBytes -= change.bytes.length;
      else this.#persist(change);
    }
    this.#unsynced = rest;
  }

  /**
   * Records a failed sync. The writes that it covered stay visible, but no later sync persists
   * them. Resizes are file-system metadata and are unaffected.
   */
  failSync(upTo: number): void {
    for (const change of this.#unsynced) {
      if (change.sequence <= upTo && change.kind === 'write') change.isAbandoned = true;
    }
  }

  /** Simulates a power loss. */
  crash(random: Random, mode: CrashMode): void {
    const visibleLength = this.#visible.length;
    const sector = random.below(2) === 0 ? 512 : 4096;
    const kept = mode === 'prefix' ? random.below(this.#unsynced.length + 1) : 0;
    for (const [index, change] of this.#unsynced.entries()) {
      if (mode === 'keep' || (mode === 'prefix' && index < kept)) apply(this.#synced, change);
      else if (mode === 'prefix' && index === kept) tearTail(this.#synced, change, sector, random);
      else if (mode === 'random') applyRandomly(this.#synced, change, sector, random);
    }
    if (mode === 'random' && visibleLength > this.#synced.length && random.below(4) === 0) {
      this.#synced.resize(visibleLength); // The length was journalled and the bytes were not.
    }
    this.#reset(this.#synced.copy());
  }

  /** The visible content. */
  content(): Buffer {
    return this.#visible.copy();
  }

  /** The durable content. */
  syncedContent(): Buffer {
    return this.#synced.copy();
  }

  /** Overwrites both the visible and the durable content, and discards unsynced changes. */
  replace(content: Uint8Array): void {
    this.#reset(content);
  }

  #reset(content: Uint8Array): void {
    this.#unsynced = [];
    this.#unsyncedBytes = 0;
    this.#synced = new GrowableBytes();
    this.#synced.write(content, 0);
    this.#visible = new GrowableBytes();
    this.#visible.write(content, 0);
  }

  #recordChange(kind: UnsyncedChange['kind'], bytes: Uint8Array, position: number): void {
    this.#sequence++;
    this.#unsynced.push({ sequence: this.#sequence, kind, position, bytes, isAbandoned: false });
    this.#unsyncedBytes += bytes.length;
    while (this.#unsyncedBytes > writebackBytes) {
      const oldest = this.#unsynced.shift();
      if (oldest === undefined) break;
      this.#persist(oldest);
    }
  }

  #persist(change: UnsyncedChange): void {
    apply(this.#synced, change);
    this.#unsyncedBytes -= change.bytes.length;
  }
}

function apply(image: GrowableBytes, change: UnsyncedChange): void {
  if (change.kind === 'write') image.write(change.bytes, change.position);
  else image.resize(change.position);
}

/** Keeps the first sectors of a write, the way a disk that was writing in order stops. */
function tearTail(
  image: GrowableBytes,
  change: UnsyncedChange,
  sector: number,
  random: Random,
): void {
  if (change.kind === 'resize') return;
  const cut = random.below(change.bytes.length + 1);
  const end = Math.max(0, cut - ((change.position + cut) % sector));
  if (end > 0) image.write(change.bytes.subarray(0, end), change.position);
}

function applyRandomly(
  image: GrowableBytes,
  change: UnsyncedChange,
  sector: number,
  random: Random,
): void {
  const fate = random.below(3);
  if (fate === 0) return;
  if (fate === 1 || change.kind === 'resize') apply(image, change);
  else tearSectors(image, change, sector, random);
}

/** Keeps some sectors of a write and not others. */
function tearSectors(
  image: GrowableBytes,
  change: UnsyncedChange,
  sector: number,
  random: Random,
): void {
  let from = 0;
  while (from < change.bytes.length) {
    const to = Math.min(change.bytes.length, from + sector - ((change.position + from) % sector));
    const bytes = change.bytes.subarray(from, to);
    if (random.below(2) === 0) image.write(bytes, change.position + from);
    from = to;
  }
}

/**
 * The content of an in-memory file. Invariant: the buffer is zero from `length` on, so a write past
 * the end leaves a hole of zeros, as in a real file.
 */
class GrowableBytes {
  #buffer: Buffer = Buffer.alloc(0);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Copies bytes from `position` into `target` and returns the count. */
  read(target: Uint8Array, position: number): number {
    if (position >= this.#length) return 0;
    const end = Math.min(this.#length, position + target.length);
    target.set(this.#buffer.subarray(position, end));
    return end - position;
  }

  write(bytes: Uint8Array, position: number): void {
    const end = position + bytes.length;
    this.#reserve(end);
    this.#buffer.set(bytes, position);
    this.#length = Math.max(this.#length, end);
  }

  /** Truncates, or extends with zeros. */
  resize(length: number): void {
    this.#reserve(length);
    if (length < this.#length) this.#buffer.fill(0, length, this.#length);
    this.#length = length;
  }

  /** A copy that later writes do not change. */
  copy(): Buffer {
    return Buffer.from(this.#buffer.subarray(0, this.#length));
  }

  #reserve(length: number): void {
    if (length <= this.#buffer.length) return;
    const grown = Buffer.alloc(Math.max(length, this.#buffer.length * 2, 256));
    grown.set(this.#buffer.subarray(0, this.#length));
    this.#buffer = grown;
  }
}
