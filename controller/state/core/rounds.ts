/**
 * The open election rounds and what has been answered in them (rule 6.5).
 *
 * That a round is open is committed; the answers are not. Brokers tell them to every controller, and tell
 * them again until the round is decided, so that a successor that lacks some is soon told: a promise
 * given once can be told again.
 * Nothing here elects by time: the grace only waits for better answers than those that suffice.
 */
import type { ImageDelta, PartitionChange } from '../../../proto/metadata/delta.ts';
import { isStaying } from '../../../proto/metadata/eligibility.ts';
import type { HostedPartition, MetadataImage, TopicImage } from '../../../proto/metadata/image.ts';
import { minimumOf } from '../../../proto/metadata/partition-fault.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../../proto/model/ids.ts';
import type { BrokerEpoch, LeaderEpoch, Offset } from '../../../proto/model/offset.ts';
import {
  decideRound,
  type ElectionRound,
  everyRoundRule,
  type RoundAnswer,
  type RoundRules,
  type RoundVerdict,
} from './election-round.ts';
import { recoveryTerms } from './recovery-round.ts';
import { awaitsHolder, hasHeir, noneShunned, preference, type Shunned } from './successor.ts';

/** All rounds are judged this often. */
const judgeEveryMs = 1_000;
/**
 * How long a round waits for the successor that a move is made for: as long as a stall that is to move nothing
 * (rule 6.8). Not for its session: if it hangs, nothing is written meanwhile at any level.
 */
export const successorGraceMs = 500;
/** For one that was too late before: if it is slow and does not hang, it would be too late each time. */
export const slowGraceMs = 2_000;
/** For the first of a leader and its successor. Longer than any delay, and not for ever: logs that have failed never answer. */
export const holdersGraceMs = 10_000;
/**
 * A broker answers when it has applied the whole change, which takes the longer the more rounds it opens. Without
 * this the one that is a moment quicker would lead all that a lost broker led.
 */
const graceMsPerRound = 0.1;

/** Lives in memory: lost with the process, rebuilt from the image and by asking again. */
export interface RoundsState {
  /** How long a decidable round waits for the replicas that can still be reached. */
  readonly graceMs: number;
  readonly rules: RoundRules;
  /** Of equals they are elected last. */
  readonly shunned: Shunned;
  /** Successors that were waited for in vain, until they take over within the usual grace. */
  readonly slow: Set<NodeId>;
  readonly open: Map<string, OpenRound>;
  /** When every round was judged last; brokers that came or went make all of them due. */
  judgedMs: number;
  /** When the next grace is over, and its round to be judged again; infinite where none runs. */
  graceEndsMs: number;
}

/** One round, from the record that opened it to the one that decides it. */
export interface OpenRound {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly leaderEpoch: LeaderEpoch;
  /** Who led before it, if this controller saw that. */
  readonly formerLeader: NodeId | undefined;
  /** When this controller learned of it. */
  readonly openedMs: number;
  /** Open for longer than any delay when it was judged last: who runs and is still silent may stay so. */
  isOverdue: boolean;
  /** The latest answer of each replica; at most one for each. */
  readonly answers: Map<NodeId, RoundAnswer>;
  /** When it was first found decidable; starts the grace. */
  decidableSinceMs: number | undefined;
  /** What was last told about its waiting, so that it is told once. */
  toldWaiting: string | undefined;
}

/** What a broker answers for one partition. */
export interface PromiseAnswer {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly leaderEpoch: LeaderEpoch;
  readonly verifiedEpoch: LeaderEpoch;
  readonly storedEnd: Offset;
  readonly suspect: boolean;
  readonly lastEpoch?: LeaderEpoch | undefined;
  readonly lastEpochStart?: Offset | undefined;
  readonly logStart?: Offset | undefined;
}

export function createRounds(
  graceMs: number,
  rules: RoundRules = everyRoundRule,
  shunned: Shunned = noneShunned,
): RoundsState {
  return {
    graceMs,
    rules,
    shunned,
    slow: new Set(),
    open: new Map(),
    judgedMs: 0,
    graceEndsMs: Infinity,
  };
}

/** Follows the committed image: rounds begin and end by records alone. */
export function followRounds(rounds: RoundsState, delta: ImageDelta, nowMs: number): void {
  if (delta.brokers.length > 0) rounds.judgedMs = -Infinity;
  for (const topicId of delta.deletedTopics) {
    for (const [key, round] of rounds.open) if (round.topicId === topicId) rounds.open.delete(key);
  }
  for (const { topic, partitions } of delta.topics) {
    for (const { before, after } of partitions) {
      // Most changes have nothing to do with a round: it begins and ends with the loss of a leader.
      if (after.leader !== undefined && before?.leader !== undefined) continue;
      const key = keyOf(topic.topicId, after.partition);
      const round = rounds.open.get(key);
      if (after.leader !== undefined) {
        rounds.open.delete(key);
        if (round !== undefined) notePace(rounds, { before, after }, nowMs - round.openedMs);
      } else if (round?.leaderEpoch !== after.leaderEpoch) {
        rounds.open.set(key, begin(topic.topicId, { before, after }, nowMs));
      }
    }
  }
}

function notePace({ slow }: RoundsState, { before, after }: PartitionChange, tookMs: number): void {
  const successor = before?.successor;
  if (successor === undefined) return;
  const isLate = tookMs >= successorGraceMs;
  if (after.leader !== successor && isLate) slow.add(successor);
  if (after.leader === successor && !isLate) slow.delete(successor);
}

/** Takes the answers of one broker; returns the rounds that they belong to. */
export function takeAnswers(
  rounds: RoundsState,
  image: Pick<MetadataImage, 'brokers'>,
  from: { readonly nodeId: NodeId; readonly brokerEpoch: BrokerEpoch },
  answers: readonly PromiseAnswer[],
): OpenRound[] {
  const { nodeId, brokerEpoch } = from;
  // An earlier incarnation may have promised, and its storage may be gone since (rule B3.9).
  if (image.brokers.get(nodeId)?.brokerEpoch !== brokerEpoch) return [];
  // A message may answer a round twice; it is judged once, or it would be decided twice.
  const touched = new Set<OpenRound>();
  for (const answer of answers) {
    const round = rounds.open.get(keyOf(answer.topicId, answer.partition));
    if (round === undefined || round.leaderEpoch !== answer.leaderEpoch) continue;
    const { verifiedEpoch, storedEnd, suspect: isSuspect, lastEpoch, lastEpochStart } = answer;
    round.answers.set(nodeId, {
      nodeId,
      brokerEpoch,
      verifiedEpoch,
      storedEnd,
      isSuspect,
      lastEpoch,
      lastEpochStart,
      logStart: answer.logStart,
    });
    touched.add(round);
  }
  return [...touched];
}

/** Whether all rounds are judged: once a second, and after a broker came or went. */
export function isTimeToJudge({ judgedMs }: RoundsState, nowMs: number): boolean {
  return nowMs - judgedMs >= judgeEveryMs;
}

/** Rounds whose grace runs; when it is time, all of them. */
export function dueRounds(rounds: RoundsState, nowMs: number): OpenRound[] {
  const all = [...rounds.open.values()];
  rounds.graceEndsMs = Infinity;
  if (!isTimeToJudge(rounds, nowMs)) {
    return all.filter(({ decidableSinceMs }) => decidableSinceMs !== undefined);
  }
  rounds.judgedMs = nowMs;
  return all;
}

/** The image, and the round's topic in it, which is looked up once for all its rounds. */
export interface JudgedBy {
  readonly image: MetadataImage;
  readonly topic: TopicImage | undefined;
}

/** The verdict on a round by the image; undefined if the image has decided or outdated it. */
export function judgeRound(
  rounds: RoundsState,
  { image, topic }: JudgedBy,
  round: OpenRound,
  nowMs: number,
): { readonly hosted: HostedPartition; readonly verdict: RoundVerdict } | undefined {
  const partition = topic?.partitions.get(round.partition);
  if (topic === undefined || partition === undefined) return undefined;
  if (partition.leader !== undefined || partition.leaderEpoch !== round.leaderEpoch)
    return undefined;
  round.isOverdue = nowMs - round.openedMs >= holdersGraceMs;
  const hosted = { topic, partition };
  const election = electionOf(rounds, image, round, hosted);
  const verdict = decideRound(election, nowMs, rounds.rules);
  if (verdict.kind === 'grace') {
    round.decidableSinceMs = verdict.sinceMs;
    rounds.graceEndsMs = Math.min(rounds.graceEndsMs, verdict.sinceMs + election.graceMs);
  }
  if (verdict.kind === 'waiting') round.decidableSinceMs = undefined;
  return { hosted, verdict };
}

/**
 * The round as the election function wants it. A fenced broker has not caught up with the metadata or is
 * gone: its answer does not count, and it is not waited for. Nor does that of one that stops, where it is out of
 * the in-sync set: elected, it would be in again, and a fence of several steps would never come to its last (rule B3.8).
 */
export function electionOf(
  rounds: RoundsState,
  image: MetadataImage,
  round: OpenRound,
  { topic, partition }: HostedPartition,
): ElectionRound {
  const able: NodeId[] = [];
  const answers: RoundAnswer[] = [];
  for (const node of partition.replicas) {
    const broker = image.brokers.get(node);
    if (broker === undefined || broker.state === 'fenced') continue;
    if (broker.state === 'stopping' && !partition.isr.includes(node)) continue;
    able.push(node);
    const answer = round.answers.get(node);
    if (answer?.brokerEpoch === broker.brokerEpoch) answers.push(answer);
  }
  const { successor } = partition;
  const awaitsSuccessor =
    successor !== undefined &&
    able.includes(successor) &&
    !answers.some(({ nodeId }) => nodeId === successor) &&
    round.formerLeader !== undefined &&
    // For a leader that stops or is drained any other replica will do, and the first is the best.
    (isStaying(image, round.formerLeader) || !hasHeir(image, partition, rounds.shunned, answers));
  const graceMs = awaitsHolder([successor, round.formerLeader], able, answers)
    ? holdersGraceMs
    : graceOf(rounds, awaitsSuccessor ? successor : undefined);
  return {
    replicas: preference(image, partition, rounds.shunned, round.formerLeader),
    isr: partition.isr,
    elr: partition.elr,
    semiSyncMembers: partition.semiSyncMembers,
    semiSyncReplicas: partition.semiSyncReplicas,
    minInsyncReplicas: minimumOf(topic, partition),
    suspects: partition.suspects,
    unconfirmed: partition.unconfirmed,
    answers,
    decidableSinceMs: round.decidableSinceMs,
    ...(partition.roundPurpose === 'operator'
      ? recoveryTerms({ topic, partition }, answers)
      : { reachable: able, graceMs, hasStaleSets: false, mayLackHolders: false }),
    uncleanEpoch: partition.uncleanEpoch,
    uncleanRecovery: topic.settings.uncleanRecovery,
  };
}

function graceOf({ graceMs, open, slow }: RoundsState, awaited: NodeId | undefined): number {
  if (awaited !== undefined) return slow.has(awaited) ? slowGraceMs : successorGraceMs;
  return Math.max(graceMs, Math.min(successorGraceMs, Math.floor(open.size * graceMsPerRound)));
}

function begin(topicId: TopicId, { before, after }: PartitionChange, nowMs: number): OpenRound {
  // A snapshot may pass over epochs, and who led an earlier one may lack what was written since.
  const isNext = before?.leaderEpoch === after.leaderEpoch - 1;
  return {
    topicId,
    partition: after.partition,
    leaderEpoch: after.leaderEpoch,
    formerLeader: isNext ? before.leader : undefined,
    openedMs: nowMs,
    isOverdue: false,
    answers: new Map(),
    decidableSinceMs: undefined,
    toldWaiting: undefined,
  };
}

/** The round of a partition, if one is open. */
export function roundOf(
  rounds: Pick<RoundsState, 'open'>,
  topicId: TopicId,
  partition: PartitionNumber,
): OpenRound | undefined {
  return rounds.open.get(keyOf(topicId, partition));
}

function keyOf(topicId: TopicId, partition: PartitionNumber): string {
  return `${topicId}/${partition}`;
}
