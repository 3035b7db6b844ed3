import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { type FileSystem, FileSystemError } from '../disk/file-system.ts';
import type { DiskSpace } from '../disk-space.ts';
import { logName } from '../log-key.ts';
import type { LogPosition } from '../log-metadata.ts';
import type { HandlePool } from '../segment/handle-pool.ts';
import { keepCopyFrom, listSegmentFiles } from '../segment/segment-files.ts';

export interface TailQuarantineOptions {
  readonly fs: FileSystem;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly handles: HandlePool;
  readonly space: DiskSpace;
  /** The folder that holds the copies. */
  readonly path: string;
  /** Size limit of the folder. The oldest copies are deleted to stay within it. */
  readonly maxBytes: number;
}

/**
 * Keeps a copy of the batches that a replica truncates after an unclean start.
 *
 * Normally they were never acknowledged at `all` or `semi-sync`. But if more replicas lost storage
 * than the topic tolerates, this may be the last copy. Copying is best effort and never prevents
 * the truncation.
 */
export class TailQuarantine {
  readonly #options: TailQuarantineOptions;
  /** Copies are made one at a time so that they cannot exceed the size limit together. */
  readonly #lock = new Semaphore(1);

  constructor(options: TailQuarantineOptions) {
    this.#options = options;
  }

  /** Copies the log in `folder` from `from` to its end, and logs a warning. */
  async keep(key: TopicIdPartition, folder: string, from: LogPosition): Promise<void> {
    const { logger } = this.#options;
    const fields = { log: logName(key), offset: from.offset };
    try {
      const paths = await this.#lock.run(() => this.#copy(key, folder, from));
      logger.warn(
        'tail-quarantined',
        'Truncating batches that the leader does not have after an unclean start. A copy was kept.',
        { ...fields, paths: paths.join(',') },
      );
    } catch (error) {
      if (!(error instanceof FileSystemError || error instanceof HighwaterError)) throw error;
      logger.warn(
        'tail-not-quarantined',
        'Truncating batches that the leader does not have after an unclean start. No copy could be kept.',
        { ...fields, reason: error.message },
      );
    }
  }

  async #copy(key: TopicIdPartition, folder: string, from: LogPosition): Promise<string[]> {
    const { fs, clock, handles, space, path, maxBytes } = this.#options;
    const bytes = (await listSegmentFiles(fs, folder))
      .filter((file) => file.baseOffset >= from.segmentBase)
      .reduce((sum, file) => sum + file.bytes, -from.position);
    if (bytes > maxBytes || !space.mayUseReserve(bytes)) {
      throw new HighwaterError(
        'DISK_FULL',
        `cannot keep a copy of the truncated batches: ${bytes} bytes exceed the free disk space or the quarantine limit of ${maxBytes} bytes`,
      );
    }
    await this.#shrinkTo(maxBytes - bytes);
    const target = { keptPath: path, name: `${Math.floor(clock.wall())}-${logName(key)}` };
    return space.withReservation(bytes, () => keepCopyFrom({ fs, handles, folder }, from, target));
  }

  /** Deletes the oldest copies until the rest fit. File names start with their creation time. */
  async #shrinkTo(maxBytes: number): Promise<void> {
    const { fs, path } = this.#options;
    if ((await fs.stat(path)) === undefined) return;
    let total = 0;
    const newestFirst = (await fs.list(path)).toSorted().reverse();
    for (const [index, name] of newestFirst.entries()) {
      total += (await fs.stat(`${path}/${name}`))?.bytes ?? 0;
      if (total > maxBytes || index >= maxFiles) await fs.remove(`${path}/${name}`);
    }
  }
}

/** Limits the cost of listing the folder before each copy. */
const maxFiles = 256;
