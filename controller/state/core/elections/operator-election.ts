/**
 * The ElectLeader admin request. If the partition has a leader, it starts a leadership transfer.
 * Otherwise it previews the data that each candidate would lose, or forces an unclean election.
 */
import { isLeaving, mayReceiveLeadership } from '../../../../proto/metadata/eligibility.ts';
import type { HostedPartition, MetadataImage } from '../../../../proto/metadata/image.ts';
import { type PartitionState, record } from '../../../../proto/metadata/records.ts';
import type { NodeId, PartitionNumber } from '../../../../proto/model/ids.ts';
import { decided, findPartition, type Outcome, type Rejection, rejected } from '../decision.ts';
import { formatPartition, without } from '../partition-state.ts';
import {
  compareReports,
  type ElectionInput,
  type ElectionReport,
  mayEndCleanly,
  withCopiedEpochs,
} from './election.ts';
import {
  buildElectionInput,
  type ElectionTracker,
  electedState,
  findElection,
  type OpenElection,
} from './election-tracker.ts';
import type { AvoidedBrokers } from './successor.ts';
import { cancelTransfer, startTransfer } from './transfers.ts';

interface ElectLeader {
  readonly topic: string;
  readonly partition: PartitionNumber;
  /** Defaults to the preferred leader, or to the best log in an unclean election. */
  readonly leader?: NodeId | undefined;
  /** Accept data loss. */
  readonly unclean: boolean;
  readonly dryRun: boolean;
  /** The candidates that the operator saw. The request fails unless all of them have reported. */
  readonly expectedCandidates?: readonly NodeId[];
}

/** The data that would be lost if this replica were elected. */
interface LossPreview {
  readonly nodeId: NodeId;
  readonly verifiedEpoch: number;
  readonly storedEnd: number;
  /** Relative to the best report. Records held only by absent replicas cannot be counted. */
  readonly minRecordsLost: number;
  readonly suspect: boolean;
  readonly reason: string;
}

interface ElectLeaderResult {
  /** Empty if the partition has a leader. */
  readonly candidates: readonly LossPreview[];
  /** In a dry run on a partition with a leader: why leadership cannot be transferred. */
  readonly blockedReason?: string | undefined;
}

const noLoss: ElectLeaderResult = { candidates: [] };

export function decideElectLeader(
  image: MetadataImage,
  elections: ElectionTracker,
  request: ElectLeader,
): Outcome<ElectLeaderResult> {
  const hosted = findPartition(image, request.topic, request.partition);
  if ('code' in hosted) return hosted;
  const { topic, partition } = hosted;
  const { leader } = request;
  if (leader !== undefined && !partition.replicas.includes(leader)) {
    const replicas = partition.replicas.join(', ');
    return rejected(
      'INVALID_REQUEST',
      `${formatPartition(hosted)} has no replica on broker ${leader}; its replicas are on brokers ${replicas}`,
    );
  }
  if (partition.leader !== undefined)
    return decideTransfer(image, hosted, request, elections.avoided);
  const election = findElection(elections, topic.topicId, partition.partition);
  const input =
    election === undefined ? undefined : buildElectionInput(elections, image, election, hosted);
  const reports = input?.reports.map(withCopiedEpochs) ?? [];
  const preview = previewLoss(hosted, reports);
  if (request.dryRun) return decided({ candidates: preview });
  const subject = formatPartition(hosted);
  const reported = reports.map(({ nodeId }) => nodeId);
  if (!request.unclean || election === undefined) {
    return rejected(
      'LEADER_NOT_AVAILABLE',
      `${subject} has no leader and is waiting for its replicas; use a dry run to compare their logs`,
      { answered: reported.join(','), isr: partition.isr.join(',') },
    );
  }
  const expected = request.expectedCandidates ?? [];
  const silent = without(expected, reported).join(',');
  if (silent !== '') {
    const brokers = silent.includes(',') ? `brokers ${silent} have` : `broker ${silent} has`;
    const text = `${subject}: expected candidate ${brokers} not reported; use a dry run to see the remaining candidates`;
    return rejected('INVALID_REQUEST', text, { unresponsive: silent });
  }
  // By listing the candidates, the operator accepts losing the data of all other replicas.
  const excludesOthers = election.isOverdue && expected.length > 0;
  return (
    (input && rejectIfCleanPossible(subject, input, request, excludesOthers)) ??
    decideUncleanElection(hosted, election, reports, leader ?? bestReport(reports)?.nodeId, preview)
  );
}

/** Rejects an unclean election if a clean one is still possible. Clients retry until it ends. */
function rejectIfCleanPossible(
  subject: string,
  input: ElectionInput,
  { leader }: ElectLeader,
  excludesOthers: boolean,
): Rejection | undefined {
  const reported = input.reports.map(({ nodeId }) => nodeId);
  const text = `${subject} does not need an unclean election`;
  if (mayEndCleanly({ ...input, reachable: reported }))
    return rejected(
      'LEADER_NOT_AVAILABLE',
      `${text}: enough replicas have reported for a clean one`,
    );
  if (excludesOthers || !mayEndCleanly(input)) return undefined;
  // Never suggest excluding a broker that is down, since it may just be restarting.
  const awaited = without(input.reachable, reported).join(',');
  const wanted = leader === undefined ? '' : ` --leader ${leader}`;
  const command = `highwater cluster elect ${subject} --unclean${wanted} --without ${awaited}`;
  const hint =
    reported.length === 0
      ? ''
      : `. To proceed without it and lose any records that only it has, run: ${command}`;
  const message = `${text} if broker ${awaited}, which is running, reports its log${hint}`;
  return rejected('LEADER_NOT_AVAILABLE', message, { awaited });
}

function decideTransfer(
  image: MetadataImage,
  hosted: HostedPartition,
  request: ElectLeader,
  avoided: AvoidedBrokers,
): Outcome<ElectLeaderResult> {
  const { partition } = hosted;
  const { leader, successor } = partition;
  // An unclean request is satisfied by any leader. The preferred one may never return.
  const wanted = request.leader ?? (request.unclean ? undefined : partition.replicas[0]);
  if (wanted === undefined || (wanted === leader && successor === undefined))
    return decided(noLoss);
  const blockedReason = transferBlocker(image, hosted, wanted);
  if (request.dryRun) return decided({ ...noLoss, blockedReason });
  const subject = `${formatPartition(hosted)}: broker ${wanted}`;
  const { intent, degradation } = image.brokers.get(wanted) ?? {};
  // Clients retry INELIGIBLE_REPLICA, but a drain or removal does not end by itself.
  if (intent === 'drain' || intent === 'remove') {
    const text = `${subject} ${blockedReason}${intent === 'drain' ? '; undo that first' : ''}`;
    return rejected('INVALID_REQUEST', text, { nodeId: wanted, intent });
  }
  // Nor does a probation end soon enough for a retry.
  if (degradation !== undefined)
    return rejected('INVALID_REQUEST', `${subject} ${blockedReason}`, {
      nodeId: wanted,
      degraded: degradation.cause,
    });
  if (blockedReason !== undefined || !partition.isr.includes(wanted)) {
    const details = { nodeId: wanted, isr: partition.isr.join(',') };
    return rejected(
      'INELIGIBLE_REPLICA',
      `${subject} ${blockedReason ?? 'is not in sync'}`,
      details,
    );
  }
  if (successor === wanted) return decided(noLoss);
  if (wanted === leader && successor !== undefined) {
    const reason = 'an operator chose to keep the current leader';
    const { records, events } = cancelTransfer(image, hosted, { successor, reason }, avoided);
    return decided(noLoss, records, events);
  }
  const { record: started, event } = startTransfer(hosted, wanted, 'requested by an operator');
  return decided(noLoss, [started], [event]);
}

/** Returns why a replica cannot receive leadership, regardless of whether it is in sync. */
function transferBlocker(
  image: MetadataImage,
  { partition }: HostedPartition,
  node: NodeId,
): string | undefined {
  const { intent, state, degradation } = image.brokers.get(node) ?? {};
  if (mayReceiveLeadership(image, partition, node))
    return (
      degradation && `is degraded (${degradation.cause}) and may lead again after its probation`
    );
  if (intent === 'drain') return 'is drained';
  if (intent === 'remove') return 'is being removed';
  if (isLeaving(partition, node)) return 'is being removed from the partition by a reassignment';
  return state === 'stopping' ? 'is stopping' : 'is fenced';
}

function decideUncleanElection(
  hosted: HostedPartition,
  election: OpenElection,
  reports: readonly ElectionReport[],
  wanted: NodeId | undefined,
  preview: readonly LossPreview[],
): Outcome<ElectLeaderResult> {
  const { topic, partition } = hosted;
  const subject = formatPartition(hosted);
  const report = reports.find(({ nodeId }) => nodeId === wanted);
  if (report === undefined) {
    const reported = reports.map(({ nodeId }) => nodeId).join(',');
    const reason =
      reports.length === 0
        ? 'no replica has reported its log; start at least one of its brokers'
        : `broker ${wanted} has not reported its log; available candidates: ${reported}`;
    return rejected('INELIGIBLE_REPLICA', `${subject}: ${reason}`, { reported });
  }
  const { nodeId: leader, brokerEpoch } = report;
  const state = electedState(hosted, {
    kind: 'elected',
    leader,
    brokerEpoch,
    isr: [leader],
    elr: [],
    semiSyncMembers: [],
    isUnclean: true,
  });
  const lost = preview.find(({ nodeId }) => nodeId === leader)?.minRecordsLost ?? 0;
  const details = {
    leader,
    leaderEpoch: election.leaderEpoch,
    minRecordsLost: lost,
    storedEnd: report.storedEnd,
    isr: partition.isr.join(','),
    elr: partition.elr.join(','),
    lastKnownElr: partition.lastKnownElr.join(','),
  };
  const event = {
    kind: 'unclean-election',
    subject,
    reason: 'an operator accepted the data loss',
    details,
  } as const;
  const elected = record('partitionElected', { topicId: topic.topicId, state });
  return decided({ candidates: preview }, [elected], [event]);
}

function previewLoss(hosted: HostedPartition, reports: readonly ElectionReport[]): LossPreview[] {
  const { partition } = hosted;
  const best = bestReport(reports);
  return reports.map((report) => {
    const { nodeId, verifiedEpoch, storedEnd, isSuspect } = report;
    const suspect = isSuspect || partition.suspects.includes(nodeId);
    const reason = suspect
      ? 'its storage may have lost data'
      : describeCandidate(partition, nodeId);
    const minRecordsLost = countMissingRecords(report, best ?? report);
    return { nodeId, verifiedEpoch, storedEnd, minRecordsLost, suspect, reason };
  });
}

function describeCandidate(partition: PartitionState, node: NodeId): string {
  const { isr, elr, electionCause, semiSyncMembers } = partition;
  // After a quorum recovery, the recorded ISR and ELR may be wrong in either direction.
  if (electionCause === 'operator') return 'its ISR membership is unknown after a quorum recovery';
  if (!isr.includes(node) && !elr.includes(node)) return 'is not in the ISR or ELR';
  if (partition.unconfirmed.includes(node))
    return 'restarted uncleanly and may have lost the end of its log';
  // If an ISR or ELR member has reported, semi-sync writes are what the election still waits for.
  const caveat = semiSyncMembers.length > 0 ? ', but may lack semi-sync writes' : '';
  return `has all records acknowledged at acks=all${caveat}`;
}

function bestReport(reports: readonly ElectionReport[]): ElectionReport | undefined {
  return reports.reduce<ElectionReport | undefined>(
    (best, report) => (best === undefined || compareReports(report, best) > 0 ? report : best),
    undefined,
  );
}

/** A replica that has not reached an epoch has none of its records, however long its log is. */
function countMissingRecords(
  { verifiedEpoch, storedEnd }: ElectionReport,
  best: ElectionReport,
): number {
  const { lastEpoch = verifiedEpoch, lastEpochStart = storedEnd } = best;
  const sharedEnd = lastEpoch > verifiedEpoch ? Math.min(storedEnd, lastEpochStart) : storedEnd;
  return Math.max(0, best.storedEnd - sharedEnd);
}
