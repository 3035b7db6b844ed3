/** Words for the faults that `highwater dev` injects, and for their effect on its sample traffic. */
import {
  demoTimes,
  type FaultEffect,
  type FaultMark,
  type NodeAction,
  type PartitionRow,
} from '../../messages.ts';
import { formatDuration, plural } from './format.ts';

const pastTense: Readonly<Record<NodeAction, string>> = {
  kill: 'killed',
  'kill-in-flight': 'killed',
  freeze: 'frozen',
  lag: 'lagging',
  isolate: 'isolated',
  slow: 'slowed',
  resume: 'resumed',
  heal: 'healed',
  restart: 'restarted',
};

/** The sample traffic writes to a partition every 30 ms, so a gap of up to twice that is no stall. */
const minStallMs = 60;

export function formatStall({ stallMs }: FaultEffect): string {
  return stallMs < minStallMs ? 'none' : formatDuration(stallMs);
}

/** A label for a chart. */
export function faultLabel({ node, action, effect }: FaultMark): string {
  const stall = effect && effect.stallMs >= minStallMs ? `, ${formatStall(effect)} stall` : '';
  return `node ${node} ${pastTense[action]}${stall}`;
}

/** `rows` are the sample topic's partitions as they are now. */
export function explainFault(
  { node, action }: FaultMark,
  effect: FaultEffect,
  rows: readonly PartitionRow[],
): string {
  const hasLeftIsr = rows.some(({ isr }) => !isr.includes(node));
  if (action === 'lag') return explainLag(node, effect, hasLeftIsr);
  const inFlight = formatDuration(demoTimes.inFlightMs);
  const fault = `Node ${node} was ${pastTense[action]}${action === 'kill-in-flight' ? ` before its last ${inFlight} of records had reached a follower` : ''}.`;
  const leader = rows[0]?.leader ?? node;
  const succession = leader === node ? '' : ` Node ${leader} leads partition 0.`;
  return `${fault}${succession} ${explainLoss(action, effect)}`;
}

function explainLag(node: number, { acks }: FaultEffect, hasLeftIsr: boolean): string {
  const limit = `the lag limit of ${formatDuration(demoTimes.lagLimitMs)}`;
  return [
    `Node ${node} is alive, but receives its records ${formatDuration(demoTimes.lagMs)} late.`,
    hasLeftIsr
      ? `It has passed ${limit}, so it has left the ISR. That needs no election.`
      : `It stays in the ISR until it passes ${limit}.`,
    acks !== 'all'
      ? `Writes at acks=${acks} do not depend on it.`
      : hasLeftIsr
        ? 'Writes at acks=all waited until then, and now continue with one copy fewer.'
        : 'Writes at acks=all wait for it.',
  ].join(' ');
}

function explainLoss(action: NodeAction, { acks, lost, isReadBack }: FaultEffect): string {
  const isReplicated = acks === 'all' || acks === 'semi-sync';
  if (lost > 0)
    return `That lost ${plural(lost, 'acknowledged record')}${isReplicated ? '' : `, because acks=${acks} does not wait for a follower`}.`;
  if (!isReadBack) return 'Reading the log back to see whether anything was lost…';
  if (isReplicated)
    return `Nothing was lost, because acks=${acks} acknowledges a record only once ${acks === 'all' ? 'every in-sync replica' : 'a follower'} has it. The producer resends any that were not acknowledged.`;
  const advice = action === 'kill' ? ' "Kill with records in flight" shows the risk.' : '';
  return `Nothing was lost this time: acks=${acks} does not wait for the followers, but they already had every acknowledged record.${advice}`;
}
