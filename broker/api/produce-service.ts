/**
 * Writes. A message carries batches of many partitions; each is checked, appended and acknowledged on
 * its own, and the answer leaves when the last of them is decided. Requests of one stream are appended
 * in the order in which they came.
 *
 * Invariant: what waits for an acknowledgement keeps nothing of its request, whose records take many times their
 * bytes. Callbacks of one function share all that any of them names, so those that wait are made apart.
 */
import type { Failure } from '../../proto/generated/highwater/v1/common.ts';
import {
  type AwaitStoredRequest,
  type AwaitStoredResponse,
  type PartitionOutcome,
  type PartitionWrite,
  type ProduceRequest,
  produceService,
} from '../../proto/generated/highwater/v1/produce.ts';
import { internalPrefix } from '../../proto/metadata/topic-name.ts';
import type { Acks } from '../../proto/model/acks.ts';
import { copyUnpooled } from '../../proto/model/buffer-retention.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits.ts';
import type { BatchError } from '../../proto/records/batch-error.ts';
import type { BatchHeader } from '../../proto/records/batch-header.ts';
import { checkProducedBatch } from '../../proto/records/produce-check.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcCallContext, RpcRegistry } from '../../proto/runtime/rpc.ts';
import type { TrafficStats } from '../observability/metrics/traffic.ts';
import type { ProduceResult } from '../replication/core/effects.ts';
import type { ProducerVerdict } from '../replication/core/inputs.ts';
import type { Partition } from '../replication/partition.ts';
import type { Authorizer, Principal } from '../security/authorizer.ts';
import { awaitStored } from './await-stored.ts';
import { errorOf, failureFrom, failureOf } from './failure.ts';
import { type HostedPartition, type HostedPartitions, namingLeader } from './hosted.ts';
import { KeptMessages, type MessageBatches } from './kept-messages.ts';
import { encodePlainRecords } from './plain-records.ts';
import { type Answer, receiptOf, refusalOf } from './produce-outcome.ts';
import { serveStream } from './produce-stream.ts';
import type { ProducerIds } from './producer-ids.ts';
import { type CallWrites, type WaitingBounds, WaitingWrites } from './waiting-writes.ts';

const timeoutMsDefault = 30_000;
const timeoutMsMax = 120_000;

export interface ProduceServiceOptions {
  readonly partitions: HostedPartitions;
  readonly authorizer: Authorizer;
  readonly clock: Clock;
  readonly producerIds: Pick<ProducerIds, 'init'>;
  readonly traffic: TrafficStats;
  /** Absent: those of `limits`. */
  readonly bounds?: WaitingBounds | undefined;
}

/** What the requests of one call have in common. */
interface Caller {
  readonly options: ProduceServiceOptions;
  readonly kept: KeptMessages;
  readonly principal: Principal;
  readonly writes: CallWrites;
}

type Hosted = Extract<HostedPartition, { kind: 'hosted' }>;
type Decide = (topicId: PartitionOutcome['topicId'], outcome: PartitionOutcome['outcome']) => void;

/** Registers every method of the produce service. */
export function registerProduce(registry: RpcRegistry, options: ProduceServiceOptions): void {
  const kept = new KeptMessages();
  const waiting = new WaitingWrites(options.bounds);
  const callerOf = (context: RpcCallContext): Caller => {
    const principal = options.authorizer.authenticate(context);
    return { options, kept, principal, writes: waiting.ofCall(context.remote) };
  };
  registry.unary(produceService.produce, (request, context) => {
    const caller = callerOf(context);
    return new Promise((resolve) => produce(caller, request, resolve));
  });
  registry.stream(produceService.produceStream, (stream, context) => {
    const caller = callerOf(context);
    return serveStream(stream, caller.writes, (request, done) => produce(caller, request, done));
  });
  registry.unary(produceService.awaitStored, (request, context) =>
    stored(callerOf(context), request, context.signal),
  );
  registry.unary(produceService.initProducer, (request, context) => {
    options.authorizer.authorize(options.authorizer.authenticate(context), 'produce', {
      kind: 'cluster',
    });
    return options.producerIds.init(request);
  });
}

async function stored(
  { options, principal, writes }: Caller,
  request: AwaitStoredRequest,
  signal: AbortSignal,
): Promise<AwaitStoredResponse> {
  const found = options.partitions.find(request);
  if (found.kind === 'failed') throw errorOf(found.failure);
  options.authorizer.authorize(principal, 'produce', { kind: 'topic', name: found.topic.name });
  try {
    return await awaitStored(found.replica, request, options.clock, { signal, writes });
  } catch (caught) {
    throw namingLeader(caught, options.partitions, request);
  }
}

/** Appends every partition's batch and calls back once all are decided. */
function produce(caller: Caller, request: ProduceRequest, done: Answer): void {
  const { options, kept, principal, writes } = caller;
  const { requestId, partitions } = request;
  if (partitions.length === 0) return done({ requestId, partitions: [] });
  const nowMs = options.clock.now();
  const timeoutMs = Math.min(
    request.timeoutMs === 0 ? timeoutMsDefault : request.timeoutMs,
    timeoutMsMax,
  );
  const acks = request.acks === 'unspecified' ? 'all' : request.acks;
  const batches = kept.open(request.batches[0]);
  const deciderOf = gather(caller, { requestId, count: partitions.length, nowMs }, done);
  // Level `none` waits for nothing, and its producer would never send it again.
  const isRefused = acks !== 'none' && writes.mustRefuse();
  const namedBytes = partitions.reduce((sum, write) => sum + write.batchBytes, 0);
  const asked = { batches, namedBytes, acks, deadlineMs: nowMs + timeoutMs, isRefused };
  let at = 0;
  partitions.forEach((write, index) => {
    const span = { at, end: at + write.batchBytes };
    at = span.end;
    const decide = deciderOf(index, write.partition);
    try {
      append({ options, principal, asked, write, span }, decide);
    } catch (caught) {
      decide(write.topicId, { kind: 'failure', value: failureFrom(caught) });
    }
  });
  kept.close(batches);
}

/** Collects the outcomes of a request, each at its place, and answers with the last. */
function gather(
  { options, writes }: Caller,
  { requestId, count, nowMs }: Readonly<Record<'requestId' | 'count' | 'nowMs', number>>,
  done: Answer,
): (index: number, partition: PartitionOutcome['partition']) => Decide {
  const outcomes: PartitionOutcome[] = [];
  let undecided = count;
  writes.begun(count);
  return (index, partition) => (topicId, outcome) => {
    outcomes[index] = { topicId, partition, outcome };
    undecided--;
    if (undecided > 0) return;
    writes.decided(count);
    options.traffic.produceMs.observe(options.clock.now() - nowMs);
    done({ requestId, partitions: outcomes });
  };
}

/** What the writes of one request have in common. */
interface Asked {
  readonly batches: MessageBatches;
  /** What their `batch_bytes` add up to. */
  readonly namedBytes: number;
  readonly acks: Acks;
  readonly deadlineMs: number;
  /** Too many writes wait (row F34). */
  readonly isRefused: boolean;
}

interface OneWrite {
  readonly options: ProduceServiceOptions;
  readonly principal: Principal;
  readonly asked: Asked;
  readonly write: PartitionWrite;
  /** Its share of the batches. */
  readonly span: { readonly at: number; readonly end: number };
}

function append(one: OneWrite, decide: Decide): void {
  const { options, write } = one;
  const { batches, acks, deadlineMs, isRefused } = one.asked;
  const found = options.partitions.find(write);
  if (found.kind === 'failed')
    return decide(write.topicId, { kind: 'failure', value: found.failure });
  const { topic, replica } = found;
  options.authorizer.authorize(one.principal, 'produce', { kind: 'topic', name: topic.name });
  if (topic.name.startsWith(internalPrefix))
    throw new HighwaterError('INVALID_TOPIC', `${topic.name} is the system's own`);
  const stale = epochFailure(one, replica.leaderEpoch);
  if (stale !== undefined) return decide(topic.topicId, { kind: 'failure', value: stale });
  const batch = batchOf(one);
  const header = check(batch, found, options.clock.wall());
  if (header.kind === 'error') {
    return decide(topic.topicId, {
      kind: 'failure',
      value: failureOf(header.code, { message: header.reason, outcome: 'not-written' }),
    });
  }
  if (isRefused) return decide(topic.topicId, { kind: 'failure', value: tooMany(found, header) });
  const endBefore = replica.logEndOffset;
  replica.produce(
    batch,
    header,
    { acks, deadlineMs, expectedOffset: write.expectedOffset },
    onResult(options.partitions, found, write, decide),
  );
  // No answer tells whether the log has taken it now: a duplicate may time out as the first one did.
  if (replica.logEndOffset <= endBefore) return;
  options.traffic.recordProduce(batch.length, header.recordCount);
  if (write.records.length === 0) batches.appendedBytes += batch.length;
}

/** A duplicate would wait too, so it is refused too; but it never hears `not-written` (rule 6.9). */
function tooMany({ replica }: Hosted, header: BatchHeader): Failure {
  const outcome = isInLog(replica.log.checkSequence(header)) ? 'maybe-written' : 'not-written';
  return failureOf('OVERLOADED', { message: 'too many writes wait', outcome });
}

function onResult(
  partitions: HostedPartitions,
  { topic: { topicId, name }, replica }: Hosted,
  { partition, expectedOffset }: PartitionWrite,
  decide: Decide,
): (result: ProduceResult) => void {
  return (result) => {
    if (result.kind !== 'failed') return decide(topicId, receiptOf(result));
    const leader = partitions.leaderFacts({ topicId, topic: name, partition });
    const logEndOffset = replica.logEndOffset;
    decide(topicId, refusalOf(result, { leader, logEndOffset, expectedOffset }));
  };
}

/** What the log has already is no new batch, whatever the topic takes and the clock says by now (rule 6.9). */
function check(batch: Buffer, { topic, replica }: Hosted, nowMs: number): BatchHeader | BatchError {
  const span = { at: 0, end: batch.length };
  const header = checkProducedBatch(batch, span, { maxBatchBytes: topic.batchBytesMax, nowMs });
  if (header.kind === 'batch') return header;
  const atAnyTime = { maxBatchBytes: limits.maxBatchBytes, nowMs: Number.POSITIVE_INFINITY };
  const copy = checkProducedBatch(batch, span, atAnyTime);
  return copy.kind === 'batch' && !isNew(replica, copy) ? copy : header;
}

/** Only a leader can tell, once it knows its producers: until then the replica itself says so. */
function isNew({ isLeader, log }: Partition, batch: BatchHeader): boolean {
  const verdict = isLeader ? log.checkSequence(batch) : undefined;
  return verdict !== undefined && !isInLog(verdict);
}

/** Also where its place there is forgotten. */
function isInLog(verdict: ProducerVerdict | undefined): boolean {
  if (verdict?.kind === 'rejected') return verdict.code === 'DUPLICATE_SEQUENCE';
  return verdict?.kind === 'duplicate';
}

function epochFailure(one: OneWrite, current: number | undefined): Failure | undefined {
  const known = one.write.leaderEpoch;
  if (known === undefined || current === undefined || known === current) return undefined;
  const facts = { ...one.options.partitions.leaderFacts(one.write), leaderEpoch: current };
  return failureOf(known < current ? 'FENCED_LEADER_EPOCH' : 'UNKNOWN_LEADER_EPOCH', { facts });
}

/** The batch of this partition: a view or a copy of its part of the message, or made of its plain records. */
function batchOf(one: OneWrite): Buffer {
  const { write, span, options } = one;
  const { batches } = one.asked;
  const unclear = whyUnclear(one);
  if (unclear !== undefined)
    throw new HighwaterError('INVALID_REQUEST', `partition ${write.partition} ${unclear}`);
  if (write.records.length > 0) return encodePlainRecords(write.records, options.clock.wall());
  const view = batches.bytes.subarray(span.at, span.end);
  return batches.isCopied ? copyUnpooled(view) : view;
}

/** With both, or with bytes that are nobody's, a receipt would stand for two things of which one was dropped. */
function whyUnclear({ asked, write, span }: OneWrite): string | undefined {
  const { bytes } = asked.batches;
  const hasRecords = write.records.length > 0;
  if (hasRecords && write.batchBytes > 0)
    return 'has records and batch_bytes: expected one of them';
  if (!hasRecords && write.batchBytes === 0)
    return 'has neither records nor batch_bytes: expected one of them';
  if (asked.namedBytes < bytes.length)
    return `is in a request whose batches has ${bytes.length} bytes: expected ${asked.namedBytes}, the sum of batch_bytes`;
  if (hasRecords || span.end <= bytes.length) return undefined;
  return `has a batch that ends at byte ${span.end} of batches, which has ${bytes.length}`;
}
