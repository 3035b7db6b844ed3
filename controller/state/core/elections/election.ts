/**
 * Decides when a partition's leader election is complete, and who wins (rule elections-compare-logs).
 *
 * An election starts with a committed record that raises the leader epoch and clears the leader.
 * Each replica that applies it stops accepting data from lower epochs, and reports its verified
 * epoch and stored end offset. The best report wins.
 *
 * Why this is safe: a record acknowledged at `all` was stored by the whole ISR of its time. Every
 * member of ISR ∪ ELR with intact storage has it, and no replica without it has an equally good
 * report. A record acknowledged at `semi-sync` was stored by k semi-sync members, so if fewer than
 * k are missing, one of its holders has reported. Without enough reports the election waits. No
 * timeout overrides that, and no replica is fenced for being slow.
 *
 * A replica that restarted uncleanly is unconfirmed: it may have lost the end of its log without
 * knowing. Each level tolerates a number of such losses (min ISR − 1, or k − 1), so the election
 * waits for enough replicas that at least one of them must still hold every acknowledged record.
 */

import { predatesUncleanElection } from '../../../../proto/metadata/eligibility.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import type { BrokerEpoch, LeaderEpoch, Offset } from '../../../../proto/model/offset.ts';
import { union, without } from '../partition-state.ts';

/** The partition's committed state and the reports received so far. */
export interface ElectionInput {
  /** In order of preference, which breaks ties between equal reports. */
  readonly replicas: readonly NodeId[];
  readonly isr: readonly NodeId[];
  readonly elr: readonly NodeId[];
  readonly semiSyncMembers: readonly NodeId[];
  /** k: every record acknowledged at `semi-sync` is on at least this many members. */
  readonly semiSyncReplicas: number;
  readonly minInsyncReplicas: number;
  /** Replicas that may have lost data. They count as missing until they have caught up. */
  readonly suspects: readonly NodeId[];
  /** Replicas that restarted uncleanly and have not been in the ISR since. */
  readonly unconfirmed: readonly NodeId[];
  /** At most one per replica, from its registered and unfenced incarnation. */
  readonly reports: readonly ElectionReport[];
  /** Live replicas, whose reports may still arrive soon. */
  readonly reachable: readonly NodeId[];
  /** When the reports first sufficed, which starts the grace period. */
  readonly decidableSinceMs: number | undefined;
  readonly graceMs: number;
  /** After a quorum recovery: ELR members may have left the ISR in the lost history. */
  readonly hasStaleSets: boolean;
  /** After a quorum recovery: the replicas that reported may all lack acknowledged records. */
  readonly mayLackHolders: boolean;
  /** The leader epoch of the last unclean election, if any. */
  readonly uncleanEpoch?: LeaderEpoch | undefined;
  /** The topic's policy for when no safe leader is left. */
  readonly uncleanRecovery: 'wait' | 'longest';
}

/** One replica's description of its log. */
export interface ElectionReport {
  readonly nodeId: NodeId;
  readonly brokerEpoch: BrokerEpoch;
  /** The highest leader epoch whose start offset the stored log has reached. */
  readonly verifiedEpoch: LeaderEpoch;
  readonly storedEnd: Offset;
  readonly isSuspect: boolean;
  /** Its damaged batches may yet be repaired, after which it reports again with all of its log. */
  readonly isRepairing?: boolean | undefined;
  /** The epoch of the last record. Undefined for an empty log. */
  readonly lastEpoch?: LeaderEpoch | undefined;
  /** Where the records of that epoch begin. */
  readonly lastEpochStart?: Offset | undefined;
  readonly logStart: Offset;
}

/**
 * - `waiting`: more reports are required, from some of `waitingFor`.
 * - `grace`: the reports suffice, but better ones may arrive. Keep `sinceMs` and evaluate again.
 * - `elected`: commit this result.
 */
export type ElectionVerdict =
  | {
      readonly kind: 'waiting';
      /** The members of ISR ∪ ELR that responded may all lack a record acknowledged at `all`. */
      readonly lacksAcksAll: boolean;
      /** The semi-sync members that responded may all lack a record acknowledged at `semi-sync`. */
      readonly lacksSemiSync: boolean;
      readonly waitingFor: readonly NodeId[];
    }
  | { readonly kind: 'grace'; readonly sinceMs: number; readonly waitingFor: readonly NodeId[] }
  | {
      readonly kind: 'elected';
      readonly leader: NodeId;
      readonly brokerEpoch: BrokerEpoch;
      readonly isr: readonly NodeId[];
      readonly elr: readonly NodeId[];
      readonly semiSyncMembers: readonly NodeId[];
      /** Acknowledged records may be lost, so the epoch is recorded as unclean. */
      readonly isUnclean: boolean;
    };

/** Called after each report, after broker state changes, and when the grace period ends. */
export function evaluateElection(election: ElectionInput, nowMs: number): ElectionVerdict {
  const trusted = trustedReports(election);
  const waiting = waitingVerdict(
    election,
    trusted.map(({ nodeId }) => nodeId),
  );
  if (waiting !== undefined) return uncleanVerdict(election) ?? waiting;
  const outstanding = pendingReplicas(election);
  const sinceMs = election.decidableSinceMs ?? nowMs;
  if (outstanding.length > 0 && nowMs < sinceMs + election.graceMs) {
    return { kind: 'grace', sinceMs, waitingFor: outstanding };
  }
  // A replica that reports later with more data must still follow. It keeps a copy of what it
  // truncates after an unclean election.
  return elect(
    election,
    bestReport(election, electableReports(election, trusted)),
    election.mayLackHolders,
  );
}

/**
 * Skips a replica outside the ISR, ELR and semi-sync set if its log start offset is lower than all
 * of theirs. Record deletion waits only for those sets (rule join-isr-when-caught-up), so electing it would restore
 * deleted records. Skipping is safe, because the election does not depend on its report.
 */
function electableReports(
  election: ElectionInput,
  trusted: readonly ElectionReport[],
): readonly ElectionReport[] {
  const members = trusted.filter((report) => isMember(election, report));
  if (election.hasStaleSets || members.length === 0) return trusted;
  const deletedTo = Math.min(...members.map(({ logStart }) => logStart));
  return trusted.filter(({ logStart }) => logStart >= deletedTo);
}

/** Whether the election can finish without data loss once all live replicas have reported. */
export function mayEndCleanly(election: ElectionInput): boolean {
  const trusted = trustedReports(election);
  const expected = without(pendingReplicas(election), election.suspects);
  const nodes = [...trusted.map(({ nodeId }) => nodeId), ...expected];
  return !election.hasStaleSets && waitingVerdict(election, nodes) === undefined;
}

/** Returns undefined if the reports of these replicas suffice. */
function waitingVerdict(
  election: ElectionInput,
  reported: readonly NodeId[],
): ElectionVerdict | undefined {
  const lacksAcksAll = !coversAcksAll(election, reported);
  const lacksSemiSync = !coversSemiSync(election, reported);
  if (reported.length > 0 && !lacksAcksAll && !lacksSemiSync) return undefined;
  const needed = union(
    lacksAcksAll ? [...election.isr, ...election.elr] : [],
    lacksSemiSync ? election.semiSyncMembers : [],
  );
  return { kind: 'waiting', lacksAcksAll, lacksSemiSync, waitingFor: without(needed, reported) };
}

/**
 * Whether one of the responders must hold every record acknowledged at `all`. Every member of
 * ISR ∪ ELR had them, and fewer than min ISR replicas may have lost storage.
 */
function coversAcksAll(election: ElectionInput, responders: readonly NodeId[]): boolean {
  const members = [...election.isr, ...election.elr];
  const present = members.filter((node) => responders.includes(node));
  if (present.length === 0) return false;
  if (confirmedAmong(election, present).length > 0) return true;
  return (
    present.length >= election.minInsyncReplicas || allAccountedFor(election, members, responders)
  );
}

/**
 * Whether one of the responders must hold every record acknowledged at `semi-sync`. Some k members
 * had each record. While one member is absent, it could be the only intact holder, so unconfirmed
 * members count as missing too. With none absent, at most k − 1 holders have lost the record.
 */
function coversSemiSync(election: ElectionInput, responders: readonly NodeId[]): boolean {
  const members = election.semiSyncMembers;
  const counted = allAccountedFor(election, members, responders)
    ? responders
    : confirmedAmong(election, responders);
  const missing = without(members, counted).length;
  return missing === 0 || missing < election.semiSyncReplicas;
}

/**
 * Filters out unconfirmed replicas, except where the election does not wait for certainty: the
 * topic prefers availability, or the quorum was lost and its own time limits apply.
 */
function confirmedAmong(election: ElectionInput, nodes: readonly NodeId[]): readonly NodeId[] {
  if (election.uncleanRecovery === 'longest' || election.hasStaleSets) return nodes;
  return without(nodes, election.unconfirmed);
}

/**
 * Whether every member has responded or is suspect, so that waiting longer cannot help. It can while any
 * replica is repairing its log: that one may have what the members lack, or supply their batches.
 */
function allAccountedFor(
  election: ElectionInput,
  members: readonly NodeId[],
  responders: readonly NodeId[],
): boolean {
  const reporters = election.reports.map(({ nodeId }) => nodeId);
  return without(union(members, reporters), responders).every(
    (node) => election.suspects.includes(node) || hasFinalReport(election, node),
  );
}

function hasFinalReport({ reports }: ElectionInput, node: NodeId): boolean {
  return reports.some(({ nodeId, isRepairing }) => nodeId === node && isRepairing !== true);
}

function trustedReports(election: ElectionInput): readonly ElectionReport[] {
  return election.reports.filter((report) => !isSuspect(election, report));
}

function pendingReplicas({ reachable, reports }: ElectionInput): readonly NodeId[] {
  return reachable.filter((node) => !reports.some(({ nodeId }) => nodeId === node));
}

/**
 * Positive if `a` beats `b`. The epoch comes first, because a log verified in a later epoch holds
 * everything that was acknowledged before it.
 */
export function compareReports(a: ElectionReport, b: ElectionReport): number {
  const byEpoch = a.verifiedEpoch - b.verifiedEpoch;
  return byEpoch === 0 ? a.storedEnd - b.storedEnd : byEpoch;
}

/**
 * Adjusts a report for an unclean election. A replica that is still catching up has copied epochs
 * without verifying them. It would otherwise lose to a long-absent replica and be truncated.
 */
export function withCopiedEpochs(report: ElectionReport): ElectionReport {
  const { verifiedEpoch, lastEpoch = verifiedEpoch } = report;
  return lastEpoch > verifiedEpoch ? { ...report, verifiedEpoch: lastEpoch } : report;
}

/** Returns the best report. Ties go to the most preferred replica. */
function bestReport(
  election: ElectionInput,
  reports: readonly ElectionReport[],
): ElectionReport | undefined {
  let best: ElectionReport | undefined;
  for (const node of election.replicas) {
    const report = reports.find(({ nodeId }) => nodeId === node);
    if (report === undefined) continue;
    if (best === undefined || compareReports(report, best) > 0) best = report;
  }
  return best;
}

/** The winner joins the ISR if it was outside; it holds everything that was acknowledged. */
function elect(
  election: ElectionInput,
  winner: ElectionReport | undefined,
  isUnclean: boolean,
): ElectionVerdict {
  if (winner === undefined) {
    return { kind: 'waiting', lacksAcksAll: true, lacksSemiSync: false, waitingFor: election.isr };
  }
  const { nodeId: leader, brokerEpoch } = winner;
  const isBetter = (report: ElectionReport): boolean =>
    isMember(election, report) && compareReports(report, winner) > 0;
  invariant(
    isUnclean || (!isSuspect(election, winner) && !trustedReports(election).some(isBetter)),
    'a clean winner is trusted, and no member has reported a better log',
  );
  const outdated = replicasBeforeUncleanEpoch(election);
  // After an unclean election, no other replica is known to match the winner.
  const isr = isUnclean ? [leader] : union(without(election.isr, outdated), [leader]);
  const isBelowMinIsr = !isUnclean && isr.length < election.minInsyncReplicas;
  const elr = isBelowMinIsr ? without(stillEligible(election, winner), outdated) : [];
  const usesSemiSync = election.semiSyncMembers.length > 0 && !isUnclean;
  const semiSyncMembers = usesSemiSync ? union(election.semiSyncMembers, [leader]) : [];
  return { kind: 'elected', leader, brokerEpoch, isr, elr, semiSyncMembers, isUnclean };
}

/**
 * Lists the replicas that must leave the ISR and ELR. An unclean winner enters the ISR before it
 * has verified its epoch. If it is replaced before then, it follows with a log from before the data
 * loss, which is emptied if compacted. The next election must not rely on it.
 */
function replicasBeforeUncleanEpoch({ reports, uncleanEpoch }: ElectionInput): readonly NodeId[] {
  const older = reports.filter(({ verifiedEpoch }) =>
    predatesUncleanElection(verifiedEpoch, uncleanEpoch),
  );
  return older.map(({ nodeId }) => nodeId);
}

/**
 * The next election trusts any ELR member, so a stale ELR keeps only replicas equal to the winner.
 */
function stillEligible(election: ElectionInput, winner: ElectionReport): readonly NodeId[] {
  const others = election.elr.filter((node) => node !== winner.nodeId);
  if (!election.hasStaleSets) return others;
  const equals = election.reports.filter((report) => compareReports(report, winner) === 0);
  return others.filter((node) => equals.some(({ nodeId }) => nodeId === node));
}

/** Elects the longest log if the topic allows that and every assigned replica has reported. */
function uncleanVerdict(election: ElectionInput): ElectionVerdict | undefined {
  if (election.uncleanRecovery !== 'longest') return undefined;
  const haveAll = election.replicas.every((node) => hasFinalReport(election, node));
  if (!haveAll) return undefined;
  return elect(election, bestReport(election, election.reports.map(withCopiedEpochs)), true);
}

function isSuspect(election: ElectionInput, report: ElectionReport): boolean {
  return report.isSuspect || election.suspects.includes(report.nodeId);
}

function isMember(
  { isr, elr, semiSyncMembers }: ElectionInput,
  { nodeId }: ElectionReport,
): boolean {
  return isr.includes(nodeId) || elr.includes(nodeId) || semiSyncMembers.includes(nodeId);
}
