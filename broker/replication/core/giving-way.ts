/**
 * A leader that the controllers hear and its followers do not reach gives way to them (rule B3.20): no session
 * ends, so without this its partition would refuse writes at `all` for as long as the cut lasts.
 *
 * Invariants: (1) it offers the lead only to a follower that has stored all that it answers for, at every level;
 * (2) in the round it still names all of that, so the election is as safe as any; (3) until it knows what became of
 * the offer it acknowledges nothing alone (`produce.ts`).
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { Effect } from './effects.ts';
import { lastStored } from './lag.ts';
import type { Leader, PartitionState } from './state.ts';

/** Who is offered the lead together with the shrink to `kept`; undefined: nobody, it leads on. */
export function offerLead(
  state: PartitionState,
  leader: Leader,
  kept: readonly NodeId[],
  effects: Effect[],
): NodeId | undefined {
  const { metadata } = state;
  // Without a lease it is not known here who of the others is alive.
  if (metadata === undefined || !state.isLeaseHeld) return undefined;
  const minimum = metadata.settings.minInsyncReplicas;
  const cutOff = metadata.replicas.filter(
    ({ nodeId, isEligible }) => isEligible && !kept.includes(nodeId) && isCutOff(leader, nodeId),
  );
  if (kept.length >= minimum || cutOff.length < minimum) return undefined;
  const owed = owedEnd(state, leader);
  // What those have that never reached it in this epoch is not known, so one that follows is named. Only then: it may be
  // on this side of the cut, and an election with too few in sync would cost readers the end that this leader knows.
  const isUnreached = cutOff.every(({ nodeId }) => lastStored(leader, nodeId) === undefined);
  const following = metadata.replicas.filter(
    ({ nodeId, isEligible }) => isEligible && nodeId !== state.self && kept.includes(nodeId),
  );
  const successor = (isUnreached ? following : cutOff).find(
    ({ nodeId }) =>
      leader.committed.isr.includes(nodeId) && (lastStored(leader, nodeId) ?? -1) >= owed,
  )?.nodeId;
  if (successor !== undefined && leader.pending?.mayGiveWay !== true)
    effects.push({ kind: 'event', event: { event: 'lead-offered', successor } });
  return successor;
}

/** The most that it names in the round: with the writes that waited in vain it would win again. */
export function answerBound(state: PartitionState): Offset | undefined {
  const { role } = state;
  const givesWay = role.kind === 'leader' && role.pending?.mayGiveWay === true;
  return givesWay ? owedEnd(state, role) : undefined;
}

/** Below it lies all that was read or acknowledged, under earlier leaders too, or will be without a follower. */
function owedEnd({ watermark, rules }: PartitionState, leader: Leader): Offset {
  if (!rules.givesWayWithAcknowledged) return watermark;
  return offset(Math.max(watermark, leader.semiSync.acknowledgedEnd, leader.weakEnd));
}

function isCutOff(leader: Leader, node: NodeId): boolean {
  const progress = leader.followers.get(node);
  if (progress === undefined) return true;
  return !progress.hasLeft && (progress.phase === 'closed' || progress.stuckAt !== undefined);
}
