/** Takes one write of a produce request through validation and the `AppendGate` to its replica. */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { copyUnpooled, shrinkToFit } from '../../../proto/model/primitives/buffer-retention.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { type BatchHeader, readBatchHeader } from '../../../proto/records/batch-header.ts';
import { isTransactional } from '../../../proto/records/control-batch.ts';
import type { PlainRecord } from '../../../proto/records/record-writer.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { ProduceResult } from '../../replication/core/effects.ts';
import type { Partition } from '../../replication/partition.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import type {
  Inspection,
  InspectionJob,
  UnreadableBatch,
} from '../../storage/compression/inspection.ts';
import type { Admission } from '../admission.ts';
import {
  checkLeaderEpoch,
  type HostedPartition,
  type HostedPartitions,
  internalTopicFailure,
} from '../hosted-partitions.ts';
import { authorizeLock } from '../lock/guard-verifier.ts';
import type { RequestContext } from '../request.ts';
import {
  type AckCheck,
  type AppendCandidate,
  type AppendCheck,
  AppendGate,
  isAlreadyWritten,
} from './append-gate.ts';
import { acceptRecords, validateHeader } from './batch-acceptance.ts';
import type { RetryOrder } from './core/retry-order.ts';
import type { PendingResponse } from './pending-response.ts';
import type { PartitionWrite, ProduceRequest } from './produce-request.ts';

export interface AppenderOptions {
  readonly admission: Admission;
  readonly inspector: BatchInspector;
  readonly partitions: HostedPartitions;
  readonly clock: Clock;
}

/** A request whose writes are being appended. Only its `response` outlives that. */
export interface AppendPlan {
  readonly writer: Pick<RequestContext, 'principal' | 'connection'>;
  readonly request: ProduceRequest;
  readonly response: PendingResponse;
  readonly deadlineMs: number;
  isOverloaded: boolean;
  readonly shouldCopy: boolean;
  readonly payload: Buffer;
  /** The index of the first write that has been neither appended nor rejected. */
  nextIndex: number;
  /** The bytes of the payload that logs have kept so far. */
  appendedBytes: number;
  /** The worker's result for the write at `nextIndex`. */
  inspection: Inspection | undefined;
}

interface PlannedAppend extends AppendCandidate {
  /** The write's position in its request. */
  readonly index: number;
  readonly response: PendingResponse;
}

/** What a write has to wait for: the worker's inspection, a busy log, or its request's next turn. */
export type Obstacle =
  | { readonly kind: 'inspection'; readonly job: InspectionJob }
  | { readonly kind: 'busy-log'; readonly replica: Partition; readonly header: BatchHeader }
  | { readonly kind: 'turn' };

/** The outcome of one write. After `appended`, the gate or the replica reports its result. */
type AppendResult =
  | { readonly kind: 'appended' }
  | { readonly kind: 'rejected'; readonly failure: Failure }
  | { readonly kind: 'waiting'; readonly obstacle: Obstacle };

/** The usual result, shared so that it costs no allocation. */
const appended: AppendResult = { kind: 'appended' };

/** For this long after an election, batches may still be in flight to the previous leader. */
const handoverMs = 60_000;
const overloaded = {
  code: 'OVERLOADED',
  reason: 'too many writes on this connection are waiting for validation or acknowledgement',
} as const;

export class BatchAppender {
  ackCheck: AckCheck | undefined;
  readonly #options: AppenderOptions;
  readonly #retryOrder: RetryOrder;
  readonly #gate: AppendGate<PlannedAppend>;

  constructor(options: AppenderOptions, retryOrder: RetryOrder) {
    this.#options = options;
    this.#retryOrder = retryOrder;
    this.#gate = new AppendGate(options.clock, (append, failure) => this.#finish(append, failure));
  }

  addCheck(check: AppendCheck): void {
    this.#gate.addCheck(check);
  }

  /** Validates the plan's next write and submits it, unless it must wait for something first. */
  append(plan: AppendPlan, hosted: HostedPartition, write: PartitionWrite): AppendResult {
    const { admission, partitions, inspector, clock } = this.#options;
    const { topic, replica } = hosted;
    const { data, expectedOffset } = write;
    if (write.guard !== undefined) authorizeLock(admission, plan.writer, 'write', write.guard.name);
    const failure =
      internalTopicFailure(topic.name) ?? checkLeaderEpoch(partitions, write, replica);
    if (failure !== undefined) return rejected(failure);
    const batch = toBatch(data, plan.shouldCopy && !plan.isOverloaded, clock);
    const mayResume = this.#mayResume(plan, replica, write);
    // The rest of an overloaded request is rejected in one tick, so it must not be checksummed.
    const unchecked = plan.isOverloaded ? readBatchHeader(batch, 0) : undefined;
    if (unchecked?.kind === 'batch') return rejectBatch(replica, unchecked, overloaded);
    const sent = validateHeader(batch, hosted);
    if (sent.kind === 'error')
      return rejected(createFailure(sent.code, { message: sent.reason, outcome: 'not-written' }));
    if (plan.request.kafkaProducer !== undefined && isBusy(replica, sent))
      return { kind: 'waiting', obstacle: { kind: 'busy-log', replica, header: sent } };
    const job = { bytes: batch, header: mayResume ? { ...sent, mayResume } : sent };
    const inspection = plan.inspection ?? inspector.tryInline(job);
    if (inspection === undefined) return { kind: 'waiting', obstacle: { kind: 'inspection', job } };
    const header = acceptRecords(job, inspection, hosted, clock.wall());
    if (header.kind === 'error') return rejectBatch(replica, sent, header);

    const endBefore = replica.logEndOffset;
    const { deadlineMs, payload, request, response, nextIndex: index } = plan;
    const usesTopicAcks = request.kafkaProducer !== undefined && request.acks === 'leader';
    const acks = (usesTopicAcks && topic.kafkaAcksOne) || request.acks;
    this.#gate.submit({
      principal: plan.writer.principal,
      hosted,
      write,
      batch,
      header,
      payload,
      acks,
      deadlineMs,
      expectedOffset,
      index,
      response,
    });
    if (replica.logEndOffset > endBefore && Buffer.isBuffer(data))
      plan.appendedBytes += batch.length;
    return appended;
  }

  /** Whether the log does not know the write's producer, and should accept its sequence anyway. */
  #mayResume(plan: AppendPlan, replica: Partition, write: PartitionWrite): boolean {
    const batch = plan.response.sequenced?.[plan.nextIndex];
    if (batch === undefined) return false;
    const { header } = batch;
    // With TV2, every transaction starts at sequence 0.
    if (isTransactional(header) && !write.verifyOnly) return false;
    if (header.baseSequence > 0 && knowsProducer(replica, header)) return false;
    const nowMs = this.#options.clock.now();
    const isNewLeader = replica.leaderEpoch !== 1 && nowMs - replica.roleSinceMs < handoverMs;
    const mayOvertake = plan.request.kafkaProducer === 'overlapping' || isNewLeader;
    return this.#retryOrder.mayResume(batch, { topicId: replica.topicId, mayOvertake, nowMs });
  }

  /** Passes a batch that has left the gate to its replica, or reports why it was rejected. */
  #finish(append: PlannedAppend, rejection: Failure | undefined): void {
    const { hosted, write, batch, header, index, response } = append;
    const { replica, topic } = hosted;
    // The epoch may have changed while the batch waited.
    const failure = rejection ?? checkLeaderEpoch(this.#options.partitions, write, replica);
    if (failure !== undefined)
      return response.complete(index, {
        topicId: topic.topicId,
        partition: write.partition,
        failure,
      });
    const endBefore = replica.logEndOffset;
    if (isTransactional(header)) this.#produceAndCheck(append);
    else replica.produce(batch, header, append, this.#ackCallback(append));
    // The result cannot tell whether the log grew: a duplicate can time out just like a new batch.
    if (replica.logEndOffset > endBefore)
      this.#options.admission.traffic.recordProduce(
        topic.topicId,
        batch.length,
        header.recordCount,
      );
  }

  #produceAndCheck(append: PlannedAppend): void {
    const acknowledge = this.#ackCallback(append);
    append.hosted.replica.produce(append.batch, append.header, append, (result) => {
      if (result.kind === 'failed') return acknowledge(result);
      // A duplicate can get here before the check has started.
      queueMicrotask(() => void checked.then((failure) => acknowledge(result, failure)));
    });
    const checked = Promise.resolve(this.ackCheck?.(append)).then(() => undefined, errorToFailure);
  }

  /** A method of its own, because a closure would retain every variable that its siblings use. */
  #ackCallback({
    hosted: {
      topic: { topicId, usesLogAppendTime },
      replica,
    },
    write: { partition, expectedOffset },
    header: { maxTimestamp },
    index,
    response,
  }: PlannedAppend): (result: ProduceResult, refusal?: Failure) => void {
    return (result, refusal) => {
      if (refusal !== undefined) {
        const failure = { ...refusal, maybeWritten: true };
        return response.complete(index, { topicId, partition, failure });
      }
      if (result.kind !== 'failed') {
        const { receipt } = result;
        const { logStartOffset } = replica;
        const logAppendTime = usesLogAppendTime && !receipt.isDuplicate ? maxTimestamp : undefined;
        return response.complete(index, {
          topicId,
          partition,
          receipt,
          logStartOffset,
          logAppendTime,
        });
      }
      const { code, outcome } = result;
      const details = this.#options.partitions.leaderHint({ topicId, topic: '', partition });
      const { logEndOffset } = replica;
      // The loser of a conditional append needs the log end offset to catch up and retry.
      const mismatch = code === 'OFFSET_MISMATCH' && {
        message: `the log was expected to end at offset ${expectedOffset}, but ends at ${logEndOffset}`,
        details: { ...details, logEndOffset },
      };
      const failure = createFailure(code, { outcome, details, ...mismatch });
      response.complete(index, { topicId, partition, failure });
    };
  }
}

/** Whether a leader is still loading its producer state, or has too much data waiting for the disk. */
export function isBusy({ isLeader, log }: Partition, header: BatchHeader): boolean {
  if (!isLeader) return false;
  const verdict = log.checkSequence(header);
  return (
    verdict === undefined || (verdict.kind === 'fresh' && !log.hasCapacityFor(header.byteLength))
  );
}

function knowsProducer({ log }: Partition, header: BatchHeader): boolean {
  const verdict = log.checkSequence(header);
  return verdict?.kind === 'rejected' ? verdict.code !== 'UNKNOWN_PRODUCER' : verdict !== undefined;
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

/** A duplicate is rejected like any other batch, but never as `not-written` (rule idempotent-producers). */
function rejectBatch(
  replica: Partition,
  header: BatchHeader,
  { code, reason }: Omit<UnreadableBatch, 'kind'>,
): AppendResult {
  const isDuplicate = isAlreadyWritten(replica.log.checkSequence(header));
  const outcome = isDuplicate ? 'maybe-written' : 'not-written';
  return rejected(createFailure(code, { message: reason, outcome }));
}

function rejected(failure: Failure): AppendResult {
  return { kind: 'rejected', failure };
}
