/** Sends a worker's acknowledgements and renewals, in one request per leader and tick, with retries. */
import type { TransactionRef } from '../../proto/generated/highwater/v1/common.ts';
import {
  type AcknowledgedPartition,
  type Acknowledgement,
} from '../../proto/generated/highwater/v1/delivery.ts';
import type { AcknowledgeType } from '../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import {
  type PartitionNumber,
  partitionKey,
  partitionNumber,
  type TopicId,
} from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { backoffCeilingMs } from '../../proto/runtime/backoff.ts';
import { DeadlineTimer } from '../../proto/runtime/clock.ts';
import { FailedAttempts } from '../../proto/runtime/retry.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import { ReadRecord } from '../records/read-record.ts';
import type { ReceivedRecord } from './receiver.ts';
import type { WorkStreams } from './work-streams.ts';
import type { WorkerContext } from './worker-context.ts';

/** The action that a worker requests for a record. */
export interface Verdict {
  readonly type: AcknowledgeType;
  readonly delayMs?: number | undefined;
  readonly reason?: string;
  readonly stack?: string;
  readonly transaction?: TransactionRef;
  /** For a renewal: the job has not started. */
  readonly isPrefetched?: true | undefined;
}

interface Pending {
  readonly received: ReceivedRecord;
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly offset: Offset;
  readonly verdict: Verdict;
  readonly deadlineMs: number;
  readonly resolve: (lockMs: number) => void;
  readonly reject: (error: HighwaterError) => void;
  notBeforeMs: number;
  readonly failed: FailedAttempts;
}

/** One partition's share of a request. */
interface PartitionEntries extends Pick<Pending, 'topicId' | 'partition'> {
  readonly entries: Map<Offset, Pending>;
}

const timeoutMs = 30_000;
/** Long enough to connect, make the call and commit. An attempt that times out is retried. */
const attemptTimeoutMs = 5_000;
const maxRequestsPerLeader = 4;
const maxEntriesPerRequest = 5_000;
/** Limits the reasons and stacks in a request, which must stay below the maximum message size. */
const maxCharsPerRequest = 256 * 1024;
const retryDelays = { minMs: 20, maxMs: 500 };

export class Acknowledger {
  readonly #context: WorkerContext;
  readonly #streams: WorkStreams;
  readonly #flushSoon: () => void;
  readonly #retryTimer: DeadlineTimer;
  /** The number of requests in flight, by address. */
  readonly #requests = new Map<string, number>();
  #unsent: Pending[] = [];

  constructor(context: WorkerContext, streams: WorkStreams) {
    this.#context = context;
    this.#streams = streams;
    this.#flushSoon = oncePerTick(context.runtime.clock, () => this.flush());
    this.#retryTimer = new DeadlineTimer(context.runtime.clock, this.#flushSoon);
  }

  /** Resolves to the queue's current lock duration once the verdict has taken effect. */
  send(received: ReceivedRecord, verdict: Verdict): Promise<number> {
    const { record } = received;
    const nowMs = this.#context.runtime.clock.now();
    return new Promise((resolve, reject) => {
      this.#unsent.push({
        received,
        topicId: ReadRecord.rangeOf(record).topicId,
        partition: partitionNumber(record.partition),
        offset: offset(Number(record.offset)),
        verdict,
        deadlineMs: nowMs + timeoutMs,
        resolve,
        reject,
        notBeforeMs: nowMs,
        failed: new FailedAttempts(),
      });
      this.#flushSoon();
    });
  }

  /** Fails what has not been sent. Closing the streams fails the rest. */
  close(): void {
    this.#retryTimer.cancel();
    const error = new HighwaterError(
      'CLOSED',
      'the worker closed before the broker confirmed the acknowledgement',
    );
    for (const entry of this.#unsent.splice(0)) this.#retryOrFail(entry, error);
  }

  /** Sends what is due, without waiting for the end of the tick. */
  flush(): void {
    if (this.#unsent.length === 0) return;
    const { metadata, runtime } = this.#context;
    const nowMs = runtime.clock.now();
    const due = this.#unsent.filter(({ notBeforeMs }) => notBeforeMs <= nowMs);
    this.#unsent = this.#unsent.filter(({ notBeforeMs }) => notBeforeMs > nowMs);
    for (const { notBeforeMs } of this.#unsent) this.#retryTimer.arm(notBeforeMs);
    for (const [broker, entries] of Map.groupBy(
      due,
      ({ topicId, partition }) => leaderOf(metadata.view, topicId, partition)?.broker,
    )) {
      if (broker === undefined) {
        this.#onLeaderless(entries);
        continue;
      }
      const address = addressOf(broker);
      for (const [transaction, group] of Map.groupBy(
        entries,
        ({ verdict }) => verdict.transaction,
      )) {
        const isBusy = (this.#requests.get(address) ?? 0) >= maxRequestsPerLeader;
        const parts = this.#fillRequest(group, isBusy ? 0 : maxEntriesPerRequest);
        if (parts.length > 0) void this.#request(address, parts, transaction);
      }
    }
  }

  /** A deleted topic never gets a leader, and waiting for one would hold up the worker's close. */
  #onLeaderless(entries: readonly Pending[]): void {
    const { topicsById } = this.#context.metadata.view;
    for (const [topicId, group] of Map.groupBy(entries, (entry) => entry.topicId)) {
      const error = topicsById.has(topicId)
        ? new HighwaterError('LEADER_NOT_AVAILABLE', "the job's partition has no leader")
        : new HighwaterError(
            'UNKNOWN_TOPIC',
            "the job's topic was deleted, or access to it was revoked",
          );
      for (const entry of group) this.#retryOrFail(entry, error);
    }
  }

  /** Leaves for a later request the entries that do not fit or that repeat an offset. */
  #fillRequest(entries: readonly Pending[], capacity: number): PartitionEntries[] {
    const parts = new Map<string, PartitionEntries>();
    let chars = 0;
    for (const [index, entry] of entries.entries()) {
      const { topicId, partition } = entry;
      const key = partitionKey(topicId, partition);
      const part = parts.get(key) ?? { topicId, partition, entries: new Map<Offset, Pending>() };
      if (index >= capacity || chars >= maxCharsPerRequest || part.entries.has(entry.offset)) {
        this.#unsent.push(entry);
        continue;
      }
      chars += (entry.verdict.reason?.length ?? 0) + (entry.verdict.stack?.length ?? 0);
      part.entries.set(entry.offset, entry);
      parts.set(key, part);
    }
    return [...parts.values()];
  }

  async #request(
    address: string,
    parts: readonly PartitionEntries[],
    transaction: TransactionRef | undefined,
  ): Promise<void> {
    const { metadata, queue, memberId } = this.#context;
    const partitions = parts.map(({ topicId, partition, entries }) => ({
      topicId,
      partition,
      acknowledgements: toRanges(entries.values()),
    }));
    this.#requests.set(address, (this.#requests.get(address) ?? 0) + 1);
    try {
      const response = await this.#streams.acknowledge(
        address,
        { queue, memberId, partitions, transaction },
        attemptTimeoutMs,
      );
      for (const [index, result] of response.partitions.entries())
        this.#onResult(parts[index]?.entries.values() ?? [], result, response.lockMs);
    } catch (caught) {
      const error = HighwaterError.from(caught);
      metadata.requestUpdate();
      for (const { entries } of parts)
        for (const entry of entries.values()) this.#retryOrFail(entry, error);
    } finally {
      this.#requests.set(address, (this.#requests.get(address) ?? 1) - 1);
      this.#flushSoon();
    }
  }

  #onResult(
    entries: Iterable<Pending>,
    { failure, refused }: AcknowledgedPartition,
    lockMs: number,
  ): void {
    const error = failure && failureToError(failure);
    for (const entry of entries) {
      const { failed, verdict, received } = entry;
      const code = refused.find(
        ({ firstOffset, lastOffset }) => firstOffset <= entry.offset && entry.offset <= lastOffset,
      )?.code;
      const isFinished = code === 'RECORD_FINISHED';
      // After a lost response, finding the record finished is what success looks like.
      const isRepeat = isFinished && failed.mayHaveBeenApplied && finishesRecord(verdict);
      if (error !== undefined) this.#retryOrFail(entry, error);
      else if (code === undefined || isRepeat) entry.resolve(lockMs);
      else {
        const refusal = isFinished
          ? finishedError(received)
          : notHeldError(received, 'its lock has ended');
        entry.reject(failed.withOutcome(refusal));
      }
    }
  }

  #retryOrFail(entry: Pending, error: HighwaterError): void {
    const { runtime, signal } = this.#context;
    entry.failed.add(error);
    entry.notBeforeMs = runtime.clock.now() + backoffCeilingMs(entry.failed.count, retryDelays);
    // A transaction must abort rather than commit an acknowledgement that may not be its own.
    const isInDoubt = entry.verdict.transaction !== undefined && entry.failed.mayHaveBeenApplied;
    if (!error.retriable || isInDoubt || signal.aborted || entry.notBeforeMs >= entry.deadlineMs)
      return entry.reject(entry.failed.withOutcome(error));
    this.#unsent.push(entry);
    this.#retryTimer.arm(entry.notBeforeMs);
  }
}

/** Whether the record is never delivered again once the broker has confirmed this verdict. */
export function finishesRecord({ type, transaction }: Verdict): boolean {
  return transaction === undefined && (type === 'accept' || type === 'reject');
}

export function finishedError({ record }: ReceivedRecord): HighwaterError {
  return jobError('RECORD_FINISHED', record, 'was already acknowledged or is dead');
}

export function notHeldError({ record }: ReceivedRecord, cause: string): HighwaterError {
  return jobError('RECORD_NOT_ACQUIRED', record, `is no longer held by this worker: ${cause}`);
}

function jobError(
  code: 'RECORD_FINISHED' | 'RECORD_NOT_ACQUIRED',
  record: ReadRecord,
  problem: string,
): HighwaterError {
  const { topic, partition } = record;
  return new HighwaterError(
    code,
    `the job at offset ${record.offset} of ${topic}/${partition} ${problem}`,
    {
      details: { topic, partition, offset: String(record.offset) },
    },
  );
}

/** Sorts the entries of one partition, and merges neighbours that say the same. */
function toRanges(entries: Iterable<Pending>): Acknowledgement[] {
  const ranges: Acknowledgement[] = [];
  for (const entry of [...entries].sort((a, b) => a.offset - b.offset)) {
    const { attempt, delivery } = entry.received;
    const { type, delayMs, reason = '', stack, isPrefetched } = entry.verdict;
    const last = ranges.at(-1);
    const extendsLast =
      last?.lastOffset === entry.offset - 1 &&
      last.type === type &&
      last.attempt === attempt &&
      last.delivery === delivery &&
      last.stack === stack &&
      last.isPrefetched === isPrefetched &&
      last.delayMs === delayMs &&
      last.reason === reason;
    if (extendsLast) ranges.pop();
    const firstOffset = extendsLast ? last.firstOffset : entry.offset;
    ranges.push({
      firstOffset,
      lastOffset: entry.offset,
      type,
      attempt,
      delivery,
      delayMs,
      reason,
      stack,
      isPrefetched,
    });
  }
  return ranges;
}
