/**
 * Waits until earlier writes reach a stronger acknowledgement level, so that a producer can take a
 * fast acknowledgement first and a durable one later. After a leader change, the epoch history
 * shows whether the new leader has the same records.
 */

import type { Acks } from '../../../proto/model/acks.ts';
import { errorTable, HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId, PartitionRef } from '../../../proto/model/ids.ts';
import { type LeaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { listenForAbort } from '../../../proto/runtime/abort.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import type { ProduceResult } from '../../replication/core/effects.ts';
import type { Partition } from '../../replication/partition.ts';
import type { PendingWrites } from '../admission.ts';

export interface AwaitStoredRequest extends PartitionRef {
  /** The leader epoch and end offset from the receipt of the last write. */
  readonly leaderEpoch: LeaderEpoch;
  readonly endOffset: Offset;
  readonly acks: Acks;
  /** If positive, waits for this many replicas and ignores `acks`. */
  readonly replicas: number;
  readonly timeoutMs: number;
}

export interface AwaitStoredResult {
  /** False after a timeout. */
  readonly reached: boolean;
  readonly storedBy: readonly NodeId[];
  readonly isrSize: number;
}

interface Waiter {
  readonly signal: AbortSignal;
  readonly pending: PendingWrites;
}

interface Wait extends Waiter {
  readonly clock: Clock;
  readonly deadlineMs: number;
}

const maxTimeoutMs = 120_000;
/**
 * Followers' stored offsets change without notification. Polling slows down as the wait goes on.
 */
const minPollMs = 10;
const maxPollMs = 250;

export function awaitStored(
  replica: Partition,
  request: AwaitStoredRequest,
  clock: Clock,
  waiter: Waiter,
): Promise<AwaitStoredResult> {
  const wait = {
    ...waiter,
    clock,
    deadlineMs: clock.now() + Math.min(request.timeoutMs, maxTimeoutMs),
  };
  const isSemiSync = request.replicas === 0 && request.acks === 'semi-sync';
  return isSemiSync ? awaitSemiSync(replica, request, wait) : awaitOffsets(replica, request, wait);
}

async function awaitOffsets(
  replica: Partition,
  request: AwaitStoredRequest,
  wait: Wait,
): Promise<AwaitStoredResult> {
  let result!: AwaitStoredResult;
  const check = (): boolean => {
    checkLeadership(replica, request);
    const storedBy = replica.status.storedBy(request.endOffset);
    result = {
      reached: isReached(replica, storedBy, request),
      storedBy,
      isrSize: replica.status.isrSize,
    };
    return result.reached;
  };
  await waitUntil(check, {
    ...wait,
    pollMs: (elapsedMs) => Math.min(Math.max(minPollMs, elapsedMs / 4), maxPollMs),
    // Once the high watermark has passed the records, every later write would be a useless wake-up.
    subscribe: (wake) =>
      replica.highWatermark < request.endOffset ? replica.reader.onceChanged(wake) : undefined,
  });
  return result;
}

function isReached(
  replica: Partition,
  storedBy: readonly NodeId[],
  request: AwaitStoredRequest,
): boolean {
  if (request.replicas > 0) return storedBy.length >= request.replicas;
  if (request.acks === 'leader') return storedBy.includes(replica.status.nodeId);
  return request.acks === 'none' || replica.highWatermark >= request.endOffset;
}

/**
 * An attempt fails immediately while too few replicas are in sync or the offset is beyond the log.
 * Retrying here until the deadline keeps the client from retrying in a tight loop.
 */
async function awaitSemiSync(
  replica: Partition,
  request: AwaitStoredRequest,
  wait: Wait,
): Promise<AwaitStoredResult> {
  const { clock, deadlineMs } = wait;
  for (;;) {
    const result = await attemptSemiSync(replica, request, wait);
    if (result.reached) return result;
    const delayMs = Math.min(maxPollMs, deadlineMs - clock.now());
    if (delayMs > 0) await sleep(clock, delayMs, wait.signal);
    if (clock.now() >= deadlineMs) return result;
  }
}

/**
 * Waits exactly as a `semi-sync` write does. Counting replicas is not enough: the semi-sync set
 * must be committed first, or the next election would not consult its members (rule elections-compare-logs).
 */
async function attemptSemiSync(
  replica: Partition,
  request: AwaitStoredRequest,
  wait: Wait,
): Promise<AwaitStoredResult> {
  const { signal } = wait;
  checkLeadership(replica, request);
  let onAbort = (): void => {};
  const result = await new Promise<ProduceResult | undefined>((resolve) => {
    onAbort = () => resolve(undefined);
    listenForAbort(signal, onAbort);
    addPendingAck(replica, request.endOffset, wait, resolve);
  });
  signal.removeEventListener('abort', onAbort);
  if (result === undefined) throw HighwaterError.from(signal.reason);
  if (result.kind === 'acknowledged') {
    const { storedBy, isrSize, isFallback } = result.receipt;
    return { reached: !isFallback, storedBy: [...storedBy], isrSize };
  }
  checkLeadership(replica, request);
  if (result.code !== 'SEMI_SYNC_TIMEOUT' && result.code !== 'NOT_ENOUGH_REPLICAS_AFTER_APPEND')
    throw new HighwaterError(result.code, errorTable[result.code].description);
  return {
    reached: false,
    storedBy: replica.status.storedBy(request.endOffset),
    isrSize: replica.status.isrSize,
  };
}

/**
 * The replica keeps the callback even after the client has gone, so it counts as a pending write.
 * It is created here so that it does not capture the signal, whose abort reason retains the call.
 */
function addPendingAck(
  replica: Partition,
  endOffset: Offset,
  { pending, deadlineMs }: Wait,
  done: (result: ProduceResult) => void,
): void {
  pending.add(1);
  const complete = (result: ProduceResult): void => {
    pending.complete(1);
    done(result);
  };
  if (pending.shouldReject)
    complete({ kind: 'failed', code: 'OVERLOADED', outcome: 'maybe-written' });
  else replica.awaitAcks(endOffset, { acks: 'semi-sync', deadlineMs }, complete);
}

/** Throws unless this replica leads and its log has the receipt's records. */
function checkLeadership(replica: Partition, request: AwaitStoredRequest): void {
  const receiptEpoch = request.leaderEpoch;
  // Epochs start at 1. Treating 0 as an old epoch would falsely report the records as lost.
  if (receiptEpoch === 0)
    throw new HighwaterError(
      'INVALID_REQUEST',
      "the leader epoch is missing; pass the one from the write's receipt",
    );
  const epoch = replica.leadership?.epoch;
  if (epoch === undefined || epoch < receiptEpoch)
    throw new HighwaterError(
      'NOT_LEADER',
      'only the current leader knows which replicas have stored the records',
    );
  if (epoch === receiptEpoch || hasRecords(replica, request)) return;
  throw new HighwaterError(
    'LEADERSHIP_LOST',
    `the records written in leader epoch ${receiptEpoch} are not in the log of the new leader (epoch ${epoch})`,
    { details: { leaderEpoch: epoch, receiptEpoch } },
  );
}

/** An epoch has only one leader, so a matching epoch at the offset identifies the same records. */
function hasRecords(replica: Partition, { endOffset, leaderEpoch }: AwaitStoredRequest): boolean {
  // Deleted records were committed. Their epoch history is gone, so they cannot be checked.
  if (endOffset <= replica.reader.localStartOffset) return true;
  return (
    endOffset <= replica.logEndOffset &&
    replica.reader.epochAt(offset(endOffset - 1)) === leaderEpoch
  );
}
