/**
 * Writes. A message carries batches of many partitions; each is checked, appended and acknowledged on
 * its own, and the answer leaves when the last of them is decided. Requests of one stream are appended
 * in the order in which they came.
 *
 * Bytes that wait for an acknowledgement are bounded per stream, and so are answers that the producer
 * does not read: beyond either bound the stream is not read, so the producer's own bound takes hold.
 *
 * Invariant: a stream ends in order only when all that it has taken is decided, and takes nothing after that.
 * So a producer knows that what has no answer by then was not written.
 */
import type { Failure } from '../../proto/generated/highwater/v1/common.ts';
import {
  type AwaitStoredRequest,
  type AwaitStoredResponse,
  type PartitionOutcome,
  type PartitionWrite,
  type ProduceRequest,
  type ProduceResponse,
  produceService,
} from '../../proto/generated/highwater/v1/produce.ts';
import { internalPrefix } from '../../proto/metadata/topic-name.ts';
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits.ts';
import { ownCopy } from '../../proto/model/own-copy.ts';
import type { Clock } from '../../proto/ports/clock.ts';
import type {
  RpcCallContext,
  RpcRegistry,
  RpcStream,
  RpcStreamHandlers,
} from '../../proto/ports/rpc.ts';
import type { BatchFault } from '../../proto/wire/batch-fault.ts';
import type { BatchHeader } from '../../proto/wire/batch-header.ts';
import { checkProducedBatch } from '../../proto/wire/produce-check.ts';
import type { Authorizer, Principal } from '../access/authorizer.ts';
import type { Traffic } from '../metrics/traffic.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import { awaitStored } from './await-stored.ts';
import { errorOf, failureFrom, failureOf } from './failure.ts';
import type { HostedPartition, HostedPartitions } from './hosted.ts';
import { KeptMessages, type MessageBatches } from './kept-messages.ts';
import { bytesHeld, encodePlainRecords } from './plain-records.ts';
import { receiptOf, refusalOf } from './produce-outcome.ts';
import type { ProducerIds } from './producer-ids.ts';

/** Unacknowledged bytes of one stream before it is no longer read. */
const pendingBytesMax = 16 * 1024 * 1024;
const timeoutMsDefault = 30_000;
const timeoutMsMax = 120_000;

export interface ProduceServiceOptions {
  readonly partitions: HostedPartitions;
  readonly authorizer: Authorizer;
  readonly clock: Clock;
  readonly producerIds: Pick<ProducerIds, 'init'>;
  readonly traffic: Traffic;
}

interface Producing extends ProduceServiceOptions {
  readonly kept: KeptMessages;
}

/** Registers every method of the produce service. */
export function registerProduce(registry: RpcRegistry, given: ProduceServiceOptions): void {
  const options = { ...given, kept: new KeptMessages() };
  registry.unary(produceService.produce, (request, context) => {
    const principal = options.authorizer.principalOf(context);
    return new Promise((resolve) => produce(options, principal, request, resolve));
  });
  registry.stream(produceService.produceStream, (stream, context) =>
    serveStream(options, stream, context),
  );
  registry.unary(produceService.awaitStored, (request, context) =>
    stored(options, request, context),
  );
  registry.unary(produceService.initProducer, (request, context) => {
    options.authorizer.authorize(options.authorizer.principalOf(context), 'produce', {
      kind: 'cluster',
    });
    return options.producerIds.init(request);
  });
}

async function stored(
  options: ProduceServiceOptions,
  request: AwaitStoredRequest,
  context: RpcCallContext,
): Promise<AwaitStoredResponse> {
  const principal = options.authorizer.principalOf(context);
  const found = options.partitions.find(request);
  if (found.kind === 'failed') throw errorOf(found.failure);
  options.authorizer.authorize(principal, 'produce', { kind: 'topic', name: found.topic.name });
  return awaitStored(found.replica, request, options.clock, context.signal);
}

function serveStream(
  options: Producing,
  stream: RpcStream<ProduceResponse>,
  context: RpcCallContext,
): RpcStreamHandlers<ProduceRequest> {
  const principal = options.authorizer.principalOf(context);
  let pendingBytes = 0;
  let unanswered = 0;
  let hasRoom = true;
  let isPaused = false;
  let isEnding = false;
  const isOver = (): boolean => isEnding && unanswered === 0;
  const regulate = (): void => {
    if (isOver()) return stream.end();
    const mustPause = !hasRoom || pendingBytes > (isPaused ? pendingBytesMax / 2 : pendingBytesMax);
    if (mustPause === isPaused) return;
    isPaused = mustPause;
    if (mustPause) stream.pause();
    else stream.resume();
  };
  const endOnceAnswered = (): void => {
    isEnding = true;
    regulate();
  };
  return {
    onMessage(request) {
      if (isOver()) return;
      const bytes = bytesHeld(request);
      pendingBytes += bytes;
      unanswered++;
      regulate();
      produce(options, principal, request, (response) => {
        pendingBytes -= bytes;
        unanswered--;
        if (request.acks !== 'none' || hasFailure(response)) hasRoom = stream.send(response);
        regulate();
      });
    },
    onDrain() {
      hasRoom = true;
      regulate();
    },
    // Who sends no more still waits for the answers.
    onEnd: endOnceAnswered,
    onStopping: endOnceAnswered,
    onClose: () => stream.end(),
  };
}

function hasFailure(response: ProduceResponse): boolean {
  return response.partitions.some((partition) => partition.outcome?.kind === 'failure');
}

/** Appends every partition's batch and calls back once all are decided. */
function produce(
  options: Producing,
  principal: Principal,
  request: ProduceRequest,
  done: (response: ProduceResponse) => void,
): void {
  const outcomes: PartitionOutcome[] = [];
  const { requestId, partitions } = request;
  let undecided = partitions.length;
  const nowMs = options.clock.now();
  const timeoutMs = Math.min(
    request.timeoutMs === 0 ? timeoutMsDefault : request.timeoutMs,
    timeoutMsMax,
  );
  const acks = request.acks === 'unspecified' ? 'all' : request.acks;
  const batches = options.kept.open(request.batches[0]);
  if (undecided === 0) done({ requestId, partitions: [] });
  let at = 0;
  partitions.forEach((write, index) => {
    const span = { at, end: at + write.batchBytes };
    at = span.end;
    const decide = (
      topicId: PartitionOutcome['topicId'],
      outcome: PartitionOutcome['outcome'],
    ): void => {
      outcomes[index] = { topicId, partition: write.partition, outcome };
      undecided--;
      if (undecided > 0) return;
      options.traffic.produceMs.add(options.clock.now() - nowMs);
      done({ requestId, partitions: outcomes });
    };
    try {
      append(
        { options, principal, write, batches, span, acks, deadlineMs: nowMs + timeoutMs },
        decide,
      );
    } catch (caught) {
      decide(write.topicId, { kind: 'failure', value: failureFrom(caught) });
    }
  });
  options.kept.close(batches);
}

interface OneWrite {
  readonly options: ProduceServiceOptions;
  readonly principal: Principal;
  readonly write: PartitionWrite;
  readonly batches: MessageBatches;
  readonly span: { readonly at: number; readonly end: number };
  readonly acks: Acks;
  readonly deadlineMs: number;
}

function append(
  one: OneWrite,
  decide: (topicId: PartitionOutcome['topicId'], outcome: PartitionOutcome['outcome']) => void,
): void {
  const { options, write, acks, deadlineMs } = one;
  const found = options.partitions.find(write);
  if (found.kind === 'failed')
    return decide(write.topicId, { kind: 'failure', value: found.failure });
  const { topic, replica } = found;
  options.authorizer.authorize(one.principal, 'produce', { kind: 'topic', name: topic.name });
  if (topic.name.startsWith(internalPrefix))
    throw new HighwaterError('INVALID_TOPIC', `${topic.name} is the system's own`);
  const stale = epochFailure(one, replica.state.metadata?.leaderEpoch);
  if (stale !== undefined) return decide(topic.topicId, { kind: 'failure', value: stale });
  const batch = batchOf(one);
  const header = check(batch, found, options.clock.wall());
  if (header.kind === 'fault') {
    return decide(topic.topicId, {
      kind: 'failure',
      value: failureOf(header.code, { message: header.reason, outcome: 'not-written' }),
    });
  }
  const endBefore = replica.state.log.end;
  replica.produce(
    batch,
    header,
    { acks, deadlineMs, expectedOffset: write.expectedOffset },
    (result) => {
      if (result.kind !== 'failed') return decide(topic.topicId, receiptOf(result));
      const leader = options.partitions.leaderFacts(write);
      const { expectedOffset } = write;
      const logEndOffset = replica.state.log.end;
      decide(topic.topicId, refusalOf(result, { leader, logEndOffset, expectedOffset }));
    },
  );
  // No answer tells whether the log has taken it now: a duplicate may time out as the first one did.
  if (replica.state.log.end <= endBefore) return;
  options.traffic.produced(batch.length, header.recordCount);
  if (write.records.length === 0) one.batches.appendedBytes += batch.length;
}

/** What the log has already is no new batch, whatever the topic takes and the clock says by now (rule 6.9). */
function check(
  batch: Buffer,
  { topic, replica }: Extract<HostedPartition, { kind: 'hosted' }>,
  nowMs: number,
): BatchHeader | BatchFault {
  const span = { at: 0, end: batch.length };
  const header = checkProducedBatch(batch, span, { batchBytesMax: topic.batchBytesMax, nowMs });
  if (header.kind === 'batch') return header;
  const atAnyTime = { batchBytesMax: limits.batchBytesMax, nowMs: Number.POSITIVE_INFINITY };
  const copy = checkProducedBatch(batch, span, atAnyTime);
  return copy.kind === 'batch' && !isNew(replica, copy) ? copy : header;
}

/** Only a leader can tell, once it knows its producers: until then the replica itself says so. */
function isNew({ state, log }: PartitionDriver, batch: BatchHeader): boolean {
  const verdict = state.role.kind === 'leader' ? log.judgeProducer(batch) : undefined;
  return verdict !== undefined && verdict.kind !== 'duplicate';
}

function epochFailure(one: OneWrite, current: number | undefined): Failure | undefined {
  const known = one.write.leaderEpoch;
  if (known === undefined || current === undefined || known === current) return undefined;
  const facts = { ...one.options.partitions.leaderFacts(one.write), leaderEpoch: current };
  return failureOf(known < current ? 'FENCED_LEADER_EPOCH' : 'UNKNOWN_LEADER_EPOCH', { facts });
}

/** The batch of this partition: a view or a copy of its part of the message, or made of its plain records. */
function batchOf(one: OneWrite): Buffer {
  const { write, batches, span, options } = one;
  if (write.records.length > 0) return encodePlainRecords(write.records, options.clock.wall());
  if (span.end > batches.bytes.length || write.batchBytes === 0) {
    throw new HighwaterError(
      'INVALID_REQUEST',
      `partition ${write.partition}: expected records or ${write.batchBytes} bytes of a batch`,
    );
  }
  const view = batches.bytes.subarray(span.at, span.end);
  return batches.isCopied ? ownCopy(view) : view;
}
