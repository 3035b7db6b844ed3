/** Read-only views of the Raft state for the driver and the rest of the controller. */
import type { NodeId } from '../../proto/model/ids.ts';
import type { LogIndex, Term } from '../../proto/model/offset.ts';
import { quorumContactAt } from './core/leader.ts';
import type { RaftState } from './core/state.ts';
import { activeConfigurations, latestConfiguration } from './core/step-context.ts';
import { nodeIdOf, type Voter, type VoterId } from './core/voter.ts';

export interface QuorumStatus {
  /** The monotonic time at which this status was taken. */
  readonly now: number;
  readonly role: 'follower' | 'pre-candidate' | 'candidate' | 'leader';
  readonly term: Term;
  /** The current leader, if known. */
  readonly leader: NodeId | undefined;
  readonly voters: readonly Voter[];
  /** Leader only: the member that is catching up to become a voter. */
  readonly learner: Voter | undefined;
  readonly commitIndex: LogIndex;
  readonly appliedIndex: LogIndex;
  /** Whether this is the active controller. See {@link isActive}. */
  readonly isActive: boolean;
  /** Leader only: the latest monotonic time since which a majority has responded (rule broker-leases). */
  readonly quorumContactAt: number | undefined;
  /** Leader only: the monotonic time of each follower's last response. */
  readonly lastContactAt: ReadonlyMap<VoterId, number>;
  /** Leader only: each follower's match index. */
  readonly progress: ReadonlyMap<VoterId, LogIndex>;
  readonly isDamaged: boolean;
}

export function buildStatus(state: RaftState, now: number, appliedIndex: LogIndex): QuorumStatus {
  const { role, hard, leader, commitIndex } = state;
  const isLeader = role.kind === 'leader';
  const others = isLeader ? [...role.progress] : [];
  return {
    now,
    role: role.kind,
    term: hard.term,
    leader: leader === undefined ? undefined : nodeIdOf(leader),
    voters: latestConfiguration(state).voters,
    learner: currentLearner(state),
    commitIndex,
    appliedIndex,
    isActive: isActive(state, appliedIndex),
    quorumContactAt: isLeader ? quorumContactAt(state, role, now) : undefined,
    lastContactAt: new Map(others.map(([id, { lastContactAt }]) => [id, lastContactAt] as const)),
    progress: new Map(others.map(([id, { match }]) => [id, match] as const)),
    isDamaged: hard.damage !== undefined,
  };
}

/** Leader only: returns the voters that have not responded for more than `forMs`. */
export function unresponsiveVoters(
  { voters, lastContactAt, now }: QuorumStatus,
  forMs: number,
): NodeId[] {
  return voters
    .filter(({ id }) => now - (lastContactAt.get(id) ?? now) > forMs)
    .map(({ nodeId }) => nodeId);
}

/**
 * Whether this member leads and has applied the first entry of its term, and therefore everything
 * that earlier leaders committed.
 */
export function isActive({ role }: RaftState, appliedIndex: LogIndex): boolean {
  return role.kind === 'leader' && appliedIndex >= role.termStart;
}

/**
 * Returns the members to stay connected to: the voters of all active configurations, and any
 * learner. Voters from before the step are included, so that a removed voter learns that its
 * removal was committed (rule replicate-to-removed-voter).
 */
export function peersToConnect(state: RaftState, before: RaftState): readonly Voter[] {
  const { role } = state;
  const voters = new Map<VoterId, Voter>();
  for (const voter of state.salvaged.voters) voters.set(voter.id, voter);
  for (const configuration of [before, state].flatMap(activeConfigurations)) {
    for (const voter of configuration.voters) voters.set(voter.id, voter);
  }
  const change = role.kind === 'leader' ? role.change?.change : undefined;
  if (change?.kind === 'add') voters.set(change.voter.id, change.voter);
  return [...voters.values()];
}

/** A learner becomes a voter as soon as its configuration is appended. */
function currentLearner({ role }: RaftState): Voter | undefined {
  const pending = role.kind === 'leader' ? role.change : undefined;
  if (pending?.change.kind !== 'add' || pending.index !== undefined) return undefined;
  return pending.change.voter;
}

/** Whether a step changed the role, term, leader, voters or commit index. */
export function hasStatusChanged(state: RaftState, before: RaftState): boolean {
  return (
    state.role.kind !== before.role.kind ||
    state.hard.term !== before.hard.term ||
    state.leader !== before.leader ||
    state.commitIndex !== before.commitIndex ||
    state.configurations !== before.configurations ||
    pendingChange(state.role) !== pendingChange(before.role)
  );
}

/** The result is only compared by identity. */
function pendingChange(role: RaftState['role']): unknown {
  return role.kind === 'leader' ? role.change : undefined;
}
