/** The first stage of a write: checks its batch's format, sequence and records. It appends nothing. */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, type Failure } from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { copyUnpooled, shrinkToFit } from '../../../proto/model/primitives/buffer-retention.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import {
  type BatchHeader,
  readBatchHeader,
  stampTimestamp,
} from '../../../proto/records/batch-header.ts';
import { isTransactional } from '../../../proto/records/control-batch.ts';
import {
  checkDelay,
  checkProducedBatch,
  checksumMismatch,
  checkTimestamps,
  missingKeyError,
} from '../../../proto/records/produce-check.ts';
import type { PlainRecord } from '../../../proto/records/record-writer.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { Partition } from '../../replication/partition.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import type {
  Inspection,
  InspectionJob,
  UnreadableBatch,
} from '../../storage/compression/inspection.ts';
import type { ProducerBatch } from '../../storage/core/producer-state.ts';
import type { HostedPartition, HostedTopic } from '../hosted-partitions.ts';
import type { RetryOrder, SequencedBatch } from './core/retry-order.ts';
import type { ProducePolicy } from './produce-policy.ts';
import type { PartitionWrite } from './produce-request.ts';
import {
  checkSequence,
  isAlreadyWritten,
  isBusy,
  isCertainlyNew,
  type Verdict,
} from './sequence-check.ts';

/** The circumstances in which a write is validated. */
export interface Attempt {
  readonly policy: ProducePolicy;
  /** Set if `RetryOrder` follows this batch. */
  readonly sequenced: SequencedBatch | undefined;
  /** The request cannot wait any longer, so the write is rejected. */
  readonly isOverloaded: boolean;
  /** The batch must not retain its request's buffer. */
  readonly shouldCopy: boolean;
  /** The worker's result, if an earlier attempt had to wait for it. */
  readonly inspection: Inspection | undefined;
}

/** What a write has to wait for before it is validated again. */
export type Obstacle =
  | { readonly kind: 'inspection'; readonly job: InspectionJob }
  | { readonly kind: 'busy-log'; readonly replica: Partition; readonly header: BatchHeader };

export type Validation =
  | {
      readonly kind: 'valid';
      readonly batch: Buffer;
      readonly header: BatchHeader;
      readonly verdict: Verdict;
    }
  | { readonly kind: 'rejected'; readonly failure: Failure }
  | Obstacle;

type Problem = Omit<UnreadableBatch, 'kind'>;

/** For this long after an election, batches may still be in flight to the previous leader. */
const handoverMs = 60_000;
const overloaded: Problem = {
  code: 'OVERLOADED',
  reason: 'too many writes on this connection are waiting for validation or acknowledgement',
};

export class BatchValidator {
  readonly #clock: Clock;
  readonly #inspector: BatchInspector;
  readonly #retryOrder: RetryOrder;

  constructor(clock: Clock, inspector: BatchInspector, retryOrder: RetryOrder) {
    this.#clock = clock;
    this.#inspector = inspector;
    this.#retryOrder = retryOrder;
  }

  validate(write: PartitionWrite, hosted: HostedPartition, attempt: Attempt): Validation {
    const { topic, replica } = hosted;
    const batch = toBatch(write.data, attempt.shouldCopy && !attempt.isOverloaded, this.#clock);
    // The rest of an overloaded request is rejected in one tick, so it must not be checksummed.
    const unchecked = attempt.isOverloaded ? readBatchHeader(batch, 0) : undefined;
    const checked =
      unchecked?.kind === 'batch'
        ? unchecked
        : checkProducedBatch(batch, topic.settings.maxMessageBytes);
    const sent = checked.kind === 'batch' ? checked : readBatchHeader(batch, 0);
    if (sent.kind !== 'batch') return reject(checked as Problem);

    let header: BatchHeader & ProducerBatch = sent;
    let verdict = checkSequence(replica, header);
    if (this.#mayResume(write, replica, verdict, attempt)) {
      header = { ...header, mayResume: true };
      verdict = checkSequence(replica, header);
    }
    if (attempt.isOverloaded) return reject(overloaded, verdict);
    const isNew = isCertainlyNew(replica, verdict);
    // The topic's size limit holds only for a new batch. A retry need only be well formed.
    if (
      checked.kind === 'error' &&
      (isNew || checkProducedBatch(batch, limits.maxBatchBytes).kind !== 'batch')
    )
      return reject(checked);
    if (attempt.policy.waitsForBusyLog && isBusy(replica, header, verdict))
      return { kind: 'busy-log', replica, header };

    const job = { bytes: batch, header };
    const inspection = attempt.inspection ?? this.#inspector.tryInline(job);
    if (inspection === undefined) return { kind: 'inspection', job };
    const accepted = acceptRecords(job, inspection, topic, isNew, this.#clock.wall());
    if (accepted.kind === 'error') return reject(accepted, verdict);
    return { kind: 'valid', batch, header: accepted, verdict };
  }

  /** Whether the log does not know the write's producer, and should accept its sequence anyway. */
  #mayResume(
    write: PartitionWrite,
    replica: Partition,
    verdict: Verdict,
    { sequenced, policy }: Attempt,
  ): boolean {
    if (sequenced === undefined) return false;
    const { header } = sequenced;
    // Since KIP-890, every transaction starts at sequence 0.
    if (isTransactional(header) && !write.verifyOnly) return false;
    const isKnown =
      verdict?.kind === 'rejected' ? verdict.code !== 'UNKNOWN_PRODUCER' : verdict !== undefined;
    if (header.baseSequence > 0 && isKnown) return false;
    const nowMs = this.#clock.now();
    const isNewLeader =
      replica.leaderEpoch !== 1 && nowMs - replica.status.roleSinceMs < handoverMs;
    const mayOvertake = policy.resumes === 'overlapping' || isNewLeader;
    return this.#retryOrder.mayResume(sequenced, { topicId: replica.topicId, mayOvertake, nowMs });
  }
}

/**
 * Applies the topic's rules to the records of a new batch, and returns the header to append. Retention and
 * timestamp lookups rely on its max timestamp, which some Kafka clients get wrong, so that is corrected.
 */
function acceptRecords(
  { bytes, header }: InspectionJob,
  inspection: Inspection,
  { name, settings }: HostedTopic,
  isNew: boolean,
  nowMs: number,
): BatchHeader | UnreadableBatch {
  if (inspection.kind === 'error') return inspection;
  const error =
    (settings.usesLogAppendTime ? undefined : checkTimestamps(inspection, settings, nowMs)) ??
    checkDelay(inspection, settings, nowMs) ??
    (settings.compacts && inspection.hasKeylessRecord ? missingKeyError(name) : undefined);
  if (error !== undefined && isNew) return error;
  if (settings.usesLogAppendTime) return stampTimestamp(bytes, header, Math.floor(nowMs), true);
  const { maxTimestamp } = inspection;
  return maxTimestamp === header.maxTimestamp
    ? header
    : stampTimestamp(bytes, header, maxTimestamp, false);
}

/** A duplicate is rejected like any other batch, but never as `not-written` (rule idempotent-producers). */
function reject(problem: Problem, verdict?: Verdict): Validation {
  // Kafka's clients retry a corrupt batch, which helps only if it was damaged on the way.
  const isMalformed = problem.code === 'CORRUPT_BATCH' && problem !== checksumMismatch;
  const code = isMalformed ? 'INVALID_RECORD' : problem.code;
  const outcome = isAlreadyWritten(verdict) ? 'maybe-written' : 'not-written';
  return { kind: 'rejected', failure: createFailure(code, { message: problem.reason, outcome }) };
}

function toBatch(data: PartitionWrite['data'], shouldCopy: boolean, clock: Clock): Buffer {
  if (Buffer.isBuffer(data)) return shouldCopy ? copyUnpooled(data) : data;
  if ('invalid' in data) throw new HighwaterError('INVALID_REQUEST', data.invalid);
  return encodeRecords(data.records, clock.wall());
}

function encodeRecords(records: readonly PlainRecord[], nowMs: number): Buffer {
  const builder = new BatchBuilder({ maxBytes: limits.maxBatchBytes });
  for (const { timestamp = nowMs, key, value, headers } of records) {
    if (timestamp < 0)
      throw new HighwaterError(
        'INVALID_TIMESTAMP',
        `invalid record timestamp ${timestamp}; expected 0 or more`,
      );
    const pairs = headers.map((header) => [header.key, header.value] as const);
    if (!builder.append(timestamp, key, value, pairs))
      throw new HighwaterError(
        'RECORD_TOO_LARGE',
        `the records exceed the maximum batch size of ${limits.maxBatchBytes} bytes`,
      );
  }
  // The tail cache does not account for the builder's spare capacity.
  return shrinkToFit(builder.seal());
}
