/**
 * An election that an operator asks for: a planned move while all is well, a preview of what each
 * candidate would lose, or an unclean election, which says what it cost and keeps the bytes cut off.
 */
import { isLeaving, mayBePlannedLeader } from '../../../proto/metadata/eligibility.ts';
import type { HostedPartition, MetadataImage } from '../../../proto/metadata/image.ts';
import { type PartitionState, record } from '../../../proto/metadata/records.ts';
import type { NodeId, PartitionNumber } from '../../../proto/model/ids.ts';
import { decided, type Outcome, type Refused, refused } from './decision.ts';
import {
  compareAnswers,
  type ElectionRound,
  mayEndCleanly,
  type RoundAnswer,
  withCopiedEpochs,
} from './election-round.ts';
import { electedState } from './elections.ts';
import { findPartition } from './lookup.ts';
import { askHandOver, takeBackHandOver } from './moves.ts';
import { subjectOf, without } from './partition-step.ts';
import { electionOf, type OpenRound, type RoundsState, roundOf } from './rounds.ts';
import type { Shunned } from './successor.ts';

export interface ElectLeader {
  readonly topic: string;
  readonly partition: PartitionNumber;
  /** The wanted leader; the preferred one if absent. */
  readonly leader?: NodeId | undefined;
  /** Accept the loss that a dry run printed. */
  readonly unclean: boolean;
  readonly dryRun: boolean;
  /** Those that the loss was accepted with: without one of them it may be greater. */
  readonly expectedCandidates?: readonly NodeId[];
}

/** What would be missing if this replica led. */
export interface LossPreview {
  readonly nodeId: NodeId;
  readonly verifiedEpoch: number;
  readonly storedEnd: number;
  /** Compared with the greatest answer; what nobody who answered has cannot be counted. */
  readonly recordsLostAtLeast: number;
  readonly suspect: boolean;
  readonly why: string;
}

export interface ElectionAnswer {
  /** None while there is a leader: then nothing is lost. */
  readonly candidates: readonly LossPreview[];
  /** Of a dry run while there is a leader: why it would not hand over. */
  readonly hindrance?: string | undefined;
}

const noLoss: ElectionAnswer = { candidates: [] };

/** Decides an operator's election. */
export function decideElectLeader(
  image: MetadataImage,
  rounds: RoundsState,
  request: ElectLeader,
): Outcome<ElectionAnswer> {
  const hosted = findPartition(image, request.topic, request.partition);
  if ('code' in hosted) return hosted;
  const { topic, partition } = hosted;
  const { leader } = request;
  if (leader !== undefined && !partition.replicas.includes(leader)) {
    const replicas = partition.replicas.join(', ');
    return refused(
      'INVALID_REQUEST',
      `${subjectOf(hosted)} has no replica on broker ${leader}; it has them on ${replicas}`,
    );
  }
  if (partition.leader !== undefined) return planned(image, hosted, request, rounds.shunned);
  const round = roundOf(rounds, topic.topicId, partition.partition);
  const election = round === undefined ? undefined : electionOf(rounds, image, round, hosted);
  const answers = election?.answers.map(withCopiedEpochs) ?? [];
  const preview = previewOf(hosted, answers);
  if (request.dryRun) return decided({ candidates: preview });
  const subject = subjectOf(hosted);
  const answered = answers.map(({ nodeId }) => nodeId);
  if (!request.unclean || round === undefined) {
    return refused(
      'LEADER_NOT_AVAILABLE',
      `${subject} waits for its replicas; see what each has with a dry run`,
      { answered: answered.join(','), isr: partition.isr.join(',') },
    );
  }
  const expected = request.expectedCandidates ?? [];
  const silent = without(expected, answered).join(',');
  if (silent !== '') {
    const text = `${subject}: broker ${silent} has not answered, and is not given up; see what is left with a dry run`;
    return refused('INVALID_REQUEST', text, { silent });
  }
  // Who names those that have to take part has given up the others.
  const isGivenUp = round.isOverdue && expected.length > 0;
  return (
    (election && needless(subject, election, request, isGivenUp)) ??
    unclean(hosted, round, answers, leader ?? greatest(answers)?.nodeId, preview)
  );
}

/** The refusal where the round may end without a loss. Clients wait it out, and are then told who leads. */
function needless(
  subject: string,
  election: ElectionRound,
  { leader }: ElectLeader,
  isGivenUp: boolean,
): Refused | undefined {
  const answered = election.answers.map(({ nodeId }) => nodeId);
  const text = `${subject} needs no unclean election`;
  if (mayEndCleanly({ ...election, reachable: answered }))
    return refused('LEADER_NOT_AVAILABLE', `${text}: those that have answered suffice`);
  if (isGivenUp || !mayEndCleanly(election)) return undefined;
  // None that is down is suggested: it may only restart.
  const awaited = without(election.reachable, answered).join(',');
  const wanted = leader === undefined ? '' : ` --leader ${leader}`;
  const command = `highwater cluster elect ${subject} --unclean${wanted} --without ${awaited}`;
  const hint = answered.length === 0 ? '' : `. To lose what only that has: ${command}`;
  const message = `${text} if broker ${awaited} answers, which runs${hint}`;
  return refused('LEADER_NOT_AVAILABLE', message, { awaited });
}

function planned(
  image: MetadataImage,
  hosted: HostedPartition,
  request: ElectLeader,
  shunned: Shunned,
): Outcome<ElectionAnswer> {
  const { partition } = hosted;
  const { leader, successor } = partition;
  // Who accepts a loss wants any leader: one came back since the dry run, and the preferred one may be gone for good.
  const wanted = request.leader ?? (request.unclean ? undefined : partition.replicas[0]);
  if (wanted === undefined || (wanted === leader && successor === undefined))
    return decided(noLoss);
  const hindrance = hindranceOf(image, hosted, wanted);
  if (request.dryRun) return decided({ ...noLoss, hindrance });
  const subject = `${subjectOf(hosted)}: broker ${wanted}`;
  const { intent } = image.brokers.get(wanted) ?? {};
  // Clients wait out an ineligible replica; what an operator has decided does not pass by itself.
  if (intent === 'drain' || intent === 'remove') {
    const text = `${subject} ${hindrance}${intent === 'drain' ? '; undo that first' : ''}`;
    return refused('INVALID_REQUEST', text, { nodeId: wanted, intent });
  }
  if (hindrance !== undefined || !partition.isr.includes(wanted)) {
    const facts = { nodeId: wanted, isr: partition.isr.join(',') };
    return refused('INELIGIBLE_REPLICA', `${subject} ${hindrance ?? 'is not in sync'}`, facts);
  }
  if (successor === wanted) return decided(noLoss);
  if (wanted === leader && successor !== undefined) {
    const reason = 'an operator wants the leader to stay';
    const { records, events } = takeBackHandOver(image, hosted, { successor, reason }, shunned);
    return decided(noLoss, records, events);
  }
  const { record: asked, event } = askHandOver(hosted, wanted, 'asked for by an operator');
  return decided(noLoss, [asked], [event]);
}

/** Why a replica gets no lead, in sync or not. */
function hindranceOf(
  image: MetadataImage,
  { partition }: HostedPartition,
  node: NodeId,
): string | undefined {
  if (mayBePlannedLeader(image, partition, node)) return undefined;
  const { intent, state } = image.brokers.get(node) ?? {};
  if (intent === 'drain') return 'is drained';
  if (intent === 'remove') return 'is being removed';
  if (isLeaving(partition, node)) return 'is about to lose its replica';
  return state === 'stopping' ? 'is stopping' : 'is fenced';
}

function unclean(
  hosted: HostedPartition,
  round: OpenRound,
  answers: readonly RoundAnswer[],
  ...[wanted, preview]: [NodeId | undefined, readonly LossPreview[]]
): Outcome<ElectionAnswer> {
  const { topic, partition } = hosted;
  const subject = subjectOf(hosted);
  const answer = answers.find(({ nodeId }) => nodeId === wanted);
  if (answer === undefined) {
    const answered = answers.map(({ nodeId }) => nodeId).join(',');
    const why =
      answers.length === 0
        ? 'no replica has answered; one has to be up to be elected'
        : `broker ${wanted} has not answered; these have: ${answered}`;
    return refused('INELIGIBLE_REPLICA', `${subject}: ${why}`, { answered });
  }
  const { nodeId: leader, brokerEpoch } = answer;
  const state = electedState(hosted, {
    kind: 'elected',
    leader,
    brokerEpoch,
    isr: [leader],
    elr: [],
    semiSyncMembers: [],
    isUnclean: true,
  });
  const lost = preview.find(({ nodeId }) => nodeId === leader)?.recordsLostAtLeast ?? 0;
  const evidence = {
    leader,
    leaderEpoch: round.leaderEpoch,
    recordsLostAtLeast: lost,
    storedEnd: answer.storedEnd,
    isr: partition.isr.join(','),
    elr: partition.elr.join(','),
    lastKnownElr: partition.lastKnownElr.join(','),
  };
  const event = {
    kind: 'unclean-election',
    subject,
    reason: 'an operator accepted the loss',
    evidence,
  } as const;
  const elected = record('partitionElected', { topicId: topic.topicId, state });
  return decided({ candidates: preview }, [elected], [event]);
}

function previewOf(hosted: HostedPartition, answers: readonly RoundAnswer[]): LossPreview[] {
  const { partition } = hosted;
  const best = greatest(answers);
  return answers.map((answer) => {
    const { nodeId, verifiedEpoch, storedEnd, isSuspect } = answer;
    const suspect = isSuspect || partition.suspects.includes(nodeId);
    const why = suspect ? 'its storage may lack what it had' : standingOf(partition, nodeId);
    const recordsLostAtLeast = lackedBy(answer, best ?? answer);
    return { nodeId, verifiedEpoch, storedEnd, recordsLostAtLeast, suspect, why };
  });
}

function standingOf(partition: PartitionState, node: NodeId): string {
  const { isr, elr, roundPurpose, semiSyncMembers } = partition;
  // The sets of a recovered quorum may be outdated either way, and its round does not believe them.
  if (roundPurpose === 'operator') return 'whether it was in sync is lost with the quorum';
  if (!isr.includes(node) && !elr.includes(node)) return 'was not in sync';
  if (partition.unconfirmed.includes(node))
    return 'restarted uncleanly and may have lost the end of its log';
  // Where a member has answered, those are what a round still waits for.
  const but = semiSyncMembers.length > 0 ? ', but may lack writes at semi-sync' : '';
  return `has what was acknowledged at acks=all${but}`;
}

function greatest(answers: readonly RoundAnswer[]): RoundAnswer | undefined {
  return answers.reduce<RoundAnswer | undefined>(
    (best, answer) => (best === undefined || compareAnswers(answer, best) > 0 ? answer : best),
    undefined,
  );
}

/** Who has not reached an epoch has none of its records, however long its log is. */
function lackedBy({ verifiedEpoch, storedEnd }: RoundAnswer, best: RoundAnswer): number {
  const { lastEpoch = verifiedEpoch, lastEpochStart = storedEnd } = best;
  const sharedEnd = lastEpoch > verifiedEpoch ? Math.min(storedEnd, lastEpochStart) : storedEnd;
  return Math.max(0, best.storedEnd - sharedEnd);
}
