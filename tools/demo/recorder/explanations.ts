/** Says why a node's event happened, with its own numbers, to a reader who is new to replicated logs. */
import type { LoggedEvent } from './node-states.ts';
import { formatCount, formatMs, formatNodes, formatRecords, parseNodes } from './wording.ts';

export function explainEvent(
  node: number,
  { name, fields }: LoggedEvent,
  minIsr: number,
): string | undefined {
  const count = (field: string): string => formatCount(Number(fields[field]));
  const subject = `Node ${fields['subject']?.split(' ')[1]}`;
  const { leaderEpoch: epoch } = fields;
  switch (name) {
    case 'electing':
      return `The controller has started epoch ${epoch}, and needs to know who has the most records. Node ${node} has stored ${formatRecords(Number(fields['storedEnd']))}. It accepts no more from the old leader, so that this answer stays true.`;
    case 'became-leader':
      return `The result of the election has reached node ${node}. It keeps its ${formatRecords(Number(fields['epochStart']))}, and marks every new one with epoch ${epoch}. The other replicas make their logs match this one.`;
    case 'stepped-down':
      return `Node ${node} has heard of a later epoch than ${epoch}. Its log ends at offset ${count('logEnd')}, and its high watermark is ${count('watermark')}. Records between the two survive only if the next leader has them too.`;
    case 'truncated':
    case 'committed-records-truncated':
      return `The log of node ${node} ended at offset ${count('logEnd')}, but matches that of the leader of epoch ${epoch} only up to offset ${count('truncateTo')}. An offset must mean the same record on every replica, so the leader's version wins.`;
    case 'lease-lost':
      return `Its lease is its permission to act alone, which each answered heartbeat renews. The controller has not answered for almost a whole session, so node ${node} may be replaced at any moment. It now refuses writes at acks=leader. The other levels need followers, which would refuse an old leader themselves.`;
    case 'quorum-stepped-down':
      return `A controller can decide only together with a majority of the controllers, and node ${node} no longer has one for term ${fields['term']}. Records still flow without a controller, but the ISR and the leader cannot change.`;
    case 'controller-elected':
      return `A majority of the controllers has voted for it in term ${fields['term']}. They all have the metadata, so any of them can take over. No record passes through a controller.`;
    case 'broker-fenced':
      return `${explainFence(fields['silentMs'])} A fenced broker may neither lead nor be in the ISR.`;
    case 'broker-unfenced':
      return `${subject} sends heartbeats again, and has the current metadata. It rejoins the ISR only once it has also copied the records that it missed.`;
    case 'broker-registered':
      return `Its disk was replaced, or it lost power with writes that were not flushed. ${subject} cannot win an ordinary election until it has caught up with a leader.`;
    case 'voter-storage-lost':
      return 'It has forgotten its earlier votes, so it could help to elect a second controller. An operator must remove it from the quorum and add it again.';
    case 'isr-changed':
      return explainIsrChange(fields, minIsr);
    case 'leader-elected':
      return `The controller had these reports: ${listReports(fields['reports'])}. The latest epoch wins, and then the longest log. Every member of the ISR has every record that was acknowledged at acks=all, so the winner does too.`;
    case 'unclean-election':
      return 'An operator chose to go on with the best log that is left, rather than wait for a replica that is sure to have every acknowledged record.';
    case 'election-waiting':
      return `The controller has these reports: ${listReports(fields['reports'])}. They do not prove that any replica has every acknowledged record, so it waits rather than lose one. Bring a missing node back, or force an election.`;
    case 'leadership-transfer-started':
      return `Node ${fields['successor']} takes over in a planned way: the old leader first stops taking writes and lets it catch up, so no record is lost. That happens before a shutdown, and when the first replica in the list is back in the ISR.`;
    default:
      return undefined;
  }
}

function explainFence(silentMs: string | undefined): string {
  if (silentMs === undefined)
    return 'It has asked to be fenced, so nobody had to wait for a timeout.';
  return `Its last heartbeat arrived ${formatMs(Number(silentMs))} ago. A refused connection shows at once that a process is gone, while silence must last for a whole session.`;
}

function explainIsrChange(fields: LoggedEvent['fields'], minIsr: number): string {
  const [before, isr] = [parseNodes(fields['before']), parseNodes(fields['isr'])];
  const removed = before.filter((node) => !isr.includes(node));
  if (isr.length === 0)
    return 'No replica is left that is both alive and in sync, so nothing can be written or read.';
  const effect =
    isr.length < minIsr
      ? `The ISR is smaller than the min ISR of ${minIsr}, so the high watermark stands still, and writes at acks=all are refused.`
      : `From now on, a write at acks=all and the high watermark wait for ${formatNodes(isr)}.`;
  if (before.length === 0)
    return `The ISR starts again from the winner of the election. Other replicas join once their logs match it. ${effect}`;
  if (removed.length === 0)
    return `The follower has stored every record below the high watermark, so it could take over without a loss. ${effect}`;
  const behindMs = fields[`behindMs.${removed[0]}`];
  const cause =
    behindMs === undefined
      ? `The ISR has only replicas that keep up with the leader, and ${formatNodes(removed)} cannot.`
      : `The leader had waited for ${formatNodes(removed)} for ${formatMs(Number(behindMs))}, which is more than the lag limit, and asked the controller to remove ${removed.length === 1 ? 'it' : 'them'}.`;
  return `${cause} ${effect}`;
}

/** Takes a field such as `1: epoch 4 end 100, 3: epoch 3 end 120 suspect`. */
function listReports(reports = ''): string {
  const text = reports
    .replaceAll(/(\d+): epoch (\d+) end (\d+)/g, 'node $1 has reached offset $3 in epoch $2')
    .replaceAll(' suspect', ' but may have lost records');
  return text || 'none';
}
