/**
 * A node's data directory and its control files.
 *
 * - `lock` is held by the operating system for as long as the process lives (rule one-process-per-directory).
 * - `identity` holds the cluster, node and storage IDs and the format version. A directory of
 *   another cluster or node is rejected, since using it would mix histories (rules atomic-small-files and
 *   one-process-per-directory).
 * - `clean-stop` marks a clean shutdown and holds its broker epoch (rule clean-marker-last). Startup removes it
 *   before writing anything else. It survives an earlier failure, such as a port being in use. It
 *   also repeats the journal floor of `meta`, which reveals an older copy of either
 *   (rule clean-marker-matches-store).
 * - `stop-reserve` is a placeholder that is deleted at shutdown, so that the final commits succeed
 *   even if another program has filled the disk.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import {
  type ClusterId,
  clusterId,
  isUuid,
  type NodeId,
  nodeId,
  type StorageId,
  storageId,
} from '../../proto/model/ids.ts';
import { type BrokerEpoch, brokerEpoch } from '../../proto/model/offset.ts';
import { type CheckedContent, readCheckedFile, writeCheckedFile } from './checked-file.ts';
import { damagedFile } from './damaged-file.ts';
import {
  type DirectoryLock,
  type FileSystem,
  FileSystemError,
  writeAll,
} from './disk/file-system.ts';
import { syncAncestors } from './flush/directory-sync.ts';
import { unsupportedFormat } from './unsupported-format.ts';

/** The oldest readable version of the on-disk layout, which docs/reference/storage-format.md describes. */
export const directoryFormat = 2;
/** The version of a new directory, in which the rows of `meta` have checksums. */
export const newestDirectoryFormat = 3;

/** Enough for the final commits, which reuse each other's pages in the `meta` store. */
const shutdownReserveBytes = 1024 * 1024;

export interface DirectoryIdentity {
  readonly clusterId: ClusterId;
  readonly nodeId: NodeId;
  readonly storageId: StorageId;
}

/** The content of the clean-shutdown marker. */
export interface CleanShutdown {
  /** Undefined for a node that was never registered as a broker. */
  readonly brokerEpoch: BrokerEpoch | undefined;
}

interface ShutdownMarker {
  readonly shutdown: CleanShutdown;
  /** Undefined if version 0.1.0 wrote the marker. */
  readonly journalFloor: number | undefined;
}

/** An opened and locked directory. */
export class DataDirectory {
  readonly fs: FileSystem;
  readonly path: string;
  /** Undefined until `format` has been called on an empty directory. */
  #identity: DirectoryIdentity | undefined;
  #marker: ShutdownMarker | undefined;
  readonly #lock: DirectoryLock;

  private constructor(
    fs: FileSystem,
    path: string,
    found: {
      readonly identity: DirectoryIdentity | undefined;
      readonly marker: ShutdownMarker | undefined;
      readonly lock: DirectoryLock;
    },
  ) {
    this.fs = fs;
    this.path = path;
    this.#identity = found.identity;
    this.#marker = found.marker;
    this.#lock = found.lock;
  }

  /** Creates the directory if necessary, locks it, and reads its control files. */
  static async open(fs: FileSystem, path: string): Promise<DataDirectory> {
    if ((await fs.stat(path)) === undefined) await fs.makeDirectory(path);
    else await checkDirectoryFormat(fs, path);
    const lock = await fs.lock(`${path}/lock`);
    if (lock === undefined) {
      throw new HighwaterError(
        'INVALID_CONFIG',
        `Another process is using the data directory ${path}.`,
        {
          details: { path },
        },
      );
    }
    try {
      const identity = await readIdentity(fs, path);
      // A new directory, and its `formation` file, may not have been synced by their creator.
      if (identity === undefined) await syncAncestors(fs, path);
      const marker = await readShutdownMarker(fs, path);
      return new DataDirectory(fs, path, { identity, marker, lock });
    } catch (error) {
      await lock.release();
      throw error;
    }
  }

  get identity(): DirectoryIdentity | undefined {
    return this.#identity;
  }

  /** Set if the previous process shut down cleanly. Undefined after a crash or on first use. */
  get cleanShutdown(): CleanShutdown | undefined {
    return this.#marker?.shutdown;
  }

  /**
   * Compares the clean-shutdown marker with the journal floor in `meta`. Discards a marker from an
   * earlier shutdown, and throws if the store is the older one: it has forgotten logs and votes.
   */
  async checkCleanShutdown(journalFloor = 0): Promise<void> {
    const expected = this.#marker?.journalFloor;
    if (expected === undefined || expected === journalFloor) return;
    if (journalFloor < expected)
      throw damagedFile(
        `${this.path}/meta/data.mdb`,
        'is missing, or older than the last shutdown',
      );
    await this.clearCleanShutdown();
    this.#marker = undefined;
  }

  /** Durably removes the clean-shutdown marker, so that a crash from now on triggers recovery. */
  async clearCleanShutdown(): Promise<void> {
    if (this.cleanShutdown === undefined) return;
    await this.fs.remove(`${this.path}/clean-stop`);
    await this.fs.syncDirectory(this.path);
  }

  /** Creates the `stop-reserve` file, unless the disk is nearly full. */
  async reserveShutdownSpace(): Promise<void> {
    // A failed attempt would briefly take the last free bytes from other writers.
    if ((await this.fs.freeBytes(this.path)) < 2 * shutdownReserveBytes) return;
    const file = await this.fs.open(this.#reservePath, 'create');
    try {
      await writeAll(file, [Buffer.alloc(shutdownReserveBytes)], 0);
      await file.sync();
    } catch (error) {
      if (!(error instanceof FileSystemError && error.isFull)) throw error;
      // Leave the little remaining space to regular writes.
      await this.releaseShutdownSpace();
    } finally {
      await file.close();
    }
  }

  /** Frees the reserved space, at the start of a clean shutdown or of recovery from a crash. */
  releaseShutdownSpace(): Promise<void> {
    return this.fs.remove(this.#reservePath);
  }

  get #reservePath(): string {
    return `${this.path}/stop-reserve`;
  }

  /** Durably assigns a new directory its permanent identity. */
  async format(identity: DirectoryIdentity): Promise<void> {
    if (this.#identity !== undefined) {
      throw new HighwaterError(
        'INVALID_CONFIG',
        `data directory ${this.path} is already formatted`,
      );
    }
    await this.#writeIdentity({ format: newestDirectoryFormat, ...identity });
    this.#identity = identity;
  }

  async hasNewestFormat(): Promise<boolean> {
    const content = await readCheckedFile(this.fs, `${this.path}/identity`);
    return content?.['format'] === newestDirectoryFormat;
  }

  /** Durably raises the format number, after which version 0.1.0 refuses to open the directory. */
  raiseFormat(): Promise<void> {
    return this.#writeIdentity({ format: newestDirectoryFormat, ...this.#identity });
  }

  #writeIdentity(content: CheckedContent): Promise<void> {
    return writeCheckedFile(this.fs, { directory: this.path, name: 'identity' }, content);
  }

  /** Throws if the directory belongs to another cluster or node. */
  assertIdentity(cluster: ClusterId | undefined, node: NodeId): void {
    const identity = this.#identity;
    if (identity === undefined) return;
    if (identity.nodeId !== node) {
      throw new HighwaterError(
        'NODE_MISMATCH',
        `${this.path} belongs to node ${identity.nodeId}, not ${node}. Check --data and --node-id. ` +
          'A new node needs an empty directory, not a copy.',
      );
    }
    if (cluster !== undefined && identity.clusterId !== cluster) {
      throw new HighwaterError(
        'CLUSTER_MISMATCH',
        `The data directory ${this.path} belongs to cluster ${identity.clusterId}, not ${cluster}.`,
      );
    }
  }

  /**
   * The last step of a clean shutdown, after everything is flushed and closed. Callers must skip it
   * after a storage error, so that the next startup runs recovery (rule clean-marker-last).
   */
  async markCleanShutdown(shutdown: CleanShutdown, journalFloor?: number): Promise<void> {
    await this.releaseShutdownSpace().catch(() => undefined);
    await writeCheckedFile(
      this.fs,
      { directory: this.path, name: 'clean-stop' },
      { brokerEpoch: shutdown.brokerEpoch ?? null, journalFloor },
    );
  }

  /** Releases the directory lock. */
  async release(): Promise<void> {
    await this.#lock.release();
  }
}

/**
 * Throws UNSUPPORTED_VERSION if the directory is in another format. It only reads, so call it before
 * creating anything there, even the lock. The error names `root`, which may hold several nodes.
 */
export async function checkDirectoryFormat(
  fs: FileSystem,
  path: string,
  root = path,
): Promise<void> {
  // A node that has not joined a cluster yet has only the second file.
  const content =
    (await readCheckedFile(fs, `${path}/identity`)) ??
    (await readCheckedFile(fs, `${path}/formation`));
  if (content !== undefined) checkFormat(content, root);
}

function checkFormat({ format = 1 }: CheckedContent, path: string): void {
  if (format === directoryFormat || format === newestDirectoryFormat) return;
  throw unsupportedFormat(
    { path, format: Number(format), supported: directoryFormat, newest: newestDirectoryFormat },
    'start empty: move or delete the directory, or choose another with --data',
  );
}

/** Returns undefined for an unformatted directory, and throws if the format is unsupported. */
export async function readIdentity(
  fs: FileSystem,
  path: string,
): Promise<DirectoryIdentity | undefined> {
  const content = await readCheckedFile(fs, `${path}/identity`);
  if (content === undefined) return undefined;
  checkFormat(content, path);
  const { clusterId: cluster, nodeId: node, storageId: storage } = content;
  if (
    typeof cluster !== 'string' ||
    !isUuid(cluster) ||
    typeof storage !== 'string' ||
    !isUuid(storage) ||
    typeof node !== 'number' ||
    !Number.isSafeInteger(node) ||
    node < 1
  ) {
    throw new HighwaterError(
      'CORRUPT_LOG',
      `invalid identity file ${path}/identity: cluster ID, node ID or storage ID is missing or malformed`,
    );
  }
  return { clusterId: clusterId(cluster), nodeId: nodeId(node), storageId: storageId(storage) };
}

export async function readShutdownMarker(
  fs: FileSystem,
  path: string,
): Promise<ShutdownMarker | undefined> {
  const fix = 'Delete it, and the node will recover as it does from a crash';
  const content = await readCheckedFile(fs, `${path}/clean-stop`, fix);
  if (content === undefined) return undefined;
  const { brokerEpoch: epoch, journalFloor } = content;
  return {
    shutdown: { brokerEpoch: typeof epoch === 'number' ? brokerEpoch(epoch) : undefined },
    journalFloor: typeof journalFloor === 'number' ? journalFloor : undefined,
  };
}
