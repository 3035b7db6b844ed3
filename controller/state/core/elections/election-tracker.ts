/**
 * Tracks the partition elections in progress, collects replica reports, and turns decided elections
 * into records (rule elections-compare-logs). The rule that picks the winner is in `election.ts`.
 *
 * The start of an election is committed, but reports are kept only in memory. Brokers resend them
 * to every controller until the election ends, so a new active controller soon has them all. Grace
 * periods only wait for better reports. They never replace a required one.
 */
import type { PartitionElectionReport } from '../../../../proto/generated/highwater/peer/v1/control.ts';
import type { ImageDelta, PartitionChange } from '../../../../proto/metadata/delta.ts';
import {
  isStaying,
  partitionMinIsr,
  partitionSemiSyncReplicas,
} from '../../../../proto/metadata/eligibility.ts';
import type {
  HostedPartition,
  MetadataImage,
  TopicImage,
} from '../../../../proto/metadata/image.ts';
import {
  type MetadataRecord,
  type PartitionState,
  record,
} from '../../../../proto/metadata/records.ts';
import {
  type NodeId,
  type PartitionNumber,
  partitionKey,
  type TopicId,
} from '../../../../proto/model/ids.ts';
import type { BrokerEpoch, LeaderEpoch } from '../../../../proto/model/offset.ts';
import { type Decided, decided, type EventDraft } from '../decision.ts';
import { formatPartition, nextState, without } from '../partition-state.ts';
import { advanceReassignment } from '../reassignment.ts';
import {
  type ElectionInput,
  type ElectionReport,
  type ElectionVerdict,
  evaluateElection,
} from './election.ts';
import {
  type AvoidedBrokers,
  awaitsLeaderOrSuccessor,
  hasSuitableWinner,
  noAvoidedBrokers,
  preferenceOrder,
} from './successor.ts';

// The short grace periods below are extended by `travelMs`. Those of many seconds dwarf any distance.

/** How often every open election is re-evaluated. Thousands wait longer, to bound the cost. */
const evaluationIntervalMs = 1_000;
const evaluationIntervalMsPerElection = 0.25;
/**
 * How long to wait for the successor of a transfer. This covers a brief stall (rule failure-detection) but not a
 * session timeout, because the partition accepts no writes in the meantime.
 */
export const successorGraceMs = 500;
/** The longer wait for a successor that was late before, which might otherwise never win. */
export const slowGraceMs = 2_000;
/**
 * How long to wait while neither the old leader nor the successor has reported. It is finite
 * because a replica with a failed log never reports.
 */
export const holdersGraceMs = 10_000;
/**
 * Brokers report after applying a whole change, which takes longer the more elections it starts.
 * Without this allowance, a slightly faster broker would win all of a failed broker's partitions.
 */
const graceMsPerElection = 0.1;

/** In-memory state, rebuilt from the image and from resent reports. */
export interface ElectionTracker {
  /** How long an election with enough reports waits for the other live replicas. */
  readonly graceMs: number;
  readonly roundTripMs: (node: NodeId) => number;
  /** Brokers that lose ties. */
  readonly avoided: AvoidedBrokers;
  /** Successors that missed their grace period. Cleared when they next take over in time. */
  readonly slow: Set<NodeId>;
  readonly open: Map<string, OpenElection>;
  /** When all elections were last evaluated. Any broker change resets it. */
  lastEvaluatedMs: number;
  /** No election is due before this time. */
  nextDueMs: number;
}

/** Limits event-loop stalls: a decision runs in one tick, as does a broker's takeover of the partitions it won. */
const maxEvaluatedPerDecision = 1_000;

export interface OpenElection {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly leaderEpoch: LeaderEpoch;
  /** The previous leader, if this controller observed it. */
  readonly formerLeader: NodeId | undefined;
  /** When this controller learned of the election. */
  readonly openedMs: number;
  /** Open so long that live replicas that have not reported may never do so. */
  isOverdue: boolean;
  /** The latest report of each replica. */
  readonly reports: Map<NodeId, ElectionReport>;
  /** When the reports first sufficed, which starts the grace period. */
  decidableSinceMs: number | undefined;
  /** When to evaluate it next, such as at the end of its grace period. Otherwise infinity. */
  dueMs: number;
  /** The replicas listed in the last waiting event, to avoid repeating it. */
  loggedWaitingFor: string | undefined;
}

export function createElectionTracker(
  graceMs: number,
  avoided: AvoidedBrokers = noAvoidedBrokers,
  roundTripMs: ElectionTracker['roundTripMs'] = () => 0,
): ElectionTracker {
  return {
    graceMs,
    roundTripMs,
    avoided,
    slow: new Set(),
    open: new Map(),
    lastEvaluatedMs: 0,
    nextDueMs: Infinity,
  };
}

/** Updates the tracker from committed changes, which alone start and end elections. */
export function trackElections(elections: ElectionTracker, delta: ImageDelta, nowMs: number): void {
  if (delta.brokers.length > 0) elections.lastEvaluatedMs = -Infinity;
  for (const topicId of delta.deletedTopics) {
    for (const [key, election] of elections.open)
      if (election.topicId === topicId) elections.open.delete(key);
  }
  for (const { topic, partitions } of delta.topics) {
    for (const { before, after } of partitions) {
      // Fast path: most changes neither clear nor set the leader.
      if (after.leader !== undefined && before?.leader !== undefined) continue;
      const key = partitionKey(topic.topicId, after.partition);
      const election = elections.open.get(key);
      if (after.leader !== undefined) {
        elections.open.delete(key);
        if (election !== undefined)
          trackSlowSuccessor(elections, { before, after }, nowMs - election.openedMs);
      } else if (election?.leaderEpoch !== after.leaderEpoch) {
        elections.open.set(key, createOpenElection(topic.topicId, { before, after }, nowMs));
      }
    }
  }
}

function trackSlowSuccessor(
  { slow }: ElectionTracker,
  { before, after }: PartitionChange,
  tookMs: number,
): void {
  const successor = before?.successor;
  if (successor === undefined) return;
  const isLate = tookMs >= successorGraceMs;
  if (after.leader !== successor && isLate) slow.add(successor);
  if (after.leader === successor && !isLate) slow.delete(successor);
}

/** Stores one broker's reports and returns the elections that they affect. */
export function recordReports(
  elections: ElectionTracker,
  image: Pick<MetadataImage, 'brokers'>,
  from: { readonly nodeId: NodeId; readonly brokerEpoch: BrokerEpoch },
  reports: readonly PartitionElectionReport[],
): OpenElection[] {
  const { nodeId, brokerEpoch } = from;
  // Ignore an earlier incarnation, whose storage may since have been lost (rule broker-epochs-increase).
  if (image.brokers.get(nodeId)?.brokerEpoch !== brokerEpoch) return [];
  // Deduplicate, or a repeated report would decide the same election twice.
  const touched = new Set<OpenElection>();
  for (const report of reports) {
    const election = elections.open.get(partitionKey(report.topicId, report.partition));
    if (election === undefined || election.leaderEpoch !== report.leaderEpoch) continue;
    const { verifiedEpoch, storedEnd, suspect: isSuspect, lastEpoch, lastEpochStart } = report;
    election.reports.set(nodeId, {
      nodeId,
      brokerEpoch,
      verifiedEpoch,
      storedEnd,
      isSuspect,
      isRepairing: report.repairing,
      lastEpoch,
      lastEpochStart,
      logStart: report.logStart,
    });
    touched.add(election);
  }
  return [...touched];
}

export function scheduleEvaluation(
  elections: ElectionTracker,
  election: OpenElection,
  dueMs: number,
): void {
  election.dueMs = dueMs;
  elections.nextDueMs = Math.min(elections.nextDueMs, dueMs);
}

export function isFullEvaluationDue(
  { lastEvaluatedMs, open }: ElectionTracker,
  nowMs: number,
): boolean {
  const intervalMs = Math.max(evaluationIntervalMs, open.size * evaluationIntervalMsPerElection);
  return nowMs - lastEvaluatedMs >= intervalMs;
}

/**
 * Returns the elections to evaluate now. A full evaluation waits until the previous one is nearly
 * done, or it would never reach the last elections.
 */
export function dueElections(elections: ElectionTracker, nowMs: number): OpenElection[] {
  const due: OpenElection[] = [];
  elections.nextDueMs = Infinity;
  for (const election of elections.open.values()) {
    if (election.dueMs <= nowMs) due.push(election);
    else scheduleEvaluation(elections, election, election.dueMs);
  }
  if (due.length > maxEvaluatedPerDecision || !isFullEvaluationDue(elections, nowMs)) return due;
  elections.lastEvaluatedMs = nowMs;
  return [...new Set([...due, ...elections.open.values()])];
}

/** Returns undefined if the election is already over or superseded in `image`. */
function evaluateOpenElection(
  elections: ElectionTracker,
  { image, topic }: { readonly image: MetadataImage; readonly topic: TopicImage | undefined },
  election: OpenElection,
  nowMs: number,
): { readonly hosted: HostedPartition; readonly verdict: ElectionVerdict } | undefined {
  const partition = topic?.partitions.get(election.partition);
  if (topic === undefined || partition === undefined) return undefined;
  if (partition.leader !== undefined || partition.leaderEpoch !== election.leaderEpoch)
    return undefined;
  election.isOverdue = nowMs - election.openedMs >= holdersGraceMs;
  const hosted = { topic, partition };
  const input = buildElectionInput(elections, image, election, hosted);
  const verdict = evaluateElection(input, nowMs);
  if (verdict.kind === 'grace') {
    election.decidableSinceMs = verdict.sinceMs;
    scheduleEvaluation(elections, election, verdict.sinceMs + input.graceMs);
  }
  if (verdict.kind === 'waiting') election.decidableSinceMs = undefined;
  return { hosted, verdict };
}

/**
 * Builds the input of {@link evaluateElection}. Fenced brokers are neither counted nor waited for.
 * Nor are stopping brokers outside the ISR: winning would put them back in it, and a batched fence
 * would never finish (rule leave-isr-before-fencing).
 */
export function buildElectionInput(
  elections: ElectionTracker,
  image: MetadataImage,
  election: OpenElection,
  { topic, partition }: HostedPartition,
): ElectionInput {
  const live: NodeId[] = [];
  const reports: ElectionReport[] = [];
  for (const node of partition.replicas) {
    const broker = image.brokers.get(node);
    if (broker === undefined || broker.state === 'fenced') continue;
    if (broker.state === 'stopping' && !partition.isr.includes(node)) continue;
    live.push(node);
    const report = election.reports.get(node);
    if (report?.brokerEpoch === broker.brokerEpoch) reports.push(report);
  }
  const { successor } = partition;
  const awaitsSuccessor =
    successor !== undefined &&
    live.includes(successor) &&
    !reports.some(({ nodeId }) => nodeId === successor) &&
    election.formerLeader !== undefined &&
    // If the old leader is stopping or drained, any suitable replica will do.
    (isStaying(image, election.formerLeader) ||
      !hasSuitableWinner(image, partition, elections.avoided, reports));
  const graceMs = awaitsLeaderOrSuccessor([successor, election.formerLeader], live, reports)
    ? holdersGraceMs
    : gracePeriodMs(elections, awaitsSuccessor ? successor : undefined) +
      travelMs(elections, live, reports);
  return {
    replicas: preferenceOrder(image, partition, elections.avoided, election.formerLeader),
    isr: partition.isr,
    elr: partition.elr,
    semiSyncMembers: partition.semiSyncMembers,
    semiSyncReplicas: partition.semiSyncReplicas,
    minInsyncReplicas: partitionMinIsr(topic, partition),
    suspects: partition.suspects,
    unconfirmed: partition.unconfirmed,
    reports,
    decidableSinceMs: election.decidableSinceMs,
    ...(partition.electionCause === 'operator'
      ? recoveryInput({ topic, partition }, reports)
      : { reachable: live, graceMs, hasStaleSets: false, mayLackHolders: false }),
    uncleanEpoch: partition.uncleanEpoch,
    uncleanRecovery: topic.settings.uncleanRecovery,
  };
}

function gracePeriodMs(
  { graceMs, open, slow }: ElectionTracker,
  awaited: NodeId | undefined,
): number {
  if (awaited !== undefined) return slow.has(awaited) ? slowGraceMs : successorGraceMs;
  return Math.max(graceMs, Math.min(successorGraceMs, Math.floor(open.size * graceMsPerElection)));
}

/**
 * How much later than a local report the missing ones can arrive. The election has to reach their
 * brokers, perhaps through a standby controller. Without this allowance, the broker nearest to the
 * controller would win every partition, even against a longer log.
 */
function travelMs(
  { roundTripMs }: ElectionTracker,
  live: readonly NodeId[],
  reports: readonly ElectionReport[],
): number {
  const missing = live.filter((node) => !reports.some(({ nodeId }) => nodeId === node));
  return 2 * Math.max(0, ...missing.map(roundTripMs));
}

function createOpenElection(
  topicId: TopicId,
  { before, after }: PartitionChange,
  nowMs: number,
): OpenElection {
  // A snapshot may skip epochs, and the leader of an earlier one may lack later writes.
  const isNext = before?.leaderEpoch === after.leaderEpoch - 1;
  return {
    topicId,
    partition: after.partition,
    leaderEpoch: after.leaderEpoch,
    formerLeader: isNext ? before.leader : undefined,
    openedMs: nowMs,
    isOverdue: false,
    reports: new Map(),
    decidableSinceMs: undefined,
    dueMs: Infinity,
    loggedWaitingFor: undefined,
  };
}

export function findElection(
  elections: Pick<ElectionTracker, 'open'>,
  topicId: TopicId,
  partition: PartitionNumber,
): OpenElection | undefined {
  return elections.open.get(partitionKey(topicId, partition));
}

/** After a quorum recovery, how long to wait for replicas that may hold acknowledged records. */
const recoveryHoldersGraceMs = 30_000;
/**
 * After a quorum recovery, how long to wait for the remaining replicas, in case a lower min ISR or
 * a reassignment was lost too. All brokers start fenced, and live ones report within this time.
 */
const recoveryGraceMs = 5_000;

/** The first election after a quorum recovery waits for all replicas, even fenced ones. */
function recoveryInput(
  hosted: HostedPartition,
  reports: readonly ElectionReport[],
): Pick<ElectionInput, 'reachable' | 'graceMs' | 'hasStaleSets' | 'mayLackHolders'> {
  const mayLackHolders = lacksHolders(hosted, reports);
  const graceMs = mayLackHolders ? recoveryHoldersGraceMs : recoveryGraceMs;
  return { reachable: hosted.partition.replicas, graceMs, hasStaleSets: true, mayLackHolders };
}

/**
 * Whether the missing replicas could be the only holders of an acknowledged record. The last ISR
 * and any use of semi-sync are unknown, so a record may be on only min ISR or k replicas. An
 * existing replica without a verified epoch counts as missing, because a lost reassignment may have
 * deleted its log.
 */
function lacksHolders(
  { topic, partition }: HostedPartition,
  reports: readonly ElectionReport[],
): boolean {
  const { replicas, adding, suspects } = partition;
  const k = partitionSemiSyncReplicas(topic, partition);
  const holders = Math.min(partitionMinIsr(topic, partition), k === 0 ? Infinity : k);
  const trusted = reports.filter(
    ({ nodeId, isSuspect, verifiedEpoch }) =>
      !isSuspect && !suspects.includes(nodeId) && (verifiedEpoch > 0 || adding.includes(nodeId)),
  );
  return replicas.length - trusted.length >= holders;
}

/** An election that takes longer than this is reported in the event journal. */
const slowElectionMs = 1000;

type Elected = Extract<ElectionVerdict, { kind: 'elected' }>;
type Undecided = Exclude<ElectionVerdict, Elected>;

/**
 * Evaluates the given elections, and returns one change that completes all that are decided. Those
 * that exceed one decision stay due. A slow election produces an event whenever the set of replicas it waits for changes.
 */
export function decideElections(
  elections: ElectionTracker,
  image: MetadataImage,
  candidates: Iterable<OpenElection>,
  nowMs: number,
): Decided<undefined> {
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  let topic: TopicImage | undefined;
  let count = 0;
  for (const election of candidates) {
    if (++count > maxEvaluatedPerDecision) {
      scheduleEvaluation(elections, election, nowMs);
      continue;
    }
    election.dueMs = Infinity;
    if (topic?.topicId !== election.topicId) topic = image.topics.get(election.topicId);
    const evaluated = evaluateOpenElection(elections, { image, topic }, election, nowMs);
    if (evaluated === undefined) continue;
    const { hosted, verdict } = evaluated;
    if (verdict.kind === 'elected') {
      const state = electedState(hosted, verdict);
      records.push(record('partitionElected', { topicId: hosted.topic.topicId, state }));
      events.push(electionEvent(hosted, election, verdict, nowMs));
      // The old leader won its own transfer. Retrying in this change would never let it accept a
      // write, so leave that to the next leader rebalance.
      if (hosted.partition.successor !== undefined && verdict.leader === election.formerLeader)
        continue;
      const elected = { topic: hosted.topic, partition: state };
      const steps = advanceReassignment(image, elected, elections.avoided);
      records.push(...steps.records);
      events.push(...steps.events);
    } else {
      const sinceMs = verdict.kind === 'grace' ? verdict.sinceMs : election.openedMs;
      const isSlow = nowMs - sinceMs >= slowElectionMs;
      const event = isSlow ? waitingEvent(hosted, election, verdict) : undefined;
      if (event !== undefined) events.push(event);
    }
  }
  return decided(undefined, records, events);
}

/** Returns the partition state with the winner as leader. */
export function electedState(
  { topic, partition }: HostedPartition,
  verdict: Elected,
): PartitionState {
  const { leader, isr, elr, semiSyncMembers, isUnclean } = verdict;
  return nextState(topic, partition, {
    leader,
    isr,
    elr,
    lastKnownElr: [],
    semiSyncMembers,
    semiSyncReplicas: semiSyncMembers.length === 0 ? 0 : partition.semiSyncReplicas,
    // An unclean winner's log defines the partition, so it is no longer suspect.
    suspects: isUnclean ? without(partition.suspects, [leader]) : partition.suspects,
    uncleanEpoch: isUnclean ? partition.leaderEpoch : partition.uncleanEpoch,
    electionCause: 'unspecified',
    successor: undefined,
  });
}

function electionEvent(
  hosted: HostedPartition,
  election: OpenElection,
  verdict: Elected,
  nowMs: number,
): EventDraft {
  const { partition } = hosted;
  const { successor, electionCause } = partition;
  const isPassedOver = successor !== undefined && successor !== verdict.leader;
  return {
    kind: verdict.isUnclean ? 'unclean-election' : 'leader-elected',
    subject: formatPartition(hosted),
    reason: isPassedOver ? failedTransferReason(election, successor) : electionCause,
    details: {
      leader: verdict.leader,
      leaderEpoch: partition.leaderEpoch,
      reports: formatReports(election),
      isr: verdict.isr.join(','),
      elr: verdict.elr.join(','),
      elapsedMs: nowMs - election.openedMs,
    },
  };
}

function failedTransferReason({ reports }: OpenElection, successor: NodeId): string {
  const cause = reports.has(successor)
    ? 'did not have the best log'
    : 'did not report its log in time';
  return `leadership was to be transferred to broker ${successor}, which ${cause}`;
}

function waitingEvent(
  hosted: HostedPartition,
  election: OpenElection,
  verdict: Undecided,
): EventDraft | undefined {
  const waitingFor = verdict.waitingFor.join(',');
  if (election.loggedWaitingFor === waitingFor) return undefined;
  election.loggedWaitingFor = waitingFor;
  return {
    kind: 'election-waiting',
    subject: formatPartition(hosted),
    reason: waitingReason(hosted.partition, verdict),
    details: { waitingFor, reports: formatReports(election), leaderEpoch: election.leaderEpoch },
  };
}

function waitingReason({ isr, elr, unconfirmed }: PartitionState, verdict: Undecided): string {
  if (verdict.kind === 'grace')
    return 'waiting for replicas that may have more data than those that have reported';
  if (isr.length + elr.length === 0)
    return 'no replica is known to have all acknowledged records; an unclean election is required';
  const restarted = without(unconfirmed, verdict.waitingFor);
  if (restarted.length > 0)
    return `broker ${restarted.join(', ')} restarted uncleanly and may have lost the end of its log; waiting for broker ${verdict.waitingFor.join(', ')} to compare logs`;
  const { lacksAcksAll, lacksSemiSync } = verdict;
  const cause = [
    ...(lacksAcksAll ? ['no ISR or ELR member has reported its log'] : []),
    ...(lacksSemiSync ? ['too many semi-sync members are missing'] : []),
  ];
  return cause.join(', ');
}

/** Example: `1: epoch 4 end 100 start 20, 3: epoch 3 end 120 suspect`. */
function formatReports(election: OpenElection): string {
  let text = '';
  for (const report of election.reports.values()) {
    const { nodeId, verifiedEpoch, storedEnd, isSuspect, logStart } = report;
    text += `${text === '' ? '' : ', '}${nodeId}: epoch ${verifiedEpoch} end ${storedEnd}`;
    if (isSuspect) text += ' suspect';
    if (logStart > 0) text += ` start ${logStart}`;
  }
  return text;
}
