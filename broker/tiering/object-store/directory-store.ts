/**
 * An object store in a local directory, with one file per object. The processes of one machine may
 * share it.
 *
 * Conditional writes take no lock, which a paused process could hold forever. Instead, a writer:
 *
 * 1. stages its bytes in a file whose name identifies the key;
 * 2. deletes every other staged file of that key;
 * 3. compares the version of the current object;
 * 4. renames its staged file into place, and starts over if that file was deleted.
 *
 * Of two overlapping writers, the one that stages last either deletes the other's file in step 2 or
 * sees its result in step 3. They can therefore never both replace the same version.
 */
import { createHash, randomInt, randomUUID } from 'node:crypto';
import type { Dirent } from 'node:fs';
import { mkdir, open, readdir, rename, rmdir, stat, unlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import { isObjectKey } from '../../config/storage-url.ts';
import { digest } from './digest.ts';
import {
  type GetOptions,
  type ListedObject,
  type ObjectStore,
  ObjectStoreError,
  type PutOptions,
  type StoredObject,
} from './object-store.ts';

const stagingFolder = '.staging';
/** A staged file of this age was left by a crash. Deleting one is always safe. */
const abandonedMs = 3_600_000;
const maxAttempts = 12;

export class DirectoryStore implements ObjectStore {
  readonly url: string;
  readonly #root: string;
  /** Keeps a slow disk from occupying the thread pool, which the logs need. */
  readonly #operations = new Semaphore(2);
  readonly #running = new Set<Promise<unknown>>();
  #isClosed = false;
  #hasWritten = false;

  constructor(url: string, root: string) {
    this.url = url;
    this.#root = root;
  }

  get(key: string, { range, signal }: GetOptions = {}): Promise<StoredObject | undefined> {
    return this.#run('read', key, (path) => readObject(path, range), signal);
  }

  put(
    key: string,
    parts: readonly Uint8Array[],
    { ifVersion, signal }: PutOptions = {},
  ): Promise<string | undefined> {
    const write = async (): Promise<string | undefined> => {
      for (let attempt = 1; attempt <= maxAttempts; attempt++) {
        const isWritten = await this.#tryWrite(key, parts, ifVersion).catch(ignoreMissing);
        if (isWritten !== undefined) return isWritten ? digest('sha256', parts) : undefined;
        await delay(randomInt(2 ** attempt));
      }
      throw new Error('other writers kept interfering');
    };
    return this.#run('write', key, write, signal);
  }

  remove(key: string): Promise<void> {
    return this.#run('remove', key, async (path) => {
      await unlink(path).catch(ignoreMissing);
      // As in S3, a folder disappears with its last object.
      for (let folder = dirname(key); folder !== '.'; folder = dirname(folder))
        await rmdir(join(this.#root, folder)).catch(() => undefined);
    });
  }

  async *list(folder: string): AsyncIterable<ListedObject> {
    for (const name of await this.#names(folder, (entry) => entry.isFile())) {
      const key = folder + name;
      const file = await this.#run('list', key, (path) => stat(path).catch(ignoreMissing));
      if (file !== undefined) yield { key, size: file.size, modifiedMs: Math.floor(file.mtimeMs) };
    }
  }

  folders(folder: string): Promise<string[]> {
    return this.#names(folder, (entry) => entry.isDirectory());
  }

  close(): void {
    this.#isClosed = true;
  }

  settled(): Promise<unknown> {
    return Promise.allSettled(this.#running);
  }

  /** Returns whether the condition held. Fails with ENOENT if another writer interfered. */
  async #tryWrite(
    key: string,
    parts: readonly Uint8Array[],
    ifVersion: PutOptions['ifVersion'],
  ): Promise<boolean> {
    const path = join(this.#root, key);
    const staging = join(this.#root, stagingFolder);
    const keyHash = createHash('sha256').update(key).digest('hex');
    const name = `${keyHash}.${Date.now()}.${randomUUID()}`;
    const staged = join(staging, name);
    await this.#makeFolder(staging);
    try {
      await writeFile(staged, parts, { flush: true, mode: 0o600 });
      // A writer that has already lost must not disturb the winner.
      await stat(staged);
      for (const other of await readdir(staging)) {
        const [hash, stagedMs] = other.split('.');
        if (other !== name && (hash === keyHash || Date.now() - Number(stagedMs) > abandonedMs))
          await unlink(join(staging, other)).catch(ignoreMissing);
      }
      if (ifVersion !== undefined && ifVersion !== ((await readObject(path))?.version ?? null))
        return false;
      await this.#makeFolder(dirname(path));
      await rename(staged, path);
    } finally {
      await unlink(staged).catch(ignoreMissing);
    }
    await syncFolder(dirname(path));
    this.#hasWritten = true;
    return true;
  }

  /** Creates a folder and its parents durably. */
  async #makeFolder(path: string): Promise<void> {
    if ((await stat(path).catch(ignoreMissing)) !== undefined) return;
    // Objects would otherwise land on the disk below an unmounted one.
    if (path === this.#root && this.#hasWritten)
      throw new Error('the directory is gone, or not mounted');
    await this.#makeFolder(dirname(path));
    // A closed store must not recreate a directory that its owner has removed.
    if (this.#isClosed) throw new Error('the store is closed');
    await mkdir(path, 0o700).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EEXIST') throw error;
    });
    await syncFolder(dirname(path));
  }

  async #names(folder: string, isWanted: (entry: Dirent) => boolean): Promise<string[]> {
    const entries = await this.#run('list', folder.slice(0, -1), (path) =>
      readdir(path, { withFileTypes: true }).catch(ignoreMissing),
    );
    return (entries ?? [])
      .filter(isWanted)
      .map(({ name }) => name)
      .filter(isObjectKey)
      .sort();
  }

  async #run<Result>(
    verb: string,
    key: string,
    operation: (path: string) => Promise<Result>,
    signal?: AbortSignal,
  ): Promise<Result> {
    try {
      // Keys can come from manifests, which must not be able to name files elsewhere.
      if (key !== '' && !isObjectKey(key)) throw new Error('the key is invalid');
      const running = this.#operations.run(() => {
        if (this.#isClosed) throw new Error('the store is closed');
        return operation(join(this.#root, key));
      }, signal);
      this.#running.add(running);
      return await running.finally(() => this.#running.delete(running));
    } catch (caught) {
      const { code = '', message } = caught as NodeJS.ErrnoException;
      const kind = ['EACCES', 'EPERM', 'EROFS'].includes(code) ? 'denied' : 'unavailable';
      throw new ObjectStoreError(kind, `cannot ${verb} ${this.url}/${key}: ${message}`);
    }
  }
}

async function readObject(
  path: string,
  range?: GetOptions['range'],
): Promise<StoredObject | undefined> {
  const file = await open(path).catch(ignoreMissing);
  if (file === undefined) return undefined;
  try {
    const { size } = await file.stat();
    const { start, end } = range ?? { start: 0, end: size };
    const bytes = Buffer.allocUnsafeSlow(Math.max(0, Math.min(end, size) - start));
    const { bytesRead } = await file.read(bytes, 0, bytes.length, start);
    if (bytesRead < bytes.length) throw new Error(`read ${bytesRead} of ${bytes.length} bytes`);
    return { bytes, version: range === undefined ? await digest('sha256', [bytes]) : '' };
  } finally {
    await file.close();
  }
}

async function syncFolder(path: string): Promise<void> {
  const folder = await open(path).catch(ignoreMissing);
  try {
    await folder?.sync();
  } finally {
    await folder?.close();
  }
}

function ignoreMissing(error: unknown): undefined {
  if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
  throw error;
}
