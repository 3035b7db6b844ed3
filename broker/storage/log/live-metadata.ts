/**
 * The current metadata and settings of one log. The other parts of the log change its fields in memory,
 * and `save` commits all of them to the metadata store at once. `LogMetadata` describes each field.
 *
 * Invariant: the active flag is durable before anything above the checkpoint end counts as stored, so
 * crash recovery can skip the logs that do not have it.
 */

import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { beginEpoch, type EpochHistory } from '../core/epoch-history.ts';
import type { LogConfig } from '../log-config.ts';
import type { LogContext } from '../log-context.ts';
import type { LogDamage, LogMetadata, LogPosition } from '../log-metadata.ts';
import { LogChanges } from '../log-store.ts';
import type { LogOperations } from './log-operations.ts';

interface Owner {
  readonly key: TopicIdPartition;
  readonly operations: LogOperations;
  /** Whether some stored batches exist only in the page cache. */
  reliesOnPageCache(): boolean;
  /** Has the checkpointer visit the log, and unload it once it is quiet. */
  scheduleCheckpoint(): void;
}

export class LiveMetadata {
  logStartOffset: Offset;
  highWatermark: Offset;
  checkpointEnd: LogPosition;
  epochs: EpochHistory;
  bytes: number;
  oldestTimestamp: number;
  journalFence: number;
  hasTransactions: boolean;
  damage: LogDamage | undefined;
  isTruncating = false;
  /** The stored end when the epoch was verified. A truncation resets it. */
  verifiedEnd = offset(0);
  /** Whether anything has changed since the last checkpoint. */
  hasChanged = false;
  readonly #context: LogContext;
  readonly #owner: Owner;
  #verifiedEpoch: number;
  #config: LogConfig;
  /** The topic has changed to flush=os, and the saved metadata does not say so yet. */
  #isSwitchingToOsFlush = false;
  /** Resolves once the active flag is durable. Undefined while the flag is not set. */
  #activeFlag: Promise<void> | undefined;

  constructor(context: LogContext, saved: LogMetadata, config: LogConfig, owner: Owner) {
    this.#context = context;
    this.#owner = owner;
    this.#config = config;
    this.#verifiedEpoch = saved.verifiedEpoch;
    this.logStartOffset = saved.logStartOffset;
    this.checkpointEnd = saved.checkpointEnd;
    this.bytes = saved.bytes;
    this.oldestTimestamp = saved.oldestTimestamp;
    this.journalFence = saved.journalFence;
    this.hasTransactions = saved.hasTransactions;
    this.damage = saved.damage;
    // The saved high watermark and epochs may refer to batches that were lost in a crash before the
    // active flag was set.
    const end = saved.checkpointEnd.offset;
    this.highWatermark = offset(Math.min(saved.highWatermark, end));
    this.epochs = saved.epochs.filter((entry) => entry.startOffset <= end);
  }

  get config(): LogConfig {
    return this.#config;
  }

  /**
   * Applies new topic settings. A change to flush=os takes effect only once it is saved. After a
   * power loss the topic may be back at flush=ack, and only the saved metadata shows that stored
   * records may be missing.
   */
  configure(config: LogConfig): void {
    const isSwitching = this.isActive && this.#config.flush === 'ack' && config.flush === 'os';
    const interim: LogConfig = isSwitching ? { ...config, flush: 'ack' } : config;
    this.#isSwitchingToOsFlush = isSwitching;
    this.#config = interim;
    if (!isSwitching) return;
    const finishSwitch = (): void => {
      if (this.#config !== interim) return;
      this.#isSwitchingToOsFlush = false;
      this.#config = config;
    };
    // `save` itself reports a failure as fatal.
    this.save().then(finishSwitch, () => undefined);
  }

  /** Durably starts an epoch at the log end offset (rule epoch-before-append). */
  beginEpoch(epoch: LeaderEpoch, logEndOffset: Offset): Promise<void> {
    this.epochs = beginEpoch(this.epochs, epoch, logEndOffset);
    return this.save();
  }

  get verifiedEpoch(): LeaderEpoch | undefined {
    return this.#verifiedEpoch < 0 ? undefined : leaderEpoch(this.#verifiedEpoch);
  }

  /** Durably raises the verified epoch, or clears it if `epoch` is undefined. */
  async setVerifiedEpoch(epoch: LeaderEpoch | undefined, storedEnd: Offset): Promise<void> {
    if (epoch !== undefined && epoch <= this.#verifiedEpoch) return;
    this.#verifiedEpoch = epoch ?? -1;
    this.verifiedEnd = epoch === undefined ? offset(0) : storedEnd;
    await this.save();
  }

  /** Includes the log in the next checkpoint round. */
  markChanged(): void {
    if (this.hasChanged) return;
    this.hasChanged = true;
    this.#owner.scheduleCheckpoint();
  }

  /** Whether the active flag is set, meaning that the files may extend past the checkpoint end. */
  get isActive(): boolean {
    return this.#activeFlag !== undefined;
  }

  /** Durably sets the active flag. */
  markActive(): Promise<void> {
    const { key, operations } = this.#owner;
    if (operations.isAbandoned) return Promise.resolve();
    // Save the metadata too, so that stale epochs from a lost tail are not applied to new batches.
    this.#activeFlag ??= this.save(new LogChanges().markActive(key));
    return this.#activeFlag;
  }

  /** Makes the next write set the active flag again. */
  markIdle(): void {
    this.#activeFlag = undefined;
  }

  /** Durably commits the current metadata together with `changes`. A failure is fatal. */
  async save(changes = new LogChanges()): Promise<void> {
    const { key, operations } = this.#owner;
    // The key may be reused, and this metadata must not be attributed to the new log.
    if (operations.isAbandoned) return;
    try {
      await this.#context.store.commit(changes.metadata(key, this.#toSaved()));
    } catch (error) {
      this.#context.onFatal(error);
      throw error;
    }
  }

  #toSaved(): LogMetadata {
    const { logStartOffset, highWatermark, checkpointEnd, epochs, verifiedEnd, damage } = this;
    const { bytes, oldestTimestamp, journalFence, hasTransactions, isTruncating } = this;
    // A change to flush=ack does not flush what was stored under flush=os.
    const usesPageCache =
      this.#config.flush === 'os' || this.#isSwitchingToOsFlush || this.#owner.reliesOnPageCache();
    return {
      ...{ logStartOffset, highWatermark, checkpointEnd, epochs, damage },
      ...{ bytes, oldestTimestamp, journalFence, hasTransactions, isTruncating },
      flushMode: usesPageCache ? 'os' : 'ack',
      verifiedEpoch: this.#verifiedEpoch,
      verifiedEnd: verifiedEnd > checkpointEnd.offset ? verifiedEnd : undefined,
      reliedOnPageCache: false,
    };
  }
}
