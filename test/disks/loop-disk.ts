/**
 * A file system of the kernel on a loop device, made to have things done to it. Its image lies on a tmpfs of its
 * own, so that the device can be made to fail, and nothing here touches another disk.
 *
 * Invariant: whatever is shut down, frozen or filled is first seen to be mounted from this device.
 */
import { execFile, spawnSync } from 'node:child_process';
import { mkdir, mkdtemp, rm, rmdir, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

export type FileSystemKind = keyof typeof formats;

/** Nothing is left for later, and no block is kept for root, who runs the nodes. */
const formats = {
  ext4: ['-b', '4096', '-m', '0', '-E', 'nodiscard,lazy_itable_init=0,lazy_journal_init=0'],
  xfs: ['-K'],
  btrfs: ['-K'],
};

/** A little more than the least that xfs takes. */
const imageMiB = 320;

/** Why this machine cannot make such a disk; undefined if it can. */
export function whyNoDisk(kind: FileSystemKind): string | undefined {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'needs root on Linux';
  const tools = ['losetup', 'findmnt', 'fsfreeze', 'fstrim', 'xfs_io', `mkfs.${kind}`];
  const absent = tools.filter((tool) => spawnSync(tool, ['-V']).error !== undefined);
  if (absent.length > 0) return `needs ${absent.join(', ')}`;
  return spawnSync('losetup', ['--find']).status === 0 ? undefined : 'needs a loop device';
}

export class LoopDisk {
  /** Where it is mounted. */
  readonly path: string;
  readonly #folder: string;
  readonly #backing: string;
  #device: string | undefined;

  private constructor(folder: string) {
    this.#folder = folder;
    this.path = join(folder, 'disk');
    this.#backing = join(folder, 'backing');
  }

  static async make(kind: FileSystemKind): Promise<LoopDisk> {
    const disk = new LoopDisk(await mkdtemp(join(tmpdir(), 'highwater-disk-')));
    try {
      await disk.#format(kind);
    } catch (caught) {
      await disk.remove();
      throw caught;
    }
    return disk;
  }

  /** As a power cut: nothing more reaches the device, not even the log of the file system. */
  async shutDown(): Promise<void> {
    await run('xfs_io', '-x', '-c', 'shutdown', await this.#ownPath());
  }

  /** The page cache goes: from here on what is read is what the device has. */
  async remount(): Promise<void> {
    await run('umount', await this.#ownPath());
    await this.#mount();
  }

  /** Whoever writes waits, and cannot even be killed, until `thaw`. */
  async freeze(): Promise<void> {
    await run('fsfreeze', '--freeze', await this.#ownPath());
  }

  /** Does nothing to a disk that is not frozen. */
  async thaw(): Promise<void> {
    await run('fsfreeze', '--unfreeze', await this.#ownPath()).catch(() => undefined);
  }

  /** A stranger takes all the room there is. */
  async fill(): Promise<void> {
    await fillUp(await this.#ownPath());
  }

  /** The device fails to write each block that is free now; the file system takes such writes into its cache. */
  async failWriteBack(): Promise<void> {
    await run('sync', '--file-system', await this.#ownPath());
    await run('fstrim', this.path);
    await fillUp(this.#backing);
  }

  /** Undoes `fill` and `failWriteBack`. */
  async mend(): Promise<void> {
    for (const folder of [this.#backing, this.path]) await rm(fillerIn(folder), { force: true });
  }

  /** As far as it was made. No process may have a file on it. */
  async remove(): Promise<void> {
    if (await isMounted(this.path)) await run('umount', this.path);
    if (this.#device !== undefined) await run('losetup', '--detach', this.#device);
    // The device lets go of its image a moment later.
    if (await isMounted(this.#backing)) await run('umount', '--lazy', this.#backing);
    for (const folder of [this.path, this.#backing, this.#folder]) await rmdir(folder);
  }

  async #format(kind: FileSystemKind): Promise<void> {
    const image = join(this.#backing, 'image');
    await Promise.all([mkdir(this.path), mkdir(this.#backing)]);
    await run('mount', '-t', 'tmpfs', '-o', `size=${imageMiB + 1}m`, 'tmpfs', this.#backing);
    await run('truncate', '--size', `${imageMiB}M`, image);
    this.#device = await run('losetup', '--find', '--show', image);
    await run(`mkfs.${kind}`, '-q', ...formats[kind], this.#device);
    // What the file system keeps for itself never fails for want of room beneath it.
    await run('fallocate', '--length', `${imageMiB}M`, image);
    await this.#mount();
  }

  async #mount(): Promise<void> {
    await run('mount', this.#device ?? '', this.path);
  }

  async #ownPath(): Promise<string> {
    const source = await run('findmnt', '-n', '-o', 'SOURCE', '--mountpoint', this.path);
    if (source !== this.#device) throw new Error(`${this.path} is mounted from ${source}`);
    return this.path;
  }
}

function fillerIn(folder: string): string {
  return join(folder, 'filler');
}

/** Large pieces first, then what they have left. */
async function fillUp(folder: string): Promise<void> {
  for (const bytes of [1024 * 1024, 4096]) {
    const pieces = Array<Buffer>(imageMiB * 4).fill(Buffer.alloc(bytes));
    await writeFile(fillerIn(folder), pieces, { flag: 'a' }).catch((caught: unknown) => {
      if ((caught as NodeJS.ErrnoException).code !== 'ENOSPC') throw caught;
    });
    await run('sync', '--file-system', folder);
  }
}

function isMounted(path: string): Promise<boolean> {
  return run('findmnt', '--mountpoint', path).then(
    () => true,
    () => false,
  );
}

async function run(command: string, ...words: string[]): Promise<string> {
  return (await promisify(execFile)(command, words)).stdout.trim();
}
