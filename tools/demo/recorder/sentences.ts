/** Turns the events that nodes log into plain sentences. Routine events get none. */
import type { Candidate, Election, NarrationStyle } from '../../console/lesson-messages.ts';
import { explainEvent } from './explanations.ts';
import type { LoggedEvent } from './node-states.ts';
import { formatCount, formatMs, formatNodes, formatRecords, parseNodes } from './wording.ts';

export type Sentence = readonly [style: NarrationStyle, text: string, why?: string | undefined];

/** The partition that an event is about, such as `orders/0`. */
export function partitionOf({
  fields: { subject, topic, partition },
}: LoggedEvent): string | undefined {
  if (subject !== undefined) return subject.includes('/') ? subject : undefined;
  return topic === undefined || partition === undefined ? undefined : `${topic}/${partition}`;
}

/**
 * `node` is the node that logged the event, and `minIsr` is that of its partition. For `reporters`, see
 * {@link parseElection}.
 */
export function describeEvent(
  node: number,
  event: LoggedEvent,
  reporters: readonly number[] = [],
  minIsr = 1,
): Sentence | undefined {
  const sentence = sentenceOf(node, event, reporters);
  return sentence && [sentence[0], sentence[1], explainEvent(node, event, minIsr)];
}

function sentenceOf(
  node: number,
  event: LoggedEvent,
  reporters: readonly number[],
): Sentence | undefined {
  // Only the controller's events have a subject.
  if (event.fields['subject'] !== undefined) return describeControllerEvent(event, reporters);
  if (event.name === 'lease-lost')
    return ['event', `Node ${node} has lost touch with the controller, and its lease ends.`];
  if (event.name === 'quorum-stepped-down')
    return ['event', `Node ${node} stops being the active controller.`];
  // A node that logs too many events of one kind adds a summary with that name, but no partition.
  return partitionOf(event) === undefined ? undefined : describeReplicaEvent(node, event);
}

function describeReplicaEvent(node: number, { name, fields }: LoggedEvent): Sentence | undefined {
  const { leaderEpoch, storedEnd, epochStart, logEnd, truncateTo } = fields;
  switch (name) {
    case 'electing':
      return [
        'event',
        `Node ${node} now rejects every epoch before ${leaderEpoch}, and reports that its log ends at offset ${formatCount(Number(storedEnd))}.`,
      ];
    case 'became-leader':
      if (leaderEpoch === '1') return undefined;
      return [
        'event',
        `Node ${node} starts to lead. Epoch ${leaderEpoch} begins at offset ${formatCount(Number(epochStart))}.`,
      ];
    case 'stepped-down':
      return ['event', `Node ${node} learns that epoch ${leaderEpoch} is over, and stops leading.`];
    case 'truncated':
    case 'committed-records-truncated': {
      const records = formatRecords(Number(logEnd) - Number(truncateTo));
      return [
        'loss',
        `Node ${node} truncates its log at offset ${formatCount(Number(truncateTo))}, removing ${records} that the leader does not have.`,
      ];
    }
    case 'semi-sync-degraded':
      return [
        'loss',
        `Node ${node} stops waiting for followers, and treats semi-sync as acks=leader.`,
      ];
    case 'semi-sync-recovered':
      return ['event', `Node ${node} has enough followers again, and resumes semi-sync.`];
    default:
      return undefined;
  }
}

function describeControllerEvent(
  event: LoggedEvent,
  reporters: readonly number[],
): Sentence | undefined {
  const { name, fields } = event;
  const node = fields['subject']?.split(' ')[1];
  const reason = reasonOf(event);
  const election = parseElection(event, reporters);
  if (election !== undefined)
    return [
      'election',
      `Node ${election.leader} is elected for epoch ${election.leaderEpoch}. ${election.explanation}`,
    ];
  switch (name) {
    case 'isr-changed':
      return describeIsrChange(event);
    case 'broker-fenced':
      if (reason === 'controlled shutdown')
        return ['event', `Node ${node} leads nothing any more, and may exit.`];
      return ['loss', `The controller declares node ${node} dead and fences it: ${reason}.`];
    case 'broker-unfenced':
      return ['event', `Node ${node} is back in the cluster.`];
    case 'broker-registered':
      if (!(Number(fields['suspects']) > 0)) return undefined;
      return ['loss', `Node ${node} has restarted, and may have lost records.`];
    case 'voter-storage-lost':
      return ['loss', `Node ${node} has lost its copy of the metadata, and can no longer vote.`];
    case 'broker-degraded':
      return ['loss', `The controller marks node ${node} as degraded, because ${reason}.`];
    case 'broker-on-probation':
      return ['event', `Node ${node} is put on probation, because ${reason}.`];
    case 'broker-restored':
      return ['event', `Node ${node} is no longer degraded, because ${reason}.`];
    case 'controller-elected':
      return ['election', `Node ${node} becomes the active controller, because ${reason}.`];
    case 'leadership-transfer-started':
      return ['event', `Leadership starts to move to node ${fields['successor']}.`];
    case 'election-waiting':
      return [
        'loss',
        `The election cannot finish: ${reason.replace('ISR or ELR member', 'in-sync or eligible replica')}.`,
      ];
    default:
      return undefined;
  }
}

function describeIsrChange(event: LoggedEvent): Sentence {
  const { fields } = event;
  const [before, isr, elr] = [
    parseNodes(fields['before']),
    parseNodes(fields['isr']),
    parseNodes(fields['elr']),
  ];
  const [removed] = before.filter((node) => !isr.includes(node));
  // The sentence before this one has said why the node was fenced.
  const reason = reasonOf(event).replace(/ \(.*\)$/, '');
  if (removed === undefined)
    return ['event', `The ISR grows to ${formatNodes(isr)}, because ${reason}.`];
  const [ms, records] = [fields[`behindMs.${removed}`], fields[`behindRecords.${removed}`]];
  return [
    'loss',
    [
      `The ISR ${isr.length === 0 ? 'becomes empty' : `shrinks to ${formatNodes(isr)}`}, because ${reason}.`,
      ms &&
        records &&
        `Node ${removed} was ${formatRecords(Number(records))} and ${formatMs(Number(ms))} behind.`,
      elr.includes(removed) &&
        `Node ${removed} stays eligible to lead, because nothing new is committed while the ISR is this small.`,
    ]
      .filter(Boolean)
      .join(' '),
  ];
}

/**
 * Returns undefined if the event is not an election. `reporters` are the nodes that have sent a
 * report for it, whether or not the controller had that report when it decided.
 */
export function parseElection(
  event: LoggedEvent,
  reporters: readonly number[] = [],
): Pick<Election, 'leader' | 'leaderEpoch' | 'candidates' | 'explanation'> | undefined {
  const { name, fields } = event;
  if (name !== 'leader-elected' && name !== 'unclean-election') return undefined;
  // For example, `1: epoch 4 end 100, 3: epoch 3 end 120 suspect`.
  const reports = (fields['reports'] ?? '').matchAll(/(\d+): epoch (\d+) end (\d+)( suspect)?/g);
  const candidates = Array.from(reports, ([, node, epoch, end, suspect]) => ({
    node: Number(node),
    verifiedEpoch: Number(epoch),
    storedEnd: Number(end),
    isSuspect: suspect !== undefined,
  })).sort((a, b) => a.node - b.node);
  const leader = Number(fields['leader']);
  const late = [...new Set(reporters)].filter((id) => !candidates.some(({ node }) => node === id));
  const explanation =
    name === 'unclean-election'
      ? 'The election is unclean: the winner may lack acknowledged records.'
      : explainWinner(leader, candidates, reasonOf(event) === 'planned') + explainLateReports(late);
  return { leader, leaderEpoch: Number(fields['leaderEpoch']), candidates, explanation };
}

/** Orders the better report first: by verified epoch, then by stored end. */
export function compareCandidates(a: Candidate, b: Candidate): number {
  return b.verifiedEpoch - a.verifiedEpoch || b.storedEnd - a.storedEnd;
}

function explainWinner(
  leader: number,
  candidates: readonly Candidate[],
  isPlanned: boolean,
): string {
  const winner = candidates.find(({ node }) => node === leader);
  const [rival] = candidates
    .filter(({ node, isSuspect }) => node !== leader && !isSuspect)
    .sort(compareCandidates);
  if (winner === undefined || rival === undefined)
    return 'Its log is the only intact one that the controller knew of when it decided.';
  if (compareCandidates(winner, rival) > 0)
    return `Node ${rival.node} had a better report, but was not eligible.`;
  if (winner.verifiedEpoch > rival.verifiedEpoch)
    return `Its log is the most recent: it reached epoch ${winner.verifiedEpoch}, and node ${rival.node} only epoch ${rival.verifiedEpoch}.`;
  if (winner.storedEnd > rival.storedEnd)
    return `Its log is the longest: it ends at offset ${formatCount(winner.storedEnd)}, and that of node ${rival.node} at ${formatCount(rival.storedEnd)}.`;
  const favourite = isPlanned ? 'was chosen to take over' : 'is earlier in the replica list';
  return `Its log is as long as that of node ${rival.node}, and a tie goes to the node that ${favourite}.`;
}

function explainLateReports(nodes: readonly number[]): string {
  if (nodes.length === 0) return '';
  return ` The ${nodes.length === 1 ? 'report' : 'reports'} of ${formatNodes(nodes)} arrived after the decision.`;
}

/** The controller logs its events as `subject: reason`. */
function reasonOf({ message, fields }: LoggedEvent): string {
  return message.slice(`${fields['subject']}: `.length);
}
