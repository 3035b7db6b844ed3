/**
 * Handles a produce request: rejects it before anything is written, or assigns its offsets and
 * queues it for acknowledgement.
 *
 * Deduplication comes before every other check (rule idempotent-producers), so the leader reports `not-written` only
 * if no attempt of the batch is in its log.
 */
import type { Acks } from '../../../proto/model/acks.ts';
import type { ErrorCode } from '../../../proto/model/errors.ts';
import { type Offset, offsetAfter } from '../../../proto/model/offset.ts';
import { lastEpoch } from './divergence.ts';
import type { Effect } from './effects.ts';
import type { Produce } from './inputs.ts';
import { isCoveredByLease, mayBeReplaced } from './leadership-transfer.ts';
import { countCopies, isBelowMinIsr } from './metadata.ts';
import { maybePropose } from './proposals.ts';
import type { Leader, ReplicaState, Waiter } from './state.ts';
import { acknowledge, completeWaiters, enqueue } from './waiters.ts';

/** Handles one batch. This is the hot path: a new batch allocates just two small objects. */
export function onProduce(state: ReplicaState, produce: Produce, effects: Effect[]): void {
  const { role } = state;
  const { verdict } = produce;
  if (role.kind !== 'leader') return reject(produce, 'NOT_LEADER', effects);
  role.nowMs = produce.nowMs;
  // Deduplicate first: a rejection would report a batch in the log as not written (rule idempotent-producers).
  if (verdict.kind === 'duplicate') return awaitDuplicate(state, role, produce, verdict, effects);
  const code = checkProduce(state, role, produce);
  if (code !== undefined) return reject(produce, code, effects);
  append(state, role, produce, effects);
}

/** Returns the error that prevents the append, if any. */
function checkProduce(
  state: ReplicaState,
  leader: Leader,
  produce: Produce,
): ErrorCode | undefined {
  const { acks, verdict } = produce;
  const settings = state.metadata?.settings;
  if (verdict.kind === 'rejected' && holdsOnStaleLog(verdict.code)) return verdict.code;
  if (leader.transfer !== undefined) return 'LEADER_NOT_AVAILABLE';
  if (lacksLease(state, acks)) return 'LEASE_LOST';
  if (mayBeReplaced(leader) && mayAckAlone(state, acks)) return 'LEADER_NOT_AVAILABLE';
  if (acks === 'semi-sync' && settings?.semiSyncReplicas === 0) return 'SEMI_SYNC_DISABLED';
  if (acks === 'all' && isBelowMinIsr(state, leader)) return 'NOT_ENOUGH_REPLICAS';
  // Clients treat a gap as fatal, and a deposed leader lacks what its successor has acknowledged.
  if (verdict.kind === 'rejected') return isCoveredByLease(state) ? verdict.code : 'LEASE_LOST';
  if (produce.expectedOffset !== undefined && produce.expectedOffset !== state.log.logEndOffset) {
    return 'OFFSET_MISMATCH';
  }
  return produce.isDiskFull ? 'DISK_FULL' : undefined;
}

/** Whether a producer's rejection rests on what the log contains, rather than on what it lacks. */
function holdsOnStaleLog(code: ErrorCode): boolean {
  return code === 'DUPLICATE_SEQUENCE' || code === 'PRODUCER_FENCED' || code === 'SEQUENCE_REUSED';
}

function append(state: ReplicaState, leader: Leader, produce: Produce, effects: Effect[]): void {
  const { log } = state;
  const { token } = produce;
  const baseOffset = log.logEndOffset;
  const endOffset = offsetAfter(baseOffset, produce.count);
  // An epoch enters the history with its first record. The history thus stays a pure function of
  // the log, and no record exists without its epoch (rule epoch-before-append).
  if (lastEpoch(log) !== leader.epoch) {
    log.epochs.push({ epoch: leader.epoch, startOffset: baseOffset });
  }
  log.logEndOffset = endOffset;
  effects.push({ kind: 'append', token, baseOffset, endOffset, leaderEpoch: leader.epoch });
  awaitAcks(state, leader, produce, { baseOffset, endOffset }, effects);
  if (produce.acks === 'semi-sync') maybePropose(state, leader, effects);
}

/** Acknowledges a duplicate with its original offsets, once it meets the requested acks level. */
function awaitDuplicate(
  state: ReplicaState,
  leader: Leader,
  produce: Produce,
  range: OffsetRange,
  effects: Effect[],
): void {
  const { acks, token } = produce;
  // `PartitionDriver.awaitAcks` may name any offset. Never wait beyond the log end: the timeout would
  // run before the record exists, and no follower could store it.
  const isBeyond = range.endOffset > state.log.logEndOffset;
  const code =
    checkAcksReachable(state, leader, acks) ?? (isBeyond ? 'SEMI_SYNC_TIMEOUT' : undefined);
  if (code !== undefined) {
    const result = { kind: 'failed', code, outcome: 'maybe-written' } as const;
    effects.push({ kind: 'reply', token, result });
    return;
  }
  awaitAcks(state, leader, produce, range, effects);
  completeWaiters(state, leader, effects);
  if (acks === 'semi-sync') maybePropose(state, leader, effects);
}

interface OffsetRange {
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
}

/** Returns why an already written batch cannot currently meet `acks`, if it cannot. */
function checkAcksReachable(
  state: ReplicaState,
  leader: Leader,
  acks: Acks,
): ErrorCode | undefined {
  if (lacksLease(state, acks)) return 'LEASE_LOST';
  if (mayBeReplaced(leader) && mayAckAlone(state, acks)) return 'LEADER_NOT_AVAILABLE';
  const k = state.metadata?.settings.semiSyncReplicas;
  if (acks === 'semi-sync' && k === 0) return 'SEMI_SYNC_DISABLED';
  // The batch has already waited once. Waiting again would stall its producer's other partitions.
  if (
    acks === 'semi-sync' &&
    !mayAckAlone(state, acks) &&
    countCopies(state.metadata, leader.committed.isr) < (k ?? 0)
  )
    return 'NOT_ENOUGH_REPLICAS_AFTER_APPEND';
  if (acks === 'all' && isBelowMinIsr(state, leader)) return 'NOT_ENOUGH_REPLICAS_AFTER_APPEND';
  return undefined;
}

function awaitAcks(
  state: ReplicaState,
  leader: Leader,
  produce: Produce,
  range: OffsetRange,
  effects: Effect[],
): void {
  const { token, acks, deadlineMs, nowMs } = produce;
  const isDuplicate = produce.verdict.kind === 'duplicate';
  const { baseOffset, endOffset } = range;
  const waiter: Waiter = {
    token,
    baseOffset,
    endOffset,
    deadlineMs,
    fallbackAtMs: Infinity,
    isDuplicate,
  };
  if (mayAckAlone(state, acks) && endOffset > leader.soloAckEnd) leader.soloAckEnd = endOffset;
  switch (acks) {
    case 'none':
      return acknowledge(state, waiter, false, effects);
    case 'leader':
      return enqueue(leader.waiting.leader, waiter);
    case 'all':
      return enqueue(leader.waiting.all, waiter);
    case 'semi-sync': {
      leader.semiSync.usedMs = leader.servedMs;
      return enqueue(leader.waiting.semiSync, withSemiSyncTimeout(state, waiter, nowMs));
    }
  }
}

/** True if the batch may be acknowledged before any follower has it. */
function mayAckAlone({ metadata }: ReplicaState, acks: Acks): boolean {
  return acks === 'semi-sync' ? metadata?.settings.semiSyncOnTimeout === 'degrade' : acks !== 'all';
}

/** Applies the topic's semi-sync timeout, which either fails the request or lets it fall back. */
function withSemiSyncTimeout(state: ReplicaState, waiter: Waiter, nowMs: number): Waiter {
  const settings = state.metadata?.settings;
  if (settings === undefined) return waiter;
  const timeoutAtMs = nowMs + settings.semiSyncTimeoutMs;
  if (settings.semiSyncOnTimeout === 'degrade') return { ...waiter, fallbackAtMs: timeoutAtMs };
  return timeoutAtMs < waiter.deadlineMs ? { ...waiter, deadlineMs: timeoutAtMs } : waiter;
}

/** Levels that involve no follower depend on the lease (rule broker-leases). */
function lacksLease({ isLeaseHeld }: ReplicaState, acks: Acks): boolean {
  return !isLeaseHeld && (acks === 'none' || acks === 'leader');
}

function reject(produce: Produce, code: ErrorCode, effects: Effect[]): void {
  const { token } = produce;
  // DUPLICATE_SEQUENCE means that the batch was written, but its offset is no longer known.
  const outcome = code === 'DUPLICATE_SEQUENCE' ? 'maybe-written' : 'not-written';
  const result = { kind: 'failed', code, outcome } as const;
  effects.push({ kind: 'reply', token, result });
}
