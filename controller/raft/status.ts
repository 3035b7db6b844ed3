/** The state of a quorum member as the rest of the controller sees it. */
import type { NodeId } from '../../proto/model/ids.ts';
import type { LogIndex, Term } from '../../proto/model/offset.ts';
import { quorumHeardAt } from './core/leader.ts';
import type { RaftState } from './core/state.ts';
import { activeConfigurations, latestConfiguration } from './core/turn.ts';
import { nodeIdOf, type Voter, type VoterId } from './core/voter.ts';

export interface QuorumStatus {
  /** When this was so, by the monotonic clock. */
  readonly now: number;
  readonly role: 'follower' | 'pre-candidate' | 'candidate' | 'leader';
  readonly term: Term;
  /** The leader as far as it is known here. */
  readonly leader: NodeId | undefined;
  readonly voters: readonly Voter[];
  /** For a leader: a voter to be, while it catches up. */
  readonly learner: Voter | undefined;
  readonly commitIndex: LogIndex;
  readonly appliedIndex: LogIndex;
  /** True once the leader has committed in its own term: what it decides rests on all that came before. */
  readonly isActive: boolean;
  /** For a leader: the latest monotonic time by which a majority had been heard (rule 6.7). */
  readonly quorumContactAt: number | undefined;
  /** For a leader: when it last heard each of the others, by the monotonic clock. */
  readonly lastContactAt: ReadonlyMap<VoterId, number>;
  /** For a leader: how far each of the others has flushed. */
  readonly progress: ReadonlyMap<VoterId, LogIndex>;
  readonly isDamaged: boolean;
}

export function statusOf(state: RaftState, now: number, appliedIndex: LogIndex): QuorumStatus {
  const { role, hard, leader, commitIndex } = state;
  const isLeader = role.kind === 'leader';
  const others = isLeader ? [...role.progress] : [];
  return {
    now,
    role: role.kind,
    term: hard.term,
    leader: leader === undefined ? undefined : nodeIdOf(leader),
    voters: latestConfiguration(state).voters,
    learner: learnerOf(state),
    commitIndex,
    appliedIndex,
    isActive: isActive(state, appliedIndex),
    quorumContactAt: isLeader ? quorumHeardAt(state, role, now) : undefined,
    lastContactAt: new Map(
      others.map(([id, { lastContactAt: heardAt }]) => [id, heardAt] as const),
    ),
    progress: new Map(others.map(([id, { match }]) => [id, match] as const)),
    isDamaged: hard.damage !== undefined,
  };
}

/** Of a leader: how many of the other voters it has not heard for so long. */
export function countUnresponsiveVoters(
  { voters, lastContactAt: heardAt, now }: QuorumStatus,
  forMs: number,
): number {
  return voters.filter(({ id }) => now - (heardAt.get(id) ?? now) > forMs).length;
}

/** True once the leader has applied what it committed in its own term. */
export function isActive({ role }: RaftState, appliedIndex: LogIndex): boolean {
  return role.kind === 'leader' && appliedIndex >= role.termStart;
}

/**
 * Everybody that a member may have to speak to: voters of the configurations that may still decide, and a
 * learner. Whoever was one before the step is told of its end: a removed voter hears that it is (rule B4.8).
 */
export function reachableVoters(state: RaftState, before: RaftState): readonly Voter[] {
  const { role } = state;
  const voters = new Map<VoterId, Voter>();
  for (const configuration of [before, state].flatMap(activeConfigurations)) {
    for (const voter of configuration.voters) voters.set(voter.id, voter);
  }
  const change = role.kind === 'leader' ? role.change?.change : undefined;
  if (change?.kind === 'add') voters.set(change.voter.id, change.voter);
  return [...voters.values()];
}

/** Once its configuration is appended it is among the voters, and no learner. */
function learnerOf({ role }: RaftState): Voter | undefined {
  const pending = role.kind === 'leader' ? role.change : undefined;
  if (pending?.change.kind !== 'add' || pending.index !== undefined) return undefined;
  return pending.change.voter;
}

/** Whether a step has changed the role, the term, the leader, the voters or the commit. */
export function isNews(state: RaftState, before: RaftState): boolean {
  return (
    state.role.kind !== before.role.kind ||
    state.hard.term !== before.hard.term ||
    state.leader !== before.leader ||
    state.commitIndex !== before.commitIndex ||
    state.configurations !== before.configurations ||
    changeOf(state.role) !== changeOf(before.role)
  );
}

/** The change of voters that a leader makes, to be compared with that of another moment. */
function changeOf(role: RaftState['role']): unknown {
  return role.kind === 'leader' ? role.change : undefined;
}
