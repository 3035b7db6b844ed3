/**
 * Repairs the damaged batches of this broker's logs from other replicas, and gives those replicas
 * copies of its own. It works on logs, so neither side needs an open replica or a leader.
 *
 * A log is tried again, less and less often, for as long as some of its damage remains. The damaged
 * offsets are saved, so that a restart continues the repair and still reports them (rule damage-is-remembered).
 */
import type {
  CopyBatchesRequest,
  CopyBatchesResponse,
} from '../../../proto/generated/highwater/peer/v1/repair.ts';
import { isServing, predatesUncleanElection } from '../../../proto/metadata/eligibility.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId, TopicIdPartition } from '../../../proto/model/ids.ts';
import { type BrokerEpoch, minOffset, type Offset, offset } from '../../../proto/model/offset.ts';
import { Backoff } from '../../../proto/runtime/backoff.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import type { LogFields, Logger } from '../../../proto/runtime/logger.ts';
import {
  describeOffsets,
  isInFirstBlock,
  type OffsetSpan,
} from '../../storage/core/damaged-ranges.ts';
import { epochAt } from '../../storage/core/epoch-history.ts';
import type { IntactBatches } from '../../storage/log/log-repair.ts';
import type { PartitionLog } from '../../storage/log/partition-log.ts';
import type { LogDirectory } from '../../storage/log-directory.ts';
import type { Obstacle, UnrepairedRange } from '../core/batch-repair.ts';
import { agreedEpoch } from '../core/verified-epoch.ts';
import type { RemoteTier } from '../remote-tier.ts';
import { isCompacted, maxCopyBytes, RepairAttempt, type RepairPeers } from './repair-attempt.ts';

export interface BatchRepairsOptions {
  readonly nodeId: NodeId;
  readonly brokerEpoch: BrokerEpoch;
  readonly logs: LogDirectory;
  readonly logger: Logger;
  /** Makes one call to another broker. */
  copyBatches(node: NodeId, request: CopyBatchesRequest): Promise<CopyBatchesResponse>;
}

/** What repairs need from the component that hosts this broker's replicas. */
interface RepairHost {
  readonly clock: Clock;
  /** Undefined once the broker is stopping. */
  image(): MetadataImage | undefined;
  /** Defined if the log's topic is tiered and its replica is open. */
  remoteOf(log: PartitionLog): RemoteTier | undefined;
  whileClosed(log: PartitionLog, task: () => Promise<boolean>): Promise<boolean>;
  /** Called with the ranges that an attempt has left. */
  onAttempt(log: PartitionLog, unrepaired: readonly UnrepairedRange[]): void;
}

interface Job {
  /** The offsets to examine. */
  suspected: readonly OffsetSpan[];
  /** What the last attempt examined, and what it left. */
  examined: readonly OffsetSpan[] | undefined;
  unrepaired: readonly UnrepairedRange[];
  /** The unrepaired ranges and the damage that was found since. */
  known: readonly OffsetSpan[];
  /** `known`, once it is durable. */
  saved: readonly OffsetSpan[];
  readonly backoff: Backoff;
  /** Undefined during an attempt. */
  timer: Timer | undefined;
}

const retryBackoff = { minMs: 500, maxMs: 300_000 };
/** Each attempt holds up to a few tens of megabytes. */
const maxConcurrentAttempts = 4;
/** The most attempts in a row without a pause. A disk that damages every write would otherwise loop forever. */
const maxRounds = 8;
/** Stands for remote storage among the sources of a copy. No node has this ID. */
const bucket = 0 as NodeId;
const noCopy: CopyBatchesResponse = {
  status: 'unspecified',
  batches: Buffer.alloc(0),
  highWatermark: offset(0),
  isCompacted: false,
  isDoubtful: false,
  version: '',
};

export class BatchRepairs {
  repairedBatches = 0;
  readonly #options: BatchRepairsOptions;
  readonly #host: RepairHost;
  readonly #jobs = new Map<PartitionLog, Job>();
  readonly #attempts = new Semaphore(maxConcurrentAttempts);

  constructor(options: BatchRepairsOptions, host: RepairHost) {
    this.#options = options;
    this.#host = host;
  }

  /** The retained offsets that are known to be damaged, with the obstacle once an attempt has met one. */
  unrepaired(): (OffsetSpan & TopicIdPartition & { obstacle: Obstacle | undefined })[] {
    return [...this.#jobs].flatMap(([log, { saved, unrepaired }]) =>
      retained(log, saved).map(({ from, to }) => {
        const obstacle = unrepaired.find((range) => range.from === from)?.obstacle;
        return { from, to, obstacle, ...log.key };
      }),
    );
  }

  /** `unknown` while some suspected offsets have yet to be examined. */
  conditionOf(log: PartitionLog): 'intact' | 'unknown' | 'damaged' {
    const job = this.#jobs.get(log);
    if (job === undefined) return 'intact';
    if (retained(log, job.unrepaired).length > 0) return 'damaged';
    return job.examined === job.suspected ? 'intact' : 'unknown';
  }

  /** Continues the repairs that an earlier process left unfinished. */
  resume(): void {
    const { logs } = this.#options;
    for (const { key, spans } of logs.damagedSpans()) {
      const log = logs.get(key);
      if (log === undefined) continue;
      // A range without offsets lies at the edge of a segment, and may belong to either neighbour.
      for (const { from, to } of spans)
        this.request(log, offset(Math.max(0, from - 1)), offset(to + 1));
      const job = this.#jobOf(log);
      job.known = job.saved = spans;
    }
  }

  /** Starts to repair the damage at offset `at`, which was found in the segment that begins at `base`. */
  onFound(log: PartitionLog, at: Offset, base: Offset): void {
    this.request(log, minOffset(base, at), offset(base + 1));
    const job = this.#jobOf(log);
    job.examined = undefined;
    if (job.known.some(({ from, to }) => from <= at && at <= to)) return;
    // An attempt in progress may already have passed this segment, so it must not be the last.
    job.suspected = [...job.suspected];
    this.#remember(log, job, [...job.known, { from: at, to: offset(at + 1) }]);
  }

  /** Starts to repair the segments that overlap [from, to). */
  request(log: PartitionLog, from: Offset, to: Offset): void {
    const isNew = !this.#jobs.has(log);
    const job = this.#jobOf(log);
    if (!job.suspected.some((span) => span.from <= from && to <= span.to))
      job.suspected = [...job.suspected, { from, to }];
    if (isNew || job.timer !== undefined) this.#schedule(log, job, 0);
  }

  /** Shortens the wait before the next attempt, because a broker or a leader may have appeared. */
  retrySoon(only?: PartitionLog): void {
    for (const log of only === undefined ? this.#jobs.keys() : [only]) {
      const job = this.#jobs.get(log);
      job?.backoff.reset();
      if (job?.timer !== undefined) this.#schedule(log, job, job.backoff.nextDelayMs());
    }
  }

  stop(): void {
    for (const { timer } of this.#jobs.values()) timer?.cancel();
    this.#jobs.clear();
  }

  /** Serves another replica's request for copies of batches. */
  async serve(request: CopyBatchesRequest): Promise<CopyBatchesResponse> {
    const log = this.#host.image() && this.#options.logs.get(request);
    if (log === undefined) return noCopy;
    const { highWatermark } = log;
    const { rewrites } = log.files;
    const version = this.#mayReplaceOthers(log) ? `${this.#options.brokerEpoch}/${rewrites}` : '';
    const response = { ...noCopy, highWatermark, isCompacted: isCompacted(log), version };
    const isInLog = request.offset >= log.logStartOffset && request.offset < log.logEndOffset;
    if (!isInLog || epochAt(log.epochs, request.offset) !== request.leaderEpoch)
      return { ...response, status: 'absent' };
    const intact = await this.#readIntact(log, request);
    if (log.files.rewrites !== rewrites) return { ...response, status: 'unspecified' };
    return typeof intact === 'object'
      ? { ...response, status: 'intact', ...intact }
      : { ...response, status: 'damaged', nextIntactOffset: intact };
  }

  /** A log from before an unclean election may have compacted a record whose successor was lost. */
  #mayReplaceOthers({ key, integrity, metadata, epochs }: PartitionLog): boolean {
    const partition = this.#host.image()?.topics.get(key.topicId)?.partitions.get(key.partition);
    if (partition === undefined || integrity.awaitsBatches) return false;
    return !predatesUncleanElection(
      agreedEpoch(metadata.verifiedEpoch, epochs),
      partition.uncleanEpoch,
    );
  }

  async #readIntact(
    log: PartitionLog,
    request: CopyBatchesRequest,
  ): Promise<IntactBatches | Offset | undefined> {
    const [from, maxBytes] = [request.offset, Math.min(request.maxBytes, maxCopyBytes)];
    // An ordinary read would not say that these batches are doubtful.
    const precedesDamage = log.integrity.damagedRanges.some(
      (range) => from < range.from && isInFirstBlock(range.segment.baseOffset, range.position),
    );
    try {
      const upTo = precedesDamage ? from : log.logEndOffset;
      const read = await log.read({ from, maxBytes, upTo });
      if (read.bytes > 0) return { batches: Buffer.concat(read.buffers), isDoubtful: false };
    } catch {
      // The log has reported the error. The intact batches can still be read from its files.
    }
    return this.#options.logs.repair(log, (files) => files.readIntact(from, maxBytes));
  }

  #jobOf(log: PartitionLog): Job {
    return this.#jobs.getOrInsertComputed(log, () => ({
      suspected: [],
      examined: undefined,
      unrepaired: [],
      known: [],
      saved: [],
      backoff: new Backoff(retryBackoff),
      timer: undefined,
    }));
  }

  #remember(log: PartitionLog, job: Job, spans: readonly OffsetSpan[]): void {
    const isSame = (span: OffsetSpan, index: number): boolean =>
      span.from === job.known[index]?.from && span.to === job.known[index].to;
    if (spans.length === job.known.length && spans.every(isSame)) return;
    job.known = spans;
    this.#options.logs.saveDamagedSpans(log, spans).then(
      () => (job.saved = spans),
      () => undefined, // It reports a failure itself.
    );
  }

  #schedule(log: PartitionLog, job: Job, delayMs: number): void {
    job.timer?.cancel();
    job.timer = this.#host.clock.after(delayMs, () => {
      job.timer = undefined;
      void this.#attempts.run(() => this.#run(log, job));
    });
  }

  async #run(log: PartitionLog, job: Job): Promise<void> {
    const { suspected } = job;
    const unrepaired = await this.#attempt(log, suspected).catch((error: unknown) =>
      this.#reportFailure(log, error),
    );
    if (log.isClosed || this.#host.image() === undefined) return void this.#jobs.delete(log);
    if (unrepaired !== undefined) {
      this.#report(log, unrepaired, job.unrepaired);
      log.integrity.damagedRanges = job.unrepaired = unrepaired;
      job.examined = suspected;
      // More damage may have been reported meanwhile.
      if (job.suspected === suspected) {
        this.#remember(log, job, unrepaired);
        this.#host.onAttempt(log, unrepaired);
        if (unrepaired.length === 0) return void this.#jobs.delete(log);
      }
    }
    this.#schedule(log, job, job.suspected === suspected ? job.backoff.nextDelayMs() : 0);
  }

  async #attempt(
    log: PartitionLog,
    suspected: Job['suspected'],
  ): Promise<UnrepairedRange[] | undefined> {
    for (let round = 0; round < maxRounds; round++) {
      const peers = this.#peersOf(log);
      if (peers === undefined) break;
      const run = this.#options.logs.repair(log, (files) =>
        new RepairAttempt(files, peers).run(suspected),
      );
      const result = await run;
      if (result !== 'changed') return result;
    }
    return undefined;
  }

  #peersOf(log: PartitionLog): RepairPeers | undefined {
    const { nodeId, logger } = this.#options;
    const image = this.#host.image();
    const partition = image?.topics.get(log.key.topicId)?.partitions.get(log.key.partition);
    if (image === undefined || partition === undefined) return undefined;
    const others = partition.replicas.filter((node) => node !== nodeId);
    others.sort((a, b) => Number(isServing(image, b)) - Number(isServing(image, a)));
    const remote = this.#host.remoteOf(log);
    return {
      nodes: remote === undefined ? others : [...others, bucket],
      leader: partition.leader,
      leaderEpoch: partition.leaderEpoch,
      copy: (node, request) =>
        (node === bucket && remote !== undefined
          ? copyUploaded(remote, request)
          : this.#options.copyBatches(node, { ...log.key, ...request })
        ).catch(() => undefined),
      whileClosed: (task) => this.#host.whileClosed(log, task),
      onRepaired: (repair) => {
        this.repairedBatches += repair.batches;
        const source = repair.source === bucket ? 'bucket' : repair.source;
        const fields = { ...this.#fields(log), ...repair, source };
        logger.info('batches-repaired', 'Replaced damaged batches with intact copies.', fields);
      },
      onFailure: (error) => this.#reportFailure(log, error),
    };
  }

  #reportFailure(log: PartitionLog, error: unknown): undefined {
    const message = 'Cannot repair a log, because of a full disk or an I/O error; will retry.';
    const fields = { ...this.#fields(log), error: HighwaterError.from(error).message };
    if (!log.isClosed) this.#options.logger.warn('log-repair-failed', message, fields);
  }

  /** Logs each range once, and again if the reason for it changes. */
  #report(
    log: PartitionLog,
    ranges: readonly UnrepairedRange[],
    known: readonly UnrepairedRange[],
  ): void {
    for (const { from, to, obstacle } of ranges) {
      if (known.some((range) => range.from === from && range.obstacle === obstacle)) continue;
      if (to <= log.logStartOffset) continue;
      const message = `Cannot repair ${describeOffsets({ from, to })} of a log: ${obstacleMessages[obstacle]}`;
      const fields = { ...this.#fields(log), from, to, reason: obstacle };
      if (obstacle === 'lost') this.#options.logger.error('records-lost', message, fields);
      else this.#options.logger.warn('log-repair-waiting', message, fields);
    }
  }

  #fields({ key }: PartitionLog): LogFields {
    return { topic: this.#host.image()?.topics.get(key.topicId)?.name, ...key };
  }
}

function retained(log: PartitionLog, spans: readonly OffsetSpan[]): OffsetSpan[] {
  return spans.filter(({ to }) => to > log.logStartOffset && !log.isClosed);
}

/** Copies batches from remote storage. Only those below `deletableEnd` are known to match this log. */
async function copyUploaded(
  remote: RemoteTier,
  { offset: from, maxBytes }: Pick<CopyBatchesRequest, 'offset' | 'maxBytes'>,
): Promise<CopyBatchesResponse> {
  const below = offset(remote.deletableEnd);
  if (from < remote.startOffset || from >= below) return { ...noCopy, status: 'absent' };
  const { buffers } = await remote.read({ from, maxBytes, upTo: below });
  return { ...noCopy, status: 'intact', batches: Buffer.concat(buffers) };
}

const obstacleMessages: Readonly<Record<Obstacle, string>> = {
  'not-on-leader': 'the leader does not have them, so this replica will discard them.',
  uncommitted: 'no other replica has supplied them, and they may never have been committed.',
  unusable:
    'the other copies differ, and no replica has supplied a replacement for the whole part.',
  unreachable: 'a replica that may have them does not respond. Bring its broker back.',
  lost: 'no replica has an intact copy. Reading them fails; the other records are still served. See docs/operations/damaged-storage.md.',
};
