/**
 * A real file system on a loop device, for fault injection. Its image is on a private tmpfs, so the
 * device can be made to fail without affecting any other disk. Destructive operations first verify
 * that the mount point belongs to this device.
 */
import { execFile, spawnSync } from 'node:child_process';
import { mkdir, mkdtemp, rm, rmdir, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

export type FileSystemKind = keyof typeof formats;

/** mkfs options: no lazy initialization, and no blocks reserved for root, which runs the nodes. */
const formats = {
  ext4: ['-b', '4096', '-m', '0', '-E', 'nodiscard,lazy_itable_init=0,lazy_journal_init=0'],
  xfs: ['-K'],
  btrfs: ['-K'],
};

/** Slightly above the minimum size for xfs. */
const imageMiB = 320;

/** Returns why this machine cannot create such a disk, or undefined if it can. */
export function missingPrerequisite(kind: FileSystemKind): string | undefined {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'needs root on Linux';
  const tools = ['losetup', 'findmnt', 'fsfreeze', 'fstrim', 'xfs_io', `mkfs.${kind}`];
  const absent = tools.filter((tool) => spawnSync(tool, ['-V']).error !== undefined);
  if (absent.length > 0) return `needs ${absent.join(', ')}`;
  return spawnSync('losetup', ['--find']).status === 0 ? undefined : 'needs a loop device';
}

export class LoopDisk {
  /** The mount point. */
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
    } catch (error) {
      await disk.remove();
      throw error;
    }
    return disk;
  }

  /** Simulates a power cut: nothing more reaches the device, not even the file system's journal. */
  async shutDown(): Promise<void> {
    await run('xfs_io', '-x', '-c', 'shutdown', await this.#verifiedPath());
  }

  /** Drops the page cache, so that reads return what is on the device. */
  async remount(): Promise<void> {
    await run('umount', await this.#verifiedPath());
    await this.#mount();
  }

  /** Blocks all writers, uninterruptibly, until `thaw`. */
  async freeze(): Promise<void> {
    await run('fsfreeze', '--freeze', await this.#verifiedPath());
  }

  /** Does nothing to a disk that is not frozen. */
  async thaw(): Promise<void> {
    await run('fsfreeze', '--unfreeze', await this.#verifiedPath()).catch(() => undefined);
  }

  /** Uses up all free space, as another program might. */
  async fill(): Promise<void> {
    await fillUp(await this.#verifiedPath());
  }

  /** Makes writes to currently free blocks succeed in the page cache but fail on the device. */
  async failWriteBack(): Promise<void> {
    await run('sync', '--file-system', await this.#verifiedPath());
    await run('fstrim', this.path);
    await fillUp(this.#backing);
  }

  /** Undoes `fill` and `failWriteBack`. */
  async repair(): Promise<void> {
    for (const folder of [this.#backing, this.path]) await rm(fillerIn(folder), { force: true });
  }

  /** Also cleans up a partly created disk. No process may have a file open on it. */
  async remove(): Promise<void> {
    if (await isMounted(this.path)) await run('umount', this.path);
    if (this.#device !== undefined) await run('losetup', '--detach', this.#device);
    // The loop device releases its image asynchronously.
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
    // Preallocate, so that writes of file system metadata never fail for lack of backing space.
    await run('fallocate', '--length', `${imageMiB}M`, image);
    await this.#mount();
  }

  async #mount(): Promise<void> {
    await run('mount', this.#device ?? '', this.path);
  }

  async #verifiedPath(): Promise<string> {
    const source = await run('findmnt', '-n', '-o', 'SOURCE', '--mountpoint', this.path);
    if (source !== this.#device) throw new Error(`${this.path} is mounted from ${source}`);
    return this.path;
  }
}

function fillerIn(folder: string): string {
  return join(folder, 'filler');
}

/** Writes large chunks first, then small ones for the remainder. */
async function fillUp(folder: string): Promise<void> {
  for (const bytes of [1024 * 1024, 4096]) {
    const chunks = Array<Buffer>(imageMiB * 4).fill(Buffer.alloc(bytes));
    await writeFile(fillerIn(folder), chunks, { flag: 'a' }).catch((error: unknown) => {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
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

async function run(command: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(command, args)).stdout.trim();
}
