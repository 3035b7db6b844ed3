/**
 * Produce requests waiting for their acks level, like Kafka's produce purgatory. Each level has a
 * queue ordered by end offset.
 *
 * Invariant: each request is completed exactly once. A failure is never `not-written`, because the
 * batch is in the log and a later leader may have it (guarantee A5).
 */

import type { ErrorCode } from '../../../proto/model/errors.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { epochAt } from '../../storage/core/epoch-history.ts';
import { type Effect, emitEvent } from './effects.ts';
import { maybeRecover, semiSyncEnd } from './semi-sync.ts';
import type { Leader, ReplicaState, Waiter } from './state.ts';

/** Inserts a waiter in offset order. Only duplicates land before the tail. */
export function enqueue(queue: Waiter[], waiter: Waiter): void {
  let index = queue.length;
  while (index > 0 && (queue[index - 1]?.endOffset ?? 0) > waiter.endOffset) index--;
  if (index === queue.length) queue.push(waiter);
  else queue.splice(index, 0, waiter);
}

/** Acknowledges every request that has met its acks level. */
export function completeWaiters(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  const { waiting, semiSync } = leader;
  if (waiting.leader.length > 0) {
    acknowledgeBelow(state, waiting.leader, state.log.storedEnd, effects);
  }
  if (waiting.semiSync.length > 0 || semiSync.fallbackUntil !== undefined) {
    completeSemiSync(state, leader, effects);
  }
  if (waiting.all.length > 0) acknowledgeBelow(state, waiting.all, state.highWatermark, effects);
}

export function acknowledge(
  state: ReplicaState,
  waiter: Pick<Waiter, 'token' | 'baseOffset' | 'endOffset' | 'isDuplicate'>,
  isFallback: boolean,
  effects: Effect[],
): void {
  const { token, baseOffset, endOffset, isDuplicate } = waiter;
  const leader = state.role;
  invariant(
    leader.kind === 'leader' && leader.epoch >= (state.metadata?.leaderEpoch ?? 0),
    'only the leader of the latest known epoch acknowledges',
  );
  const { epochs } = state.log;
  const receipt = {
    baseOffset,
    endOffset,
    // If the batch's base offset has been deleted, its remainder belongs to the oldest epoch.
    leaderEpoch: epochAt(epochs, baseOffset) ?? epochs[0]?.epoch ?? leader.epoch,
    storedBy: storedBy(state, endOffset),
    isrSize: leader.committed.isr.length,
    isFallback,
    isDuplicate,
  };
  effects.push({ kind: 'reply', token, result: { kind: 'acknowledged', receipt } });
}

/** Fails requests that have timed out, or lets them fall back if the topic allows it. */
export function expireWaiters(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  const { waiting, nowMs } = leader;
  trackFirstExpired(state, leader);
  fallBackIfOverdue(state, leader, effects);
  expireQueue(waiting.leader, nowMs, 'ACK_TIMEOUT', effects);
  expireQueue(waiting.semiSync, nowMs, 'SEMI_SYNC_TIMEOUT', effects);
  expireQueue(waiting.all, nowMs, 'ACK_TIMEOUT', effects);
}

export function failAll(leader: Leader, code: ErrorCode, effects: Effect[]): void {
  failQueue(leader.waiting.leader, code, effects);
  failQueue(leader.waiting.semiSync, code, effects);
  failQueue(leader.waiting.all, code, effects);
}

export function failQueue(queue: Waiter[], code: ErrorCode, effects: Effect[]): void {
  for (const { token } of queue) fail(token, code, effects);
  queue.length = 0;
}

function completeSemiSync(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  const { waiting, semiSync } = leader;
  const end = semiSyncEnd(state, leader);
  const acknowledgedEnd = acknowledgeBelow(state, waiting.semiSync, end, effects);
  invariant(
    acknowledgedEnd === 0 ||
      (leader.committed.semiSyncMembers.length > 0 && !leader.pending?.mayClose),
    'a semi-sync write is acknowledged only while the set is committed and stays open',
  );
  // Only records that were actually acknowledged constrain the semi-sync set.
  if (acknowledgedEnd > semiSync.acknowledgedEnd) semiSync.acknowledgedEnd = acknowledgedEnd;
  maybeRecover(state, leader, end, effects);
  if (semiSync.fallbackUntil === undefined || !state.isLeaseHeld) return;
  acknowledgeFallback(state, leader, effects);
}

/** Acknowledges the head of a queue; returns the greatest end acknowledged, or 0. */
function acknowledgeBelow(
  state: ReplicaState,
  queue: Waiter[],
  end: Offset,
  effects: Effect[],
): Offset {
  let count = 0;
  let reached = offset(0);
  for (const waiter of queue) {
    if (waiter.endOffset > end) break;
    acknowledge(state, waiter, false, effects);
    reached = waiter.endOffset;
    count++;
  }
  if (count > 0) queue.splice(0, count);
  return reached;
}

function acknowledgeFallback(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  const queue = leader.waiting.semiSync;
  let count = 0;
  for (const waiter of queue) {
    if (waiter.endOffset > state.log.storedEnd || waiter.fallbackAtMs === Infinity) break;
    acknowledge(state, waiter, true, effects);
    count++;
  }
  if (count > 0) queue.splice(0, count);
}

function trackFirstExpired(state: ReplicaState, leader: Leader): void {
  const { semiSync, waiting, nowMs } = leader;
  const wanted = state.metadata?.settings.semiSyncReplicas ?? 0;
  const end = semiSync.firstExpired?.endOffset;
  if (end !== undefined && storedBy(state, end).length < wanted) return;
  semiSync.firstExpired = waiting.semiSync.find(
    ({ deadlineMs, fallbackAtMs }) => deadlineMs <= nowMs && fallbackAtMs < Infinity,
  );
}

/** The first overdue request starts the fallback, which lasts until k members have caught up. */
function fallBackIfOverdue(state: ReplicaState, leader: Leader, effects: Effect[]): void {
  const { semiSync, waiting, nowMs } = leader;
  if (!state.isLeaseHeld) return;
  const isOverdue = (semiSync.firstExpired?.fallbackAtMs ?? Infinity) <= nowMs;
  const isLate = waiting.semiSync.some(
    ({ fallbackAtMs, endOffset }) =>
      (isOverdue ? fallbackAtMs < Infinity : fallbackAtMs <= nowMs) &&
      endOffset <= state.log.storedEnd,
  );
  if (!isLate) return;
  if (semiSync.fallbackUntil === undefined) {
    semiSync.fallbackUntil = state.log.logEndOffset;
    const holders = storedBy(state, state.log.storedEnd);
    emitEvent(effects, { event: 'semi-sync-degraded', storedBy: holders });
  }
  acknowledgeFallback(state, leader, effects);
}

function expireQueue(queue: Waiter[], nowMs: number, code: ErrorCode, effects: Effect[]): void {
  if (!queue.some((waiter) => waiter.deadlineMs <= nowMs)) return;
  // Push one by one: a spread could exceed the engine's argument limit.
  for (const waiter of queue.splice(0)) {
    if (waiter.deadlineMs <= nowMs) fail(waiter.token, code, effects);
    else queue.push(waiter);
  }
}

function fail(token: number, code: ErrorCode, effects: Effect[]): void {
  effects.push({
    kind: 'reply',
    token,
    result: { kind: 'failed', code, outcome: 'maybe-written' },
  });
}

/** The replicas known to have stored everything below `end`, this one first. */
export function storedBy({ self, log, role }: ReplicaState, end: Offset): NodeId[] {
  const holders: NodeId[] = log.storedEnd >= end ? [self] : [];
  if (role.kind !== 'leader') return holders;
  for (const [node, { storedEnd }] of role.followers)
    if (storedEnd !== undefined && storedEnd >= end) holders.push(node);
  return holders;
}
