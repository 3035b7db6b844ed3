/**
 * The `semi-sync` acks level: a write is acknowledged once k members of the committed ISR,
 * including the leader, have stored it. k is the topic's `semi.sync.replicas` (rule elections-compare-logs).
 *
 * The committed *semi-sync set* contains every replica that may hold such a record. Each record
 * has k holders, so an election hears from one if at most k − 1 members are missing. The set is
 * *opened* on first use, *settled* to match the ISR and the configured k, and *closed* when idle.
 *
 * Invariants, none of which depends on a clock:
 * - Nothing is acknowledged before the set is committed, and only its members are counted.
 * - The set shrinks only when k remaining members have stored everything acknowledged.
 * - Nothing is acknowledged while a proposal to close the set is pending.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { type Effect, emitEvent } from './effects.ts';
import { countCopies } from './metadata.ts';
import type { Leader, ReplicaState } from './state.ts';
import { countedEnd } from './watermark.ts';

/** The highest offset that may be acknowledged: k members have stored everything below it. */
export function semiSyncEnd(state: ReplicaState, leader: Leader): Offset {
  const { pending, committed } = leader;
  const k = requiredReplicas(state, leader);
  const own = countedEnd(state, leader, state.self);
  if (own === undefined || k === 0) return offset(0);
  if (pending?.mayClose === true) return offset(0);
  // Find the k-th highest stored end. An ISR is small, so counting beats sorting a copy.
  let best = offset(0);
  for (const candidate of committed.isr) {
    const end = memberEnd(state, leader, candidate);
    if (end === undefined || end <= best || end > own) continue;
    if (countHolders(state, leader, end) >= k) best = end;
  }
  return best;
}

/** The k that an acknowledgement needs: the largest of the configured, committed and proposed k. */
function requiredReplicas(state: ReplicaState, leader: Leader): number {
  const configured = state.metadata?.settings.semiSyncReplicas ?? 0;
  if (configured === 0) return 0;
  const settling = leader.pending?.settlingReplicas ?? 0;
  return Math.max(configured, leader.committed.semiSyncReplicas, settling);
}

export type SemiSyncChange = 'open' | 'settle' | 'close';

/** The set is closed after this much serving time without a semi-sync write. */
const maxIdleMs = 60_000;

/** Decides which change of the set to propose. */
export function nextSemiSyncChange(
  state: ReplicaState,
  leader: Leader,
): SemiSyncChange | undefined {
  const { committed, waiting, semiSync } = leader;
  const configured = state.metadata?.settings.semiSyncReplicas ?? 0;
  const members = committed.semiSyncMembers;
  if (members.length === 0) {
    const isRequested = waiting.semiSync.length > 0 && configured > 0;
    return isRequested ? 'open' : undefined;
  }
  const isUnused = configured === 0 || leader.servedMs - semiSync.usedMs > maxIdleMs;
  if (
    isUnused &&
    waiting.semiSync.length === 0 &&
    state.highWatermark >= semiSync.acknowledgedEnd
  ) {
    return 'close';
  }
  const isSettled =
    members.length === committed.isr.length &&
    members.every((node) => committed.isr.includes(node)) &&
    committed.semiSyncReplicas === configured;
  return isSettled || configured === 0 || !canSettle(state, leader, configured)
    ? undefined
    : 'settle';
}

/** Ends the fallback once k members have stored everything written before it began. */
export function maybeRecover(
  state: ReplicaState,
  leader: Leader,
  end: Offset,
  effects: Effect[],
): void {
  const { semiSync } = leader;
  const until = semiSync.fallbackUntil;
  if (until === undefined || (end < until && !isHeldWithoutSet(state, leader, until))) return;
  semiSync.fallbackUntil = undefined;
  emitEvent(effects, { event: 'semi-sync-recovered' });
}

/**
 * If the set was closed in the meantime, count the ISR, with which the next write would open it.
 */
function isHeldWithoutSet(state: ReplicaState, leader: Leader, end: Offset): boolean {
  if (leader.committed.semiSyncMembers.length > 0 || leader.pending !== undefined) return false;
  const k = requiredReplicas(state, leader);
  return k > 0 && countIsrHolders(state, leader, end) >= k;
}

/**
 * Settling needs as many holders as the new k, which elections will use. An earlier, larger k may
 * never be reachable again, because its replicas were reassigned away or have died.
 */
function canSettle(state: ReplicaState, leader: Leader, needed: number): boolean {
  return countIsrHolders(state, leader, leader.semiSync.acknowledgedEnd) >= needed;
}

function countIsrHolders(state: ReplicaState, leader: Leader, end: Offset): number {
  let holders = 0;
  for (const node of leader.committed.isr) {
    const stored = countedEnd(state, leader, node);
    if (stored !== undefined && stored >= end) holders++;
  }
  return holders;
}

function countHolders(state: ReplicaState, leader: Leader, end: Offset): number {
  // This runs for every report, so the holders are listed only if some may be duplicates.
  const holders: NodeId[] | undefined = state.metadata?.duplicates && [];
  let count = 0;
  for (const node of leader.committed.isr) {
    const stored = memberEnd(state, leader, node);
    if (stored === undefined || stored < end) continue;
    holders?.push(node);
    count++;
  }
  return holders === undefined ? count : countCopies(state.metadata, holders);
}

/** A node's counted end, provided that it is in the set and not being removed from the ISR. */
function memberEnd(state: ReplicaState, leader: Leader, node: NodeId): Offset | undefined {
  const { committed, pending } = leader;
  if (pending?.removed.includes(node) === true) return undefined;
  if (!committed.semiSyncMembers.includes(node)) return undefined;
  return countedEnd(state, leader, node);
}

/** True while the leader acknowledges semi-sync writes on its own. */
export function isFallingBack({ role, metadata }: ReplicaState): boolean {
  const settings = metadata?.settings;
  if (settings?.semiSyncOnTimeout !== 'degrade' || settings.semiSyncReplicas === 0) return false;
  return role.kind === 'leader' && role.semiSync.fallbackUntil !== undefined;
}
