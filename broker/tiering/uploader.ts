/**
 * Writes a partition to the bucket for one leader epoch: claims the manifest, then carries out the
 * steps that `nextUploadStep` chooses, one at a time.
 *
 * An object is stored before the manifest lists it, and local records are deleted only after that.
 * A failed write may still land, so after any failure the uploader starts over with a new claim.
 */
import type { Manifest } from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { TopicSettings } from '../../proto/model/settings/topic-settings.ts';
import { Backoff } from '../../proto/runtime/backoff.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { endOfTick } from '../../proto/runtime/tick.ts';
import { type WaitOptions, waitUntil } from '../../proto/runtime/wait-until.ts';
import { continuesUploaded } from '../replication/core/uploaded-log.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import type { UploadStatus } from '../replication/remote-tier.ts';
import type { ProducerSnapshot } from '../storage/core/producer-state.ts';
import { ObjectBuilder } from './bucket-format.ts';
import {
  claimManifest,
  emptyManifest,
  moveStart,
  releaseObjects,
  skipTo,
} from './core/manifest.ts';
import { expiredEnd, hasGap, nextUploadStep, type UploadStep } from './core/tiering-policy.ts';
import { UploadBacklog } from './core/upload-backlog.ts';
import { OrphanCleaner } from './orphan-cleaner.ts';
import type { ArchiveKey, PartitionBucket, StoredManifest } from './partition-bucket.ts';
import type { TieringContext } from './tiering-context.ts';

const readBytes = 1024 * 1024;

interface UploaderOptions {
  readonly replica: PartitionDriver;
  readonly key: ArchiveKey;
  readonly epoch: LeaderEpoch;
  /** Set at shutdown, for a replica that has stopped leading and has no successor. */
  readonly isFinal: boolean;
  onWritten(manifest: Manifest): void;
}

export class Uploader {
  readonly epoch: LeaderEpoch;
  readonly #context: TieringContext;
  readonly #replica: PartitionDriver;
  readonly #options: UploaderOptions;
  readonly #stopped = new AbortController();
  readonly #backlog = new UploadBacklog();
  readonly #backoff: Backoff;
  readonly #orphans: OrphanCleaner;
  /** The last version that this uploader is known to have written. */
  #stored: StoredManifest | undefined;
  #producers: ProducerSnapshot | undefined;
  #pendingBytes = 0;
  #deleteBefore = 0;
  #keepFrom = 0;
  /** The records below this offset are uploaded without waiting for the upload interval. */
  #wantedEnd = 0;
  #retentionDueMs = 0;
  /** Set from a failure until the work has resumed. */
  #failure: { readonly message: string; readonly retryAtMs: number } | undefined;
  #isRunning = false;

  constructor(context: TieringContext, options: UploaderOptions) {
    const { checkMs } = context.limits;
    this.epoch = options.epoch;
    this.#context = context;
    this.#replica = options.replica;
    this.#options = options;
    this.#backoff = new Backoff({ minMs: checkMs / 2, maxMs: 10 * checkMs });
    this.#orphans = new OrphanCleaner(context, options.key);
  }

  get status(): UploadStatus {
    return {
      lagRecords: Math.max(0, this.#replica.highWatermark - this.#uploadedEnd),
      lagMs: this.#backlog.lagMs(this.#context.clock.now()),
      problem: this.#failure?.message,
    };
  }

  /** Starts any work that is due. */
  check(): void {
    const nowMs = this.#context.clock.now();
    this.#updateBacklog();
    const manifest = this.#stored?.manifest;
    // If an old manifest was put back, the unlisted objects hold the records of the gap.
    if (manifest !== undefined && !hasGap(manifest, this.#replica.reader.localStartOffset))
      this.#orphans.check(manifest);
    if (!this.#isRunning && nowMs >= (this.#failure?.retryAtMs ?? nowMs)) void this.#run();
  }

  /** Applies the topic's retention at the next opportunity. */
  checkRetention(): void {
    this.#retentionDueMs = 0;
  }

  /** Resolves once the manifest starts at or above `before`, which must not exceed the LSO. */
  async deleteRecords(before: Offset, wait: WaitOptions): Promise<void> {
    this.#deleteBefore = Math.max(this.#deleteBefore, before);
    this.check();
    const isDeleted = (): boolean => {
      this.#requireElected();
      return (this.#stored?.manifest.startOffset ?? 0) >= before;
    };
    if (await waitUntil(isDeleted, wait)) return;
    const cause = this.#failure?.message ?? 'the bucket is slow';
    throw new HighwaterError(
      'ACK_TIMEOUT',
      `the records before offset ${before} are not yet deleted from remote storage: ${cause}`,
    );
  }

  /**
   * Uploads the records below `end`, which must not exceed the LSO. Resolves to the manifest's retained
   * offset once it lists them, or to undefined at the deadline.
   */
  async uploadBelow(end: Offset, wait: WaitOptions): Promise<Offset | undefined> {
    this.#wantedEnd = Math.max(this.#wantedEnd, end);
    const isUploaded = (): boolean => {
      this.#requireElected();
      if ((this.#stored?.manifest.endOffset ?? -1) >= end) return true;
      this.check();
      return false;
    };
    const pollMs = (elapsedMs: number): number => 5 + elapsedMs / 4;
    const isDone = await waitUntil(isUploaded, { ...wait, pollMs });
    return isDone ? this.#stored?.manifest.retainedOffset : undefined;
  }

  /** Lets deleted records below this offset leave the bucket. */
  keepFrom(from: Offset): void {
    this.#keepFrom = Math.max(this.#keepFrom, from);
  }

  stop(): void {
    this.#stopped.abort();
  }

  get #bucket(): PartitionBucket {
    return this.#context.bucket(this.#options.key);
  }

  get #isElected(): boolean {
    const mayWrite = this.#options.isFinal || this.#replica.status.electedEpoch === this.epoch;
    return mayWrite && !this.#stopped.signal.aborted;
  }

  /** Until the manifest is known, all local records count as waiting. */
  get #uploadedEnd(): Offset {
    return this.#stored?.manifest.endOffset ?? this.#replica.reader.localStartOffset;
  }

  get #settings(): TopicSettings {
    const topic = this.#context.options.image().topics.get(this.#replica.topicId);
    if (topic === undefined) throw new HighwaterError('UNKNOWN_TOPIC', 'the topic was deleted');
    return topic.settings;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    try {
      let stored = this.#stored;
      if (stored === undefined || this.#failure !== undefined) stored = await this.#claim();
      while (stored !== undefined) {
        stored = await this.#step(stored);
        this.#failure = undefined;
        this.#backoff.reset();
      }
    } catch (error) {
      if (!this.#isElected) return;
      const { message } = this.#context.report('upload', error, this.#replica);
      this.#failure = {
        message,
        retryAtMs: this.#context.clock.now() + this.#backoff.nextDelayMs(),
      };
    } finally {
      this.#isRunning = false;
    }
  }

  async #claim(): Promise<StoredManifest> {
    const stored = await this.#context.manifestRequests.run(async () => {
      const { clusterId, options } = this.#context;
      const ownerGeneration = await options.ownerGeneration();
      const found = await this.#context.readManifest(this.#options.key);
      const { revision } = options.image();
      const writer = { clusterId, ownerGeneration, revision, leaderEpoch: this.epoch };
      const current =
        found?.manifest ?? emptyManifest(writer, this.#replica.reader.localStartOffset);
      const claimed = claimManifest(current, writer);
      if (claimed !== undefined) return this.#write(claimed, found);
      throw new HighwaterError(
        'FENCED_LEADER_EPOCH',
        `the manifest belongs to leader epoch ${current.leaderEpoch} of cluster ${current.clusterId}, but this broker leads epoch ${this.epoch} of cluster ${clusterId}`,
      );
    }, this.#stopped.signal);
    this.#orphans.expectOrphans();
    await this.#reconcile(stored.manifest);
    return stored;
  }

  /** Lets a replica that waits for the manifest lead, which may first take a reset of its log. */
  async #reconcile(manifest: Manifest): Promise<void> {
    const replica = this.#replica;
    while (!replica.isLeader && !this.#options.isFinal) {
      const producers = await this.#producersAtEnd(manifest);
      await replica.changes.pending;
      const lastBatchDiffers = await this.#lastBatchDiffers(manifest).catch((error: unknown) =>
        this.#tolerateDamage(error),
      );
      await endOfTick(this.#context.clock);
      this.#requireElected();
      if (producers !== undefined) replica.log.producers.seed(producers);
      replica.step({
        kind: 'manifest-claimed',
        leaderEpoch: this.epoch,
        uploaded: manifest,
        lastBatchDiffers: lastBatchDiffers === true,
      });
    }
    if (continuesUploaded(replica.state.log, manifest)) return;
    throw new HighwaterError(
      'CORRUPT_LOG',
      `remote storage holds other records below offset ${manifest.endOffset} than the leader, although no election was unclean; check whether the data directories were rolled back, or another cluster has used the bucket. To start afresh there, turn tiering off and on again`,
    );
  }

  /** Whether the epochs match, but the log has another batch in the place of the last uploaded one. */
  async #lastBatchDiffers(manifest: Manifest): Promise<boolean> {
    const { log, state } = this.#replica;
    const object = manifest.objects.at(-1);
    const last = offset(Math.max(0, manifest.endOffset - 1));
    if (
      object === undefined ||
      last < state.log.logStartOffset ||
      !continuesUploaded(state.log, manifest)
    )
      return false;
    const block = (await this.#bucket.readIndex(object)).blocks.at(-1);
    invariant(block !== undefined, 'an object must have a block');
    const { bytes, endPositions } = await this.#bucket.readBlock(object, block);
    const local = await log.read({ from: last, maxBytes: 1, upTo: log.logEndOffset });
    const isSame = Buffer.concat(local.buffers).equals(bytes.subarray(endPositions.at(-2) ?? 0));
    local.release();
    return !isSame;
  }

  /** Takes one step. Resolves to undefined if there was nothing to do. */
  async #step(stored: StoredManifest): Promise<StoredManifest | undefined> {
    const { manifest } = stored;
    const replica = this.#replica;
    const step = await this.#plan(manifest);
    this.#requireElected();
    switch (step?.kind) {
      case 'upload': {
        const next = await this.#write(await this.#upload(manifest, step.to), stored);
        this.checkRetention();
        this.#requireElected();
        await replica.retention.apply();
        return next;
      }
      case 'raise-start': {
        const neighbors = await this.#bucket.objectsAt(manifest, step.to);
        const next = await this.#write(moveStart(manifest, step.to, neighbors), stored);
        this.checkRetention(); // One check covers only one page.
        return next;
      }
      case 'release': {
        const next = await this.#write(releaseObjects(manifest, step.to), stored);
        this.#orphans.expectOrphans();
        return next;
      }
      case 'delete-local':
        await replica.retention.deleteRecords(step.to);
        return stored;
      case 'write-page':
        return this.#write(await this.#bucket.writePage(manifest), stored);
      case 'skip': {
        const { topicId, partition } = replica;
        const message =
          'The log starts beyond the uploaded records; treating the offsets below its start as expired.';
        this.#context.logger.warn('remote-offsets-skipped', message, {
          topicId,
          partition,
          uploadedEnd: manifest.endOffset,
          logStart: step.to,
        });
        return this.#write(skipTo(manifest, step.to), stored);
      }
      case 'report-gap':
        throw gapError(manifest, replica.reader.localStartOffset);
      case undefined:
        return undefined;
    }
  }

  async #plan(manifest: Manifest): Promise<UploadStep | undefined> {
    const { clock, limits } = this.#context;
    const { log, reader, leadership } = this.#replica;
    const { lastStableOffset: stableEnd, localStartOffset: localStart } = reader;
    const { segmentBytes, uploadIntervalMs } = this.#settings;
    const isOverdue =
      this.#backlog.lagMs(clock.now()) >= uploadIntervalMs ||
      manifest.endOffset < this.#wantedEnd ||
      // These records have already waited under an earlier leader, for an unknown time.
      manifest.endOffset < (leadership?.epochStart ?? 0);
    this.#pendingBytes = await log.bytesBetween(
      offset(Math.max(manifest.endOffset, localStart)),
      stableEnd,
    );
    if (clock.now() >= this.#retentionDueMs) await this.#findExpired(manifest);
    return nextUploadStep(manifest, {
      localStart,
      stableEnd,
      deleteBefore: this.#deleteBefore,
      keepFrom: this.#keepFrom,
      isUploadDue: isOverdue || this.#pendingBytes >= Math.min(limits.objectBytes, segmentBytes),
      objectsPerPage: limits.objectsPerPage,
    });
  }

  async #findExpired(manifest: Manifest): Promise<void> {
    const { clock, options } = this.#context;
    this.#retentionDueMs = clock.now() + options.retentionCheckMs;
    try {
      const oldest = await this.#bucket.objectsAt(manifest, manifest.startOffset);
      const partition = {
        totalBytes: manifest.bytes + this.#pendingBytes,
        nowMs: options.expiryTime(),
      };
      this.#deleteBefore = Math.max(
        this.#deleteBefore,
        expiredEnd(oldest, this.#settings, partition, this.#replica.retention.queueHold()),
      );
    } catch (error) {
      this.#tolerateDamage(error);
    }
  }

  /** Stores the next object, and returns the manifest that would list it. */
  async #upload(manifest: Manifest, below: Offset): Promise<Manifest> {
    const context = this.#context;
    const { signal } = this.#stopped;
    const upload = async (maxBytes: number): Promise<Manifest> => {
      const builder = new ObjectBuilder(
        manifest,
        await this.#producersAtEnd(manifest),
        context.clock.wall(),
      );
      while (builder.endOffset < below && builder.bytes < maxBytes && !builder.isIndexFull) {
        // Read through the log, which verifies checksums and has batches that its files still lack.
        const read = await this.#replica.reader.readLocal({
          from: builder.endOffset,
          maxBytes: readBytes,
          upTo: below,
          isCommitted: true,
        });
        this.#requireElected();
        invariant(read.bytes > 0, 'the last stable offset must lie between two batches');
        builder.add(Buffer.concat(read.buffers), read.aborted?.list() ?? []);
        read.release();
        await schedulerOf(context.clock).background.yield();
      }
      const object = builder.finish(context.options.image().nextProducerId);
      const next = await this.#bucket.writeObject(manifest, object, signal);
      this.#producers = object.producers;
      context.counts.uploadedBytes += object.extent.bytes;
      return next;
    };
    return context.runUpload(this.#pendingBytes, upload, signal);
  }

  async #producersAtEnd({ objects, endOffset }: Manifest): Promise<ProducerSnapshot | undefined> {
    const last = objects.at(-1);
    if (this.#producers?.endOffset !== endOffset)
      this.#producers =
        last &&
        (await this.#bucket
          .readProducers(last)
          .catch((error: unknown) => this.#tolerateDamage(error)));
    return this.#producers;
  }

  /** A damaged old object must not stop new uploads. Rethrows any other error. */
  #tolerateDamage(error: unknown): undefined {
    if (HighwaterError.from(error).code !== 'CORRUPT_LOG') throw error;
    this.#context.report('read', error, this.#replica);
  }

  async #write(manifest: Manifest, replaces: StoredManifest | undefined): Promise<StoredManifest> {
    this.#requireElected();
    const stored = await this.#bucket.writeManifest(manifest, replaces?.version);
    if (stored === undefined)
      throw new HighwaterError('FENCED_LEADER_EPOCH', 'another write changed the manifest first');
    this.#stored = stored;
    this.#updateBacklog();
    this.#options.onWritten(manifest);
    return stored;
  }

  #updateBacklog(): void {
    this.#backlog.update(this.#uploadedEnd, this.#replica.highWatermark, this.#context.clock.now());
  }

  #requireElected(): void {
    if (!this.#isElected)
      throw new HighwaterError(
        'LEADERSHIP_LOST',
        'the partition leader changed; retry the request',
      );
  }
}

export function gapError({ endOffset }: Manifest, localStart: Offset): HighwaterError {
  return new HighwaterError(
    'CORRUPT_LOG',
    `offsets ${endOffset} to ${localStart - 1} are neither on this broker nor in its bucket; check remote-storage and put back the latest manifest, or delete the records before offset ${localStart}`,
  );
}
