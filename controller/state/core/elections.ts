/** From decided rounds to the records that name a leader. */
import type { HostedPartition, MetadataImage, TopicImage } from '../../../proto/metadata/image.ts';
import {
  type MetadataRecord,
  type PartitionState,
  record,
} from '../../../proto/metadata/records.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Decided, decided, type EventDraft } from './decision.ts';
import type { RoundVerdict } from './election-round.ts';
import { stepped, subjectOf, without } from './partition-step.ts';
import { reassignmentSteps } from './reassignment.ts';
import { judgeRound, type OpenRound, type RoundsState } from './rounds.ts';

/** A round that lasts longer than this is worth an event. */
const tellAfterMs = 1000;

type Elected = Extract<RoundVerdict, { kind: 'elected' }>;
type Undecided = Exclude<RoundVerdict, Elected>;

/**
 * Judges these rounds and commits the ones that are decided, all in one change. A round that waits is
 * told once, with whom it waits for.
 */
export function decideElections(
  rounds: RoundsState,
  image: MetadataImage,
  candidates: Iterable<OpenRound>,
  nowMs: number,
): Decided<undefined> {
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  let topic: TopicImage | undefined;
  for (const round of candidates) {
    if (topic?.topicId !== round.topicId) topic = image.topics.get(round.topicId);
    const judged = judgeRound(rounds, { image, topic }, round, nowMs);
    if (judged === undefined) continue;
    const { hosted, verdict } = judged;
    if (verdict.kind === 'elected') {
      const state = electedState(hosted, verdict);
      records.push(record('partitionElected', { topicId: hosted.topic.topicId, state }));
      events.push(electionEvent(hosted, round, verdict, nowMs));
      // Asked again in the change that elects it, it would never take a write: that waits for the next balance.
      if (hosted.partition.successor !== undefined && verdict.leader === round.formerLeader)
        continue;
      const elected = { topic: hosted.topic, partition: state };
      const steps = reassignmentSteps(image, elected, { shunned: rounds.shunned });
      records.push(...steps.records);
      events.push(...steps.events);
    } else {
      const sinceMs = verdict.kind === 'grace' ? verdict.sinceMs : round.openedMs;
      const isOld = nowMs - sinceMs >= tellAfterMs;
      const event = isOld ? waitingEvent(hosted, round, verdict) : undefined;
      if (event !== undefined) events.push(event);
    }
  }
  return decided(undefined, records, events);
}

/** The partition with the winner as its leader. */
export function electedState(
  { topic, partition }: HostedPartition,
  verdict: Elected,
): PartitionState {
  const { leader, isr, elr, semiSyncMembers, isUnclean } = verdict;
  return stepped(topic, partition, {
    leader,
    isr,
    elr,
    // With a leader nobody is waited for any more.
    lastKnownElr: [],
    semiSyncMembers,
    semiSyncReplicas: semiSyncMembers.length === 0 ? 0 : partition.semiSyncReplicas,
    // What an uncleanly elected leader has is what the partition has.
    suspects: isUnclean ? without(partition.suspects, [leader]) : partition.suspects,
    uncleanEpoch: isUnclean ? partition.leaderEpoch : partition.uncleanEpoch,
    roundPurpose: 'unspecified',
    successor: undefined,
  });
}

function electionEvent(
  hosted: HostedPartition,
  round: OpenRound,
  verdict: Elected,
  nowMs: number,
): EventDraft {
  const { partition } = hosted;
  const { successor, roundPurpose } = partition;
  const isPassedOver = successor !== undefined && successor !== verdict.leader;
  return {
    kind: verdict.isUnclean ? 'unclean-election' : 'leader-elected',
    subject: subjectOf(hosted),
    reason: isPassedOver ? whyPassedOver(round, successor) : roundPurpose,
    evidence: {
      leader: verdict.leader,
      leaderEpoch: partition.leaderEpoch,
      answers: answersText(round),
      isr: verdict.isr.join(','),
      elr: verdict.elr.join(','),
      elapsedMs: nowMs - round.openedMs,
    },
  };
}

/** Whoever asked for a move has to learn that it ended elsewhere. */
function whyPassedOver({ answers }: OpenRound, successor: NodeId): string {
  const why = answers.has(successor) ? 'was not the best that answered' : 'did not answer in time';
  return `planned for broker ${successor}, which ${why}`;
}

function waitingEvent(
  hosted: HostedPartition,
  round: OpenRound,
  verdict: Undecided,
): EventDraft | undefined {
  const waitingFor = verdict.waitingFor.join(',');
  if (round.toldWaiting === waitingFor) return undefined;
  round.toldWaiting = waitingFor;
  return {
    kind: 'round-waiting',
    subject: subjectOf(hosted),
    reason: whyUndecided(hosted.partition, verdict),
    evidence: { waitingFor, answers: answersText(round), leaderEpoch: round.leaderEpoch },
  };
}

function whyUndecided({ isr, elr, unconfirmed }: PartitionState, verdict: Undecided): string {
  if (verdict.kind === 'grace') return 'others may have what the replicas that answered lack';
  if (isr.length + elr.length === 0)
    return 'no replica is known to have all that was acknowledged: only an unclean election goes on';
  const restarted = without(unconfirmed, verdict.waitingFor);
  if (restarted.length > 0)
    return `broker ${restarted.join(', ')} restarted uncleanly and may have lost the end of its log; waiting for broker ${verdict.waitingFor.join(', ')} to compare logs`;
  const { lacksEligible, lacksSemiSync } = verdict;
  const why = [
    ...(lacksEligible ? ['no eligible replica has answered'] : []),
    ...(lacksSemiSync ? ['too many semi-sync members are missing'] : []),
  ];
  return why.join(', ');
}

/** Such as `1: epoch 4 end 100 start 20, 3: epoch 3 end 120 suspect`. */
function answersText(round: OpenRound): string {
  let text = '';
  for (const answer of round.answers.values()) {
    const { nodeId, verifiedEpoch, storedEnd, isSuspect, logStart = 0 } = answer;
    text += `${text === '' ? '' : ', '}${nodeId}: epoch ${verifiedEpoch} end ${storedEnd}`;
    if (isSuspect) text += ' suspect';
    if (logStart > 0) text += ` start ${logStart}`;
  }
  return text;
}
