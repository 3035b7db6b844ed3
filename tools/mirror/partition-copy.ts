/**
 * Copies one partition for as long as the mirror runs. It fetches the next batches while the last ones
 * are being appended. After any failure it starts again from the mirror's end, and checks the source anew.
 */

import { Replay } from '../../broker/backup/core/replay.ts';
import type { NamedPartition } from '../../client/copy-writer.ts';
import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { offset } from '../../proto/model/offset.ts';
import { forwardAbort } from '../../proto/runtime/abort.ts';
import { Backoff } from '../../proto/runtime/backoff.ts';
import type { Semaphore } from '../../proto/runtime/concurrency.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { AclGate } from './acl-copy.ts';
import type { Clusters } from './clusters.ts';
import { selectCommitted } from './core/committed-batches.ts';
import { describeStop, partitionName, type Stop } from './core/progress.ts';
import type { MirroredTopic } from './core/topics.ts';
import { type KafkaLogs, maxFetchBytes, type Place } from './kafka-logs.ts';
import { type PartitionPair, partitionReadBytes, stopAtBatch } from './partition-pair.ts';

/** The operator's consent to pass the stops at these offsets, `to` included. */
export interface Skip {
  /** Such as `orders/0`. */
  readonly partition: string;
  readonly from: number;
  readonly to: number;
}

/** What all copies of a mirror share. */
export interface CopyContext {
  readonly clusters: Clusters;
  /** Undefined unless ACLs are copied. */
  readonly acls: AclGate | undefined;
  /** Reads from the source within the mirror's limits. */
  readonly logs: KafkaLogs;
  /** The copies whose last read did not reach the end of the source. */
  readonly behind: Set<PartitionCopy>;
  readonly checks: Semaphore;
  readonly appends: Semaphore;
  readonly skips: readonly Skip[];
  readonly warn: (warning: string) => void;
  /** Counts bytes against the memory limit until the returned function is called. */
  hold(bytes: number): () => void;
  onCopied(bytes: number): void;
  /** Counts offsets that the source deleted before they were copied. */
  onMissed(offsets: number): void;
}

/** A failure is reported only once it has outlasted an ordinary failover. */
const quietMs = 10_000;
const stopRetryMs = 10_000;
/** With these, this cluster refuses a batch whose header is valid. */
const refusals: ReadonlySet<ErrorCode> = new Set([
  'CORRUPT_BATCH',
  'RECORD_TOO_LARGE',
  'INVALID_RECORD',
  'INVALID_TIMESTAMP',
]);

export class PartitionCopy {
  readonly target: NamedPartition;
  /** Replace it when the topic's settings change. */
  topic: MirroredTopic;
  readonly #context: CopyContext;
  readonly #closed = new AbortController();
  readonly #backoff = new Backoff({ minMs: 100, maxMs: 5_000 });
  #attempt = new AbortController();
  #source = { start: 0, end: 0 };
  /** Undefined until the first check. */
  #end: number | undefined;
  #start = 0;
  /** Deleted offsets below this one have been counted. */
  #missedUpTo = 0;
  #isDeleting = false;
  #checksRecords = false;
  #stop: Stop | undefined;
  #failure: { readonly message: string; readonly sinceMs: number } | undefined;

  constructor(context: CopyContext, topic: MirroredTopic, partition: number) {
    this.#context = context;
    this.topic = topic;
    this.target = {
      topic: topic.name,
      topicId: topic.local.topicId,
      partition: partitionNumber(partition),
    };
    // It ends only when the copy is closed.
    this.#run().catch(() => undefined);
  }

  /** The offset up to which the partition is copied. Undefined until that is known. */
  get end(): number | undefined {
    return this.#end;
  }

  get lag(): number | undefined {
    return this.#end === undefined
      ? undefined
      : Math.max(0, this.#source.end - Math.max(this.#end, this.#source.start));
  }

  get isStopped(): boolean {
    return this.#stop !== undefined;
  }

  get problem(): string | undefined {
    const name = partitionName(this.target);
    if (this.#stop !== undefined) return describeStop(name, this.#stop);
    const failure = this.#failure;
    const isLasting =
      failure !== undefined && this.#context.clusters.clock.now() - failure.sinceMs >= quietMs;
    return isLasting
      ? `${name} cannot be copied, and is being retried: ${failure.message}`
      : undefined;
  }

  /** Repeats a failed deletion, and notices if this cluster has lost copied records in an unclean election. */
  async maintain(): Promise<void> {
    const { localLogs } = this.#context.clusters;
    const [{ signal }, copied] = [this.#closed, this.#end ?? 0];
    this.#followDeletions();
    const { end } = await localLogs.boundsOf(this.target, signal);
    if (end < copied)
      this.#attempt.abort(
        new HighwaterError('POSITION_LOST', 'this cluster has lost copied records'),
      );
  }

  close(): void {
    this.#closed.abort();
  }

  async #run(): Promise<never> {
    const { clock } = this.#context.clusters;
    for (;;) {
      const attempt = new AbortController();
      this.#attempt = attempt;
      const stopForwarding = forwardAbort(attempt, this.#closed.signal);
      const outcome = await this.#copy(attempt).catch((caught: unknown) =>
        HighwaterError.from(attempt.signal.reason ?? caught),
      );
      stopForwarding();
      attempt.abort();
      if (outcome instanceof HighwaterError) {
        this.#checksRecords ||= refusals.has(outcome.code);
        this.#failure = {
          message: outcome.message,
          sinceMs: this.#failure?.sinceMs ?? clock.now(),
        };
      } else this.#stop = outcome;
      await sleep(
        clock,
        outcome === this.#stop ? stopRetryMs : this.#backoff.nextDelayMs(),
        this.#closed.signal,
      );
    }
  }

  async #copy(attempt: AbortController): Promise<Stop> {
    const { clusters, checks } = this.#context;
    const [pair, stop] = await checks.run(async (): Promise<[PartitionPair, Stop | undefined]> => {
      const opened = await clusters.openPair(this.topic, this.target.partition, attempt.signal);
      return [opened, await opened.findStop()];
    }, attempt.signal);
    const { source, mirror } = pair.state;
    [this.#source, this.#start, this.#end] = [source, mirror.start, mirror.end];
    if (stop !== undefined) return stop;
    this.#passDeleted(mirror.end, source.start);
    const replay = new Replay(mirror.end);
    // A log may start within a batch, so only an empty one is brought to its start before the first fetch.
    if (source.start === source.end) await this.#append(replay, [], source.start);
    if (this.#end >= source.stableEnd) this.#recover();
    return this.#follow(pair.source, replay, Math.max(mirror.end, source.start), attempt);
  }

  async #follow(
    place: Place,
    replay: Replay,
    from: number,
    attempt: AbortController,
  ): Promise<Stop> {
    const { logs } = this.#context;
    let appending = Promise.resolve();
    try {
      for (let position = from; ;) {
        this.#followDeletions();
        const { batches, next, obstacle } = await this.#fetch(
          logs,
          place,
          position,
          attempt.signal,
        );
        const release = this.#context.hold(batches.length);
        const earlier = appending;
        const isNew = next > position;
        appending = earlier
          .then(() => (isNew ? this.#append(replay, [batches], next) : undefined))
          .finally(release);
        appending.catch((error: unknown) => attempt.abort(error));
        await earlier;
        position = next;
        if (obstacle === undefined) continue;
        await appending;
        const stop = stopAtBatch(next, obstacle.reason);
        if (!this.#passes(stop)) return stop;
        position = obstacle.next;
        await this.#append(replay, [], position);
      }
    } finally {
      this.#context.behind.delete(this);
      await appending.catch(() => undefined);
    }
  }

  /** Copies the batches, so that they do not keep the whole response in memory. */
  async #fetch(logs: KafkaLogs, place: Place, position: number, signal: AbortSignal) {
    const { behind } = this.#context;
    // A read takes a round trip, so a few partitions that are behind may fill a whole response.
    const share = behind.has(this) ? Math.floor(maxFetchBytes / behind.size) : 0;
    const maxBytes = Math.max(partitionReadBytes, share);
    const read = { ...place, offset: position, maxBytes, known: this.#source };
    const fetched = await logs.read(read, signal);
    this.#source = { start: fetched.logStartOffset, end: fetched.highWatermark };
    const { headers, next, obstacle } = selectCommitted(fetched, position, this.#checksRecords);
    if (next < fetched.highWatermark) behind.add(this);
    else behind.delete(this);
    const batches = Buffer.concat(
      headers.map(({ at, byteLength }) => fetched.records.subarray(at, at + byteLength)),
    );
    return { batches, next, obstacle };
  }

  async #append(replay: Replay, batches: readonly Buffer[], end: number): Promise<void> {
    const { clusters, acls, appends } = this.#context;
    await acls?.pass();
    await appends.run(async () => {
      for (const request of replay.requests(batches, end)) {
        await clusters.writer.append(this.target, request);
        this.#context.onCopied(request.length);
      }
    }, this.#closed.signal);
    this.#end = Math.max(this.#end ?? 0, end);
    this.#recover();
    this.#followDeletions();
  }

  /** Retention is suspended here, so the mirror keeps exactly what the source keeps. */
  #followDeletions(): void {
    const { start } = this.#source;
    if (this.#isDeleting || this.isStopped || start <= this.#start || start > (this.#end ?? 0))
      return;
    this.#isDeleting = true;
    this.#context.clusters.writer.deleteRecords(this.target, offset(start), 'copying').then(
      () => {
        [this.#isDeleting, this.#start] = [false, start];
        this.#followDeletions();
      },
      (caught: unknown) => {
        this.#isDeleting = false;
        const { code, message } = HighwaterError.from(caught);
        if (code === 'PERMISSION_DENIED')
          this.#context.warn(`cannot follow the source's deletions: ${message}`);
      },
    );
  }

  /** Retention overtakes a mirror that is behind or away, and Kafka Streams deletes what it has processed. */
  #passDeleted(copiedUpTo: number, sourceStart: number): void {
    const missed = sourceStart - Math.max(copiedUpTo, this.#missedUpTo);
    if (missed <= 0) return;
    this.#missedUpTo = sourceStart;
    this.#context.onMissed(missed);
    this.#context.warn(
      `the source has deleted records of topic "${this.topic.name}" before they were copied. The mirror would have deleted them too, so it goes on`,
    );
    this.#recover();
  }

  #passes({ reason, skipAt = -1 }: Stop): boolean {
    const name = partitionName(this.target);
    if (
      !this.#context.skips.some(
        ({ partition, from, to }) => partition === name && from <= skipAt && skipAt <= to,
      )
    )
      return false;
    this.#context.warn(`skipping records of ${name}, because ${reason}`);
    return true;
  }

  #recover(): void {
    [this.#stop, this.#failure] = [undefined, undefined];
    this.#backoff.reset();
  }
}
