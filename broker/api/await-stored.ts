/**
 * Waits until what was written before has reached a stronger level: an early ack first, certainty
 * later. Under a later leader the epoch history says whether its log holds the same records, or others.
 */
import type {
  AwaitStoredRequest,
  AwaitStoredResponse,
} from '../../proto/generated/highwater/v1/produce.ts';
import { errorTable, HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { ProduceResult } from '../replication/core/effects.ts';
import type { Partition } from '../replication/partition.ts';
import type { CallWrites } from './waiting-writes.ts';
import { watchMoves } from './watch-moves.ts';

const waitMsMax = 120_000;
/** Stored ends move without the watermark: they are looked at, the less often the longer they are waited for. */
const lookMs = { min: 10, max: 250, shareOfWait: 0.25 };

interface Asker {
  /** Tells that nobody waits any more. */
  readonly signal: AbortSignal;
  readonly writes: CallWrites;
}

interface Waiting extends Asker {
  readonly clock: Clock;
}

/** Resolves when the level is reached or the time has ended. */
export function awaitStored(
  replica: Partition,
  request: AwaitStoredRequest,
  clock: Clock,
  asker: Asker,
): Promise<AwaitStoredResponse> {
  const deadlineMs = clock.now() + Math.min(request.timeoutMs, waitMsMax);
  const isSemiSync = request.replicas === 0 && request.acks === 'semi-sync';
  return isSemiSync
    ? awaitSemiSync(replica, request, deadlineMs, { ...asker, clock })
    : watchStored(replica, request, deadlineMs, { ...asker, clock });
}

/** While too few are in sync, or beyond the log, the answer comes at once: so it would to whoever asks again, and again. */
async function awaitSemiSync(
  replica: Partition,
  request: AwaitStoredRequest,
  deadlineMs: number,
  waiting: Waiting,
): Promise<AwaitStoredResponse> {
  const { clock, signal } = waiting;
  for (;;) {
    const answer = await awaitAsWrite(replica, request, deadlineMs, waiting);
    const leftMs = deadlineMs - clock.now();
    if (answer.reached || leftMs <= 0) return answer;
    await watchMoves([], clock, Math.min(leftMs, lookMs.max), signal).over;
    signal.throwIfAborted();
    if (clock.now() >= deadlineMs) return answer;
  }
}

/**
 * The level needs its members committed before it counts them, or the next election would not ask them
 * (rule 6.5): it is waited for as a write at this level is.
 */
async function awaitAsWrite(
  replica: Partition,
  request: AwaitStoredRequest,
  deadlineMs: number,
  { signal, writes }: Asker,
): Promise<AwaitStoredResponse> {
  const { endOffset } = request;
  checkLeadership(replica, request);
  let leave = (): void => {};
  const result = await new Promise<ProduceResult | undefined>((resolve) => {
    leave = () => resolve(undefined);
    listenForAbort(signal, leave);
    enterAsWrite(replica, { endOffset, deadlineMs }, writes, resolve);
  });
  signal.removeEventListener('abort', leave);
  if (result === undefined) throw HighwaterError.from(signal.reason);
  if (result.kind === 'acknowledged') {
    const { storedBy, isrSize, isDegraded } = result.receipt;
    return { reached: !isDegraded, storedBy: [...storedBy], isrSize };
  }
  checkLeadership(replica, request);
  if (result.code !== 'SEMI_SYNC_TIMEOUT' && result.code !== 'NOT_ENOUGH_REPLICAS_AFTER_APPEND')
    throw new HighwaterError(result.code, errorTable[result.code].meaning);
  return { reached: false, storedBy: replica.storedBy(endOffset), isrSize: replica.isrSize };
}

/**
 * The replica keeps it until it is decided, also where its caller has gone: so it counts as a write that waits
 * (row F34). Made apart from what names the signal, whose reason keeps the call.
 */
function enterAsWrite(
  replica: Partition,
  { endOffset, deadlineMs }: { readonly endOffset: Offset; readonly deadlineMs: number },
  writes: CallWrites,
  done: (result: ProduceResult) => void,
): void {
  writes.begun(1);
  const decide = (result: ProduceResult): void => {
    writes.decided(1);
    done(result);
  };
  if (writes.mustRefuse()) decide({ kind: 'failed', code: 'OVERLOADED', outcome: 'maybe-written' });
  else replica.awaitAcks(endOffset, { acks: 'semi-sync', deadlineMs }, decide);
}

async function watchStored(
  replica: Partition,
  request: AwaitStoredRequest,
  deadlineMs: number,
  { clock, signal }: Waiting,
): Promise<AwaitStoredResponse> {
  const sinceMs = clock.now();
  for (;;) {
    signal.throwIfAborted();
    checkLeadership(replica, request);
    const storedBy = replica.storedBy(request.endOffset);
    const answer = { storedBy, isrSize: replica.isrSize };
    if (isReached(replica, storedBy, request)) return { reached: true, ...answer };
    const leftMs = deadlineMs - clock.now();
    if (leftMs <= 0) return { reached: false, ...answer };
    const pauseMs = Math.max(lookMs.min, (clock.now() - sinceMs) * lookMs.shareOfWait);
    // Beyond the records the watermark says nothing of them, and each later write would wake all who wait.
    const watched = replica.highWatermark < request.endOffset ? [replica] : [];
    await watchMoves(watched, clock, Math.min(leftMs, pauseMs, lookMs.max), signal).over;
  }
}

function checkLeadership(replica: Partition, request: AwaitStoredRequest): void {
  const epoch = replica.leadership?.epoch;
  const { leaderEpoch } = request;
  // Epochs begin at 1. Taken for an earlier one, it would be told that its records are lost.
  if (leaderEpoch === 0)
    throw new HighwaterError('INVALID_REQUEST', 'no leader_epoch: expected that of the receipt');
  if (epoch === undefined || epoch < leaderEpoch)
    throw new HighwaterError('NOT_LEADER', 'only the leader knows who has stored it');
  if (epoch === leaderEpoch || isHeld(replica, request)) return;
  throw new HighwaterError(
    'LEADERSHIP_LOST',
    'the leader changed since the receipt, and its log does not hold the records',
    { facts: { leaderEpoch: epoch, receiptEpoch: leaderEpoch } },
  );
}

/** No other leader wrote in that epoch: what lies there is what the receipt speaks of. */
function isHeld(replica: Partition, { endOffset, leaderEpoch }: AwaitStoredRequest): boolean {
  // Deleted since, with its history: what lay there was committed, and whose it was nobody can tell any more.
  if (endOffset <= replica.logStartOffset) return true;
  return (
    endOffset <= replica.logEndOffset && replica.epochAt(offset(endOffset - 1)) === leaderEpoch
  );
}

function isReached(
  replica: Partition,
  storedBy: readonly NodeId[],
  request: AwaitStoredRequest,
): boolean {
  if (request.replicas > 0) return storedBy.length >= request.replicas;
  switch (request.acks) {
    case 'none':
      return true;
    case 'leader':
      return storedBy.includes(replica.nodeId);
    case 'semi-sync':
    case 'all':
    case 'unspecified':
      return replica.highWatermark >= request.endOffset;
  }
}
