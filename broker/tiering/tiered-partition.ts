/**
 * The remote part of one replica. It keeps a copy of the manifest for reads and local retention,
 * and runs an `Uploader` while the replica is the elected leader.
 *
 * A leader's copy is current because it writes the manifest. Other replicas load theirs on demand.
 */
import type { Manifest } from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { WaitOptions } from '../../proto/runtime/wait-until.ts';
import { mustCheckUploaded } from '../replication/core/uploaded-log.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import type {
  RemoteTier,
  ReplicaRange,
  TimedBatch,
  UploadStatus,
} from '../replication/remote-tier.ts';
import type { CommittedRead } from '../storage/log/log-transactions.ts';
import { deletableEnd, hasGap } from './core/tiering-policy.ts';
import { whenDownloaded } from './download-cache.ts';
import type { ArchiveKey } from './partition-bucket.ts';
import { RemoteReader } from './remote-reader.ts';
import type { TieringContext } from './tiering-context.ts';
import { gapError, Uploader } from './uploader.ts';

/** How long a follower may go on serving records that the leader has deleted from the bucket. */
const maxManifestAgeMs = 5_000;
const retryMs = 1_000;

/** The circumstances in which the copy of the manifest was last known to be current. */
interface Confirmation {
  readonly leaderEpoch: LeaderEpoch | undefined;
  /** Records below this offset that the copy does not list are not in the bucket. */
  readonly localStart: Offset;
  readonly expiresMs: number;
}

export class TieredPartition implements RemoteTier {
  readonly key: ArchiveKey;
  readonly #context: TieringContext;
  readonly #replica: PartitionDriver;
  #uploader: Uploader | undefined;
  /** The last epoch that this replica led, unless another replica has been elected since. */
  #ledEpoch: LeaderEpoch | undefined;
  #manifest: Manifest | undefined;
  #confirmation: Confirmation | undefined;
  #loading: Promise<void> | undefined;
  #lastLoad: { readonly atMs: number; readonly error?: HighwaterError } = { atMs: -Infinity };

  constructor(context: TieringContext, replica: PartitionDriver, tierEpoch: number | undefined) {
    this.key = { topicId: replica.topicId, partition: replica.partition, tierEpoch };
    this.#context = context;
    this.#replica = replica;
  }

  get uploaded(): Manifest | undefined {
    return this.#manifest;
  }

  get startOffset(): Offset {
    return this.#manifest?.startOffset ?? this.#confirmation?.localStart ?? offset(0);
  }

  get bytes(): number | undefined {
    return this.#manifest?.bytes;
  }

  get deletableEnd(): number {
    const { state } = this.#replica;
    const { log, highWatermark, metadata, role } = state;
    // Until the logs have been compared, the bucket may hold a fork's records under the same epochs.
    if (role.kind === 'electing' && metadata && mustCheckUploaded(state, metadata)) return 0;
    // After a takeover, the new owner puts other records at the offsets that were not yet uploaded.
    if (this.#manifest?.clusterId !== this.#context.clusterId) return 0;
    return deletableEnd(this.#manifest, log.epochs, highWatermark);
  }

  get uploadStatus(): UploadStatus | undefined {
    return this.#uploader?.status;
  }

  /** Follows the replica's role, and starts any work that is due. */
  check(): void {
    const replica = this.#replica;
    const { clock, options } = this.#context;
    const epoch = replica.status.electedEpoch;
    if (this.#uploader?.epoch !== epoch) this.stop();
    if (replica.state.metadata?.leader !== undefined) this.#ledEpoch = replica.leadership?.epoch;
    if (epoch !== undefined) {
      this.#uploader ??= this.#createUploader(epoch, false);
      return this.#uploader.check();
    }
    // A replica with a full disk no longer follows the leader's deletions, and must free space itself.
    const intervalMs = replica.isStopped ? maxManifestAgeMs : options.retentionCheckMs;
    if (clock.now() >= this.#lastLoad.atMs + intervalMs) this.#loading ??= this.#load();
  }

  /** Call when the role or the topic's settings may have changed. */
  onMetadata(): void {
    this.#uploader?.checkRetention();
    this.check();
  }

  /** At shutdown: uploads what no successor will. Resolves to false if that has not succeeded in time. */
  async uploadTail(wait: WaitOptions): Promise<boolean> {
    const end = this.#replica.reader.lastStableOffset;
    this.stop();
    if (this.#ledEpoch === undefined || end <= (this.#manifest?.endOffset ?? 0)) return true;
    const uploader = this.#createUploader(this.#ledEpoch, true);
    return (await uploader.uploadBelow(end, wait).finally(() => uploader.stop())) !== undefined;
  }

  stop(): void {
    this.#uploader?.stop();
    this.#uploader = undefined;
  }

  prepare(at: number): Promise<void> | undefined {
    const nowMs = this.#context.clock.now();
    const confirmed = this.#confirmation;
    const isCurrent =
      confirmed !== undefined &&
      confirmed.leaderEpoch === this.#replica.leaderEpoch &&
      nowMs < confirmed.expiresMs;
    const knownEnd = isCurrent ? Math.max(confirmed.localStart, this.#manifest?.endOffset ?? 0) : 0;
    if (at < knownEnd || at >= this.#replica.reader.localStartOffset) return undefined;
    const { atMs, error } = this.#lastLoad;
    if (error !== undefined && nowMs < atMs + retryMs) throw error;
    this.#loading ??= this.#load();
    return this.#loading;
  }

  async refresh(): Promise<void> {
    const lastRemote = Math.max(0, this.#replica.reader.localStartOffset - 1);
    await whenDownloaded(() => this.prepare(lastRemote));
  }

  tryRead(range: ReplicaRange): CommittedRead | Promise<void> {
    const { from } = range;
    const loading = this.prepare(from);
    if (loading !== undefined) return loading;
    const manifest = this.#manifest;
    if (manifest !== undefined && from >= manifest.startOffset && from < manifest.endOffset)
      return this.#reader.read(manifest, range);
    const { logStartOffset, localStartOffset } = this.#replica.reader;
    if (manifest !== undefined && from >= manifest.endOffset && hasGap(manifest, localStartOffset))
      throw gapError(manifest, localStartOffset);
    throw new HighwaterError(
      'OFFSET_OUT_OF_RANGE',
      `offset ${from} is neither on this replica nor in remote storage`,
      { details: { logStartOffset, logEndOffset: this.#replica.logEndOffset } },
    );
  }

  read(range: ReplicaRange): Promise<CommittedRead> {
    return whenDownloaded(() => this.tryRead(range));
  }

  async findTimestamp(timestamp: number, from: number): Promise<TimedBatch | undefined> {
    await this.refresh();
    const manifest = this.#manifest;
    if (manifest === undefined) return undefined;
    const start = Math.max(from, manifest.startOffset);
    const batch = await this.#reader.findTimestamp(manifest, timestamp, start);
    return (
      batch && { offset: offset(Math.max(batch.baseOffset, start)), timestamp: batch.maxTimestamp }
    );
  }

  async deleteRecords(before: Offset, wait: WaitOptions): Promise<void> {
    await this.#requireUploader().deleteRecords(before, wait);
  }

  async upload(end: Offset, keepFrom: Offset, wait: WaitOptions): Promise<Offset | undefined> {
    const uploader = this.#requireUploader();
    uploader.keepFrom(keepFrom);
    return uploader.uploadBelow(end, wait);
  }

  #requireUploader(): Uploader {
    if (this.#uploader !== undefined) return this.#uploader;
    throw new HighwaterError(
      'NOT_LEADER',
      'only the leader can change a partition in remote storage',
    );
  }

  #createUploader(epoch: LeaderEpoch, isFinal: boolean): Uploader {
    const onWritten = (manifest: Manifest): void =>
      this.#adopt(manifest, {
        leaderEpoch: epoch,
        localStart: manifest.endOffset,
        expiresMs: Infinity,
      });
    return new Uploader(this.#context, {
      replica: this.#replica,
      key: this.key,
      epoch,
      isFinal,
      onWritten,
    });
  }

  get #reader(): RemoteReader {
    return new RemoteReader(this.#context, this.key);
  }

  async #load(): Promise<void> {
    const context = this.#context;
    const { leaderEpoch, reader } = this.#replica;
    const localStart = reader.localStartOffset;
    try {
      const stored = await context.manifestRequests.run(() => context.readManifest(this.key));
      const atMs = context.clock.now();
      this.#adopt(stored?.manifest, {
        leaderEpoch,
        localStart,
        expiresMs: atMs + maxManifestAgeMs,
      });
      this.#lastLoad = { atMs };
    } catch (error) {
      this.#lastLoad = {
        atMs: context.clock.now(),
        error: context.report('read', error, this.#replica),
      };
    }
    this.#loading = undefined;
  }

  #adopt(manifest: Manifest | undefined, confirmation: Confirmation): void {
    const { logStartOffset } = this.#replica.reader;
    // A load can be overtaken by this replica's own write.
    if ((manifest?.sequence ?? 0) > (this.#manifest?.sequence ?? 0)) this.#manifest = manifest;
    this.#confirmation = confirmation;
    if (this.#replica.reader.logStartOffset !== logStartOffset) this.#replica.reader.notify();
  }
}
