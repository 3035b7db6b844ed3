/**
 * When an election round of one partition is decided, and for whom (rule 6.5).
 *
 * A round begins with the committed record "epoch + 1, no leader". Each replica that applied it
 * promised to take nothing from a lower epoch, and answers with its verified epoch and stored end.
 *
 * Why it is safe: a record acknowledged at `all` is stored by the whole ISR of its time, so any member
 * of ISR ∪ ELR that kept its storage has it, and no replica without it has an answer that is as
 * great. A record acknowledged at `semi-sync` is stored by k semi-sync members; with fewer than k of
 * them missing, one holder has answered. A round that is not decided waits: nobody is fenced for
 * being slow, and no clock elects.
 *
 * A replica that restarted uncleanly is unconfirmed: it may have lost the end of its log without
 * knowing. Each level tolerates a number of such losses (min ISR − 1, or k − 1), so the election
 * waits for enough replicas that at least one of them must still hold every acknowledged record.
 */
import { isFromBeforeLoss } from '../../../proto/metadata/eligibility.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { BrokerEpoch, LeaderEpoch, Offset } from '../../../proto/model/offset.ts';
import { union, without } from './partition-step.ts';

/** An open round: the committed facts and what has been answered so far. */
export interface ElectionRound {
  /** In preference order: the successor of a planned move first, then the assigned order. */
  readonly replicas: readonly NodeId[];
  readonly isr: readonly NodeId[];
  readonly elr: readonly NodeId[];
  readonly semiSyncMembers: readonly NodeId[];
  /** The k in effect, under which everything acknowledged so far was acknowledged, or a smaller one. */
  readonly semiSyncReplicas: number;
  readonly minInsyncReplicas: number;
  /** Replicas whose storage may lack what it had; they count as missing until they have caught up. */
  readonly suspects: readonly NodeId[];
  /** Replicas that restarted uncleanly and have not been in the ISR since. */
  readonly unconfirmed: readonly NodeId[];
  /** At most one for each node, of the incarnation that is registered and alive. */
  readonly answers: readonly RoundAnswer[];
  /** Replicas whose answer may still come soon: registered, with a live session. */
  readonly reachable: readonly NodeId[];
  /** When it was first found decidable; undefined: not yet. Starts the grace. */
  readonly decidableSinceMs: number | undefined;
  readonly graceMs: number;
  /** After a lost quorum: who is eligible may have left the in-sync set in what was forgotten. */
  readonly hasStaleSets: boolean;
  /** After a lost quorum: what was acknowledged may be on none of the replicas that have answered. */
  readonly mayLackHolders: boolean;
  /** Of the last unclean election, if there was one. */
  readonly uncleanEpoch?: LeaderEpoch | undefined;
  /** What the topic says where all that is left is suspect. */
  readonly uncleanRecovery: 'wait' | 'longest';
}

/** One replica's answer to the promise. */
export interface RoundAnswer {
  readonly nodeId: NodeId;
  readonly brokerEpoch: BrokerEpoch;
  readonly verifiedEpoch: LeaderEpoch;
  readonly storedEnd: Offset;
  readonly isSuspect: boolean;
  /** Of its last record; undefined without one, and from a broker of an earlier version. */
  readonly lastEpoch?: LeaderEpoch | undefined;
  /** Where the records of that epoch begin. */
  readonly lastEpochStart?: Offset | undefined;
  /** Undefined from a broker of an earlier version. */
  readonly logStart?: Offset | undefined;
}

/**
 * `waiting`: not decidable; `waitingFor` is what to tell the operator. `grace`: decidable, the rest
 * may still answer; keep `sinceMs` and ask again. `elected`: commit it.
 */
export type RoundVerdict =
  | {
      readonly kind: 'waiting';
      /** The members of ISR ∪ ELR that responded may all lack a record acknowledged at `all`. */
      readonly lacksEligible: boolean;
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
      /** Acknowledged records may be missing: the electing record names the epoch as unclean. */
      readonly isUnclean: boolean;
    };

/** The rules of the round, each of which a test can switch off. */
export interface RoundRules {
  /** (a) A member of ISR ∪ ELR must have answered. */
  readonly needsIsrAnswer: boolean;
  /** (b) Fewer than k semi-sync members may be missing. */
  readonly needsSemiSyncMembers: boolean;
  /** The verified epoch is compared before the stored end. */
  readonly comparesEpochFirst: boolean;
  /** The greatest answer wins, not just any ISR member. */
  readonly greatestWins: boolean;
  /** Without a confirmed member of ISR ∪ ELR, min ISR members must respond. */
  readonly doubtsUnconfirmedElr: boolean;
  /** Unconfirmed semi-sync members count as missing until all members have responded. */
  readonly doubtsUnconfirmedSemiSync: boolean;
}

/** All rules hold. */
export const everyRoundRule: RoundRules = Object.freeze({
  needsIsrAnswer: true,
  needsSemiSyncMembers: true,
  comparesEpochFirst: true,
  greatestWins: true,
  doubtsUnconfirmedElr: true,
  doubtsUnconfirmedSemiSync: true,
});

/** Decides the round as of `nowMs`. Called at each answer, each change of sessions, and after the grace. */
export function decideRound(
  round: ElectionRound,
  nowMs: number,
  rules: RoundRules = everyRoundRule,
): RoundVerdict {
  const trusted = trustedIn(round);
  const waiting = waitingVerdict(
    round,
    trusted.map(({ nodeId }) => nodeId),
    rules,
  );
  if (waiting !== undefined) return uncleanVerdict(round, rules) ?? waiting;
  const outstanding = outstandingIn(round);
  const sinceMs = round.decidableSinceMs ?? nowMs;
  if (outstanding.length > 0 && nowMs < sinceMs + round.graceMs) {
    return { kind: 'grace', sinceMs, waitingFor: outstanding };
  }
  // Who comes later with more has to follow all the same, and keeps aside what is cut off.
  return elect(round, greatest(round, electable(round, trusted), rules), round.mayLackHolders);
}

/**
 * A deletion of records waits for the members of the sets alone (rule B3.4). Who is in none, and has what each of them
 * has deleted, would bring that back. To pass it over is safe: the round is decided without its answer too.
 */
function electable(round: ElectionRound, trusted: readonly RoundAnswer[]): readonly RoundAnswer[] {
  const { isr, elr, semiSyncMembers, hasStaleSets } = round;
  const members = trusted.filter(
    ({ nodeId }) =>
      isr.includes(nodeId) || elr.includes(nodeId) || semiSyncMembers.includes(nodeId),
  );
  if (hasStaleSets || members.length === 0) return trusted;
  const deletedTo = Math.min(...members.map(({ logStart = 0 }) => logStart));
  return trusted.filter(({ logStart = deletedTo }) => logStart >= deletedTo);
}

/** True if it is decided without a loss once the replicas that run have answered. */
export function mayEndCleanly(round: ElectionRound): boolean {
  const trusted = trustedIn(round);
  const hopedFor = without(outstandingIn(round), round.suspects);
  const nodes = [...trusted.map(({ nodeId }) => nodeId), ...hopedFor];
  return !round.hasStaleSets && waitingVerdict(round, nodes, everyRoundRule) === undefined;
}

/** Undefined if the answers of these replicas suffice. */
function waitingVerdict(
  round: ElectionRound,
  answered: readonly NodeId[],
  rules: RoundRules,
): RoundVerdict | undefined {
  const lacksEligible = rules.needsIsrAnswer && !coversAcksAll(round, answered, rules);
  const lacksSemiSync = rules.needsSemiSyncMembers && !coversSemiSync(round, answered, rules);
  if (answered.length > 0 && !lacksEligible && !lacksSemiSync) return undefined;
  const needed = union(
    lacksEligible ? [...round.isr, ...round.elr] : [],
    lacksSemiSync ? round.semiSyncMembers : [],
  );
  return { kind: 'waiting', lacksEligible, lacksSemiSync, waitingFor: without(needed, answered) };
}

/**
 * Whether one of the responders must hold every record acknowledged at `all`. Every member of
 * ISR ∪ ELR had them, and fewer than min ISR replicas may have lost storage.
 */
function coversAcksAll(
  round: ElectionRound,
  responders: readonly NodeId[],
  rules: RoundRules,
): boolean {
  const members = [...round.isr, ...round.elr];
  const present = members.filter((node) => responders.includes(node));
  if (present.length === 0) return false;
  if (!rules.doubtsUnconfirmedElr || confirmedAmong(round, present).length > 0) return true;
  return present.length >= round.minInsyncReplicas || allAccountedFor(round, members, responders);
}

/**
 * Whether one of the responders must hold every record acknowledged at `semi-sync`. Some k members
 * had each record. While one member is absent, it could be the only intact holder, so unconfirmed
 * members count as missing too. With none absent, at most k − 1 holders have lost the record.
 */
function coversSemiSync(
  round: ElectionRound,
  responders: readonly NodeId[],
  rules: RoundRules,
): boolean {
  const members = round.semiSyncMembers;
  const counted =
    !rules.doubtsUnconfirmedSemiSync || allAccountedFor(round, members, responders)
      ? responders
      : confirmedAmong(round, responders);
  const missing = without(members, counted).length;
  return missing === 0 || missing < round.semiSyncReplicas;
}

/**
 * Filters out unconfirmed replicas, except where the election does not wait for certainty: the
 * topic prefers availability, or the quorum was lost and its own time limits apply.
 */
function confirmedAmong(round: ElectionRound, nodes: readonly NodeId[]): readonly NodeId[] {
  if (round.uncleanRecovery === 'longest' || round.hasStaleSets) return nodes;
  return without(nodes, round.unconfirmed);
}

/** Whether every member has responded or is suspect, so that waiting longer cannot help. */
function allAccountedFor(
  round: ElectionRound,
  members: readonly NodeId[],
  responders: readonly NodeId[],
): boolean {
  return without(members, responders).every(
    (node) => round.suspects.includes(node) || round.answers.some(({ nodeId }) => nodeId === node),
  );
}

function trustedIn(round: ElectionRound): readonly RoundAnswer[] {
  return round.answers.filter((answer) => !isSuspect(round, answer));
}

function outstandingIn({ reachable, answers }: ElectionRound): readonly NodeId[] {
  return reachable.filter((node) => !answers.some(({ nodeId }) => nodeId === node));
}

/** Positive if `a` must win over `b`: what a later epoch verified holds all that was acknowledged. */
export function compareAnswers(
  a: RoundAnswer,
  b: RoundAnswer,
  rules: RoundRules = everyRoundRule,
): number {
  const byEpoch = rules.comparesEpochFirst ? a.verifiedEpoch - b.verifiedEpoch : 0;
  return byEpoch === 0 ? a.storedEnd - b.storedEnd : byEpoch;
}

/**
 * An answer as an unclean election counts it. A replica that is still catching up has verified none of the epochs
 * whose records it has copied: it would lose to one that has been away for long, and be cut to what that has.
 */
export function withCopiedEpochs(answer: RoundAnswer): RoundAnswer {
  const { verifiedEpoch, lastEpoch = verifiedEpoch } = answer;
  return lastEpoch > verifiedEpoch ? { ...answer, verifiedEpoch: lastEpoch } : answer;
}

/** The greatest answer; among equal ones the most preferred replica. */
function greatest(
  round: ElectionRound,
  answers: readonly RoundAnswer[],
  rules: RoundRules,
): RoundAnswer | undefined {
  let best: RoundAnswer | undefined;
  for (const node of round.replicas) {
    const answer = answers.find(({ nodeId }) => nodeId === node);
    if (answer === undefined) continue;
    if (!rules.greatestWins && round.isr.includes(node)) return answer;
    if (best === undefined || compareAnswers(answer, best, rules) > 0) best = answer;
  }
  return best;
}

/** The winner joins the ISR if it was outside; it holds everything that was acknowledged. */
function elect(
  round: ElectionRound,
  winner: RoundAnswer | undefined,
  isUnclean: boolean,
): RoundVerdict {
  if (winner === undefined) {
    return { kind: 'waiting', lacksEligible: true, lacksSemiSync: false, waitingFor: round.isr };
  }
  const { nodeId: leader, brokerEpoch } = winner;
  const unsettled = fromBeforeLoss(round);
  // After an unclean election nobody else is known to agree with the winner.
  const isr = isUnclean ? [leader] : union(without(round.isr, unsettled), [leader]);
  const isShort = !isUnclean && isr.length < round.minInsyncReplicas;
  const elr = isShort ? without(stillEligible(round, winner), unsettled) : [];
  const isUsed = round.semiSyncMembers.length > 0 && !isUnclean;
  const semiSyncMembers = isUsed ? union(round.semiSyncMembers, [leader]) : [];
  return { kind: 'elected', leader, brokerEpoch, isr, elr, semiSyncMembers, isUnclean };
}

/**
 * Who was elected uncleanly is in the sets before it has verified that epoch. If another wins by then, it follows as
 * a log from before the loss, and a compacted one is emptied for that: the next round must not believe it.
 */
function fromBeforeLoss({ answers, uncleanEpoch }: ElectionRound): readonly NodeId[] {
  const older = answers.filter(({ verifiedEpoch }) =>
    isFromBeforeLoss(verifiedEpoch, uncleanEpoch),
  );
  return older.map(({ nodeId }) => nodeId);
}

/** The next round believes any one of them: of stale sets only who has shown as much as the winner stays. */
function stillEligible(round: ElectionRound, winner: RoundAnswer): readonly NodeId[] {
  const others = round.elr.filter((node) => node !== winner.nodeId);
  if (!round.hasStaleSets) return others;
  const equals = round.answers.filter((answer) => compareAnswers(answer, winner) === 0);
  return others.filter((node) => equals.some(({ nodeId }) => nodeId === node));
}

/** Only where the topic says so, and only when every assigned replica has said what it has. */
function uncleanVerdict(round: ElectionRound, rules: RoundRules): RoundVerdict | undefined {
  if (round.uncleanRecovery !== 'longest') return undefined;
  const haveAll = round.replicas.every((node) =>
    round.answers.some(({ nodeId }) => nodeId === node),
  );
  if (!haveAll) return undefined;
  return elect(round, greatest(round, round.answers.map(withCopiedEpochs), rules), true);
}

function isSuspect(round: ElectionRound, answer: RoundAnswer): boolean {
  return answer.isSuspect || round.suspects.includes(answer.nodeId);
}
