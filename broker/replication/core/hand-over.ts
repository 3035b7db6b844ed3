/**
 * A planned move (rule 6.5): the leader stops appending, waits until the successor has stored all
 * it has, and says so; only then does the controller open the round. Nothing acknowledged or waiting
 * is cut, and the gap is one round long.
 */
import type { Effect } from './effects.ts';
import type { HandOverAsked } from './inputs.ts';
import type { Leader, PartitionState } from './state.ts';

/**
 * Appends are held so much longer once the successor is ready, for the round to be committed and heard of here. With one
 * more record this leader would win that round itself: an election for nothing, at every try.
 */
export const roundMs = 2_000;

/**
 * Only where the successor took so long, which tells of long links. Elsewhere the time that is left is plenty, and more
 * of it would only keep writes waiting where no controller answers.
 */
export const farMs = 200;

/** Begins a hand-over. Asked of anyone but the leader, it is late and ignored. */
export function onHandOverAsked(
  state: PartitionState,
  asked: HandOverAsked,
  effects: Effect[],
): void {
  const { role } = state;
  if (role.kind !== 'leader' || asked.successor === state.self) return;
  const { successor, deadlineMs } = asked;
  role.handOver = { successor, deadlineMs, sinceMs: role.servedMs, readyAt: undefined };
  maybeFinishHandOver(state, role, effects);
}

/** The controller thought better of it: append again. */
export function onHandOverCancelled(state: PartitionState): void {
  if (state.role.kind !== 'leader') return;
  state.role.handOver = undefined;
  state.role.hasHandedOver = false;
}

/** Tells that the successor has stored all there is, once in each partition epoch: it counts in no other (rule B3.2). */
export function maybeFinishHandOver(
  state: PartitionState,
  leader: Leader,
  effects: Effect[],
): void {
  const { handOver } = leader;
  const partitionEpoch = state.metadata?.partitionEpoch;
  if (handOver === undefined || handOver.readyAt === partitionEpoch) return;
  const { successor } = handOver;
  const stored = leader.followers.get(successor)?.storedEnd;
  if (stored !== state.log.end || !leader.committed.isr.includes(successor)) return;
  const isFar = leader.servedMs - handOver.sinceMs >= farMs;
  if (isFar && handOver.readyAt === undefined) handOver.deadlineMs += roundMs;
  handOver.readyAt = partitionEpoch;
  leader.hasHandedOver = true;
  effects.push({ kind: 'hand-over-ready', successor, leaderEpoch: leader.epoch });
}
