import type { TopicIdPartition } from '../../proto/model/ids.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { FileSystemError } from '../storage/disk/file-system.ts';
import { diskFullRetryMs } from '../storage/log/log-writer.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { logName } from '../storage/log-key.ts';
import type { ReplicaNode } from './partition-driver.ts';

/**
 * Deletes and quarantines log directories on behalf of the `ReplicaManager`.
 *
 * A log is deleted after its topic was deleted or its replica reassigned. A log that the metadata
 * merely does not mention is quarantined instead (rule quarantine-unknown-data). If the partition is assigned here
 * again, it is not opened until the old log is gone, or it would lose whatever it had stored.
 */
interface LogProvisionerOptions {
  readonly logs: LogDirectory;
  readonly logger: Logger;
  readonly node: Pick<ReplicaNode, 'clock' | 'fail'>;
}

export type Removal = 'delete' | 'quarantine';

/** The logs that one commit creates or deletes. It is prepared in one tick, at up to 80 µs for each. */
export const maxLogsPerCommit = 250;

export class LogProvisioner {
  readonly #options: LogProvisionerOptions;
  readonly #onAvailable: (keys: readonly TopicIdPartition[]) => void;
  /**
   * Each log's latest pending deletion. A replica can return and leave again before one has run.
   */
  readonly #pendingDeletions = new Map<string, readonly TopicIdPartition[]>();
  /** Logs being quarantined. No new log is created in their place meanwhile. */
  readonly #quarantining = new Set<string>();
  /** The pending deletion that further logs may still join. */
  #openDeletion: TopicIdPartition[] | undefined;

  /** `onAvailable` is called with partitions whose logs may be created again. */
  constructor(
    options: LogProvisionerOptions,
    onAvailable: (keys: readonly TopicIdPartition[]) => void,
  ) {
    this.#options = options;
    this.#onAvailable = onAvailable;
  }

  isRemoving(key: TopicIdPartition): boolean {
    return this.#pendingDeletions.has(logName(key)) || this.#quarantining.has(logName(key));
  }

  /**
   * Quarantines all logs but the assigned ones at start-up. On a full disk this finishes in the
   * background, because only a running node can free space. A shutdown leaves the rest for next
   * time.
   */
  async quarantineUnassigned(
    assigned: readonly TopicIdPartition[],
    isStopped: () => boolean,
  ): Promise<void> {
    const names = new Set(assigned.map(logName));
    const unassigned = [...this.#options.logs.keys()].filter((key) => !names.has(logName(key)));
    const blocked: TopicIdPartition[] = [];
    for (const key of unassigned)
      if (!isStopped() && (await hitsFullDisk(this.#quarantine(key)))) blocked.push(key);
    this.#markQuarantining(blocked);
    if (blocked.length > 0) void this.#quarantineWithRetries(blocked, blocked);
  }

  /**
   * Marks logs as being removed and returns the task that removes them. Pending deletions are
   * merged, because each costs several flushes and new replicas wait behind all of them.
   */
  planRemoval(removed: readonly TopicIdPartition[], mode: Removal): () => Promise<void> {
    const keys = removed.filter((key) => !this.#quarantining.has(logName(key)));
    if (mode === 'quarantine') {
      this.#markQuarantining(keys);
      // Not awaited: on a full disk it may depend on a deletion that is queued behind it.
      return () => Promise.resolve(void this.#quarantineWithRetries(keys, this.#existing(keys)));
    }
    // Limit the merging, so that a replica assigned in between does not wait for thousands more.
    if ((this.#openDeletion?.length ?? 0) + keys.length > maxLogsPerCommit)
      this.#openDeletion = undefined;
    this.#openDeletion ??= [];
    const deletion = this.#openDeletion;
    for (const key of keys) {
      if (this.#pendingDeletions.get(logName(key)) === deletion) continue;
      this.#pendingDeletions.set(logName(key), deletion);
      deletion.push(key);
    }
    return () => this.#delete(deletion);
  }

  async #delete(deletion: TopicIdPartition[]): Promise<void> {
    if (this.#openDeletion === deletion) this.#openDeletion = undefined;
    for (const name of deletion.map(logName))
      if (this.#pendingDeletions.get(name) === deletion) this.#pendingDeletions.delete(name);
    const existing = this.#existing(deletion.splice(0));
    if (existing.length > 0) await this.#options.logs.delete(existing);
  }

  /** Quarantines the logs in `onDisk`, waiting for space if needed, then releases all `keys`. */
  async #quarantineWithRetries(
    keys: readonly TopicIdPartition[],
    onDisk: readonly TopicIdPartition[],
  ): Promise<void> {
    const { node } = this.#options;
    try {
      for (const key of onDisk) {
        while (await hitsFullDisk(this.#quarantine(key))) await sleep(node.clock, diskFullRetryMs);
      }
      this.#release(keys);
    } catch (error) {
      node.fail(error);
    }
  }

  async #quarantine(key: TopicIdPartition): Promise<void> {
    const { logs, logger } = this.#options;
    const path = await logs.quarantine(key);
    if (path === undefined) return;
    const message =
      'Quarantined a log that the current metadata does not account for. See docs/operations/damaged-storage.md.';
    logger.warn('log-quarantined', message, { log: logName(key), path });
  }

  #existing(keys: readonly TopicIdPartition[]): TopicIdPartition[] {
    return keys.filter((key) => this.#options.logs.get(key) !== undefined);
  }

  #markQuarantining(keys: readonly TopicIdPartition[]): void {
    for (const key of keys) this.#quarantining.add(logName(key));
  }

  #release(keys: readonly TopicIdPartition[]): void {
    for (const key of keys) this.#quarantining.delete(logName(key));
    this.#onAvailable(keys);
  }
}

/**
 * Resolves to true if the operation found no space for a directory entry. Other errors are
 * rethrown, including a flush on a full disk, which must never be retried (rule failed-flush-is-fatal).
 */
async function hitsFullDisk(operation: Promise<unknown>): Promise<boolean> {
  try {
    await operation;
    return false;
  } catch (caught) {
    const isFull = caught instanceof FileSystemError && caught.isFull;
    if (isFull && ['make-directory', 'rename'].includes(caught.operation)) return true;
    throw caught;
  }
}
