/**
 * The state of one Raft member. Only `hard`, `log` and `snapshot` survive a crash.
 *
 *   follower                 → pre-candidate   the election timer fires
 *   pre-candidate            → candidate       a majority grants the pre-vote
 *   follower                 → candidate       the leader sends TimeoutNow
 *   candidate                → leader          a majority grants the vote
 *   pre-candidate, candidate → pre-candidate   the election times out
 *   any                      → follower        a higher term, or a message from the leader
 *   leader                   → follower        CheckQuorum fails, or its removal commits
 */
import type { LogIndex, Term } from '../../../proto/model/offset.ts';
import type { Snapshot } from './effects.ts';
import type { RequestId, VoterChange } from './inputs.ts';
import type { LogFragment, LogPosition, LogView } from './log.ts';
import type { SnapshotHead } from './messages.ts';
import type { Progress } from './progress.ts';
import type { Configuration, Voter, VoterId } from './voter.ts';

/** State that is persisted in one atomic write (rule durable-term-and-vote). */
export interface HardState {
  /** Never decreases. */
  readonly term: Term;
  /** Cleared only when the term increases (rule durable-term-and-vote). */
  readonly vote: VoterId | undefined;
  /**
   * Set while acknowledged entries may be missing. Blocks campaigning, and limits voting
   * (rule damaged-voter-never-leads).
   */
  readonly damage: Damage | undefined;
  /** Why the member must not campaign or lead. Opaque to Raft (rule halt-on-forks). */
  readonly halt?: Uint8Array | undefined;
}

/** Upper bounds on the entries that a damaged log may have lost. */
interface Damage {
  /** The term in which the damage was found. No lost entry has a later term. */
  readonly term: Term;
  /** The highest index that may have been acknowledged, or infinity if unknown. */
  readonly lostTo: number;
  /** Where the log ended before the damage, if that is known. */
  readonly last?: LogPosition | undefined;
}

/** The data that a damaged store still has intact beyond the damage. */
export interface Salvaged {
  /** In index order. */
  readonly fragments: readonly LogFragment[];
  readonly snapshot?: SalvagedSnapshot | undefined;
  /** The voters that these name. The intact prefix may know none, or only former ones. */
  readonly voters: readonly Voter[];
}

export const nothingSalvaged: Salvaged = { fragments: [], voters: [] };

export interface SalvagedSnapshot {
  readonly head: SnapshotHead;
  readonly chunks: readonly { readonly offset: number; readonly data: Uint8Array }[];
}

/** Timeouts and size limits. */
export interface RaftTiming {
  /**
   * The election timeout. A follower campaigns after one to two times this long without a leader.
   */
  readonly electionMs: number;
  readonly heartbeatMs: number;
  /** Maximum size of the entries in one AppendEntries message. */
  readonly maxAppendBytes: number;
  /** Maximum size of the unacknowledged entries per follower. */
  readonly maxInFlightBytes: number;
  readonly chunkBytes: number;
  readonly maxSnapshotBytes: number;
  /**
   * Bytes of entries kept after compaction, so that a slightly lagging follower needs no snapshot.
   */
  readonly trailingBytes: number;
}

export interface RaftState {
  readonly self: VoterId;
  readonly timing: RaftTiming;
  readonly hard: HardState;
  readonly log: LogView;
  readonly snapshot: Snapshot | undefined;
  /** The snapshot's configuration, followed by those in the log. The last one is in effect. */
  readonly configurations: readonly Configuration[];
  /** Never decreases while running. It is persisted late, so it may restart a little lower. */
  readonly commitIndex: LogIndex;
  /** The durable end of the log, which a leader uses as its own match index (rule flush-entries-before-ack). */
  readonly flushedIndex: LogIndex;
  /** The leader of the current term, if known. */
  readonly leader: VoterId | undefined;
  /** When the current leader last sent a message, or negative infinity. */
  readonly leaderContactAt: number;
  /** The highest commit index that a leader has announced. Only used to report readiness. */
  readonly leaderCommit: LogIndex;
  readonly electionDueAt: number;
  /** The number of pre-votes this member has started. */
  readonly campaign: number;
  /** A partially received snapshot. */
  readonly incoming: IncomingSnapshot | undefined;
  readonly salvaged: Salvaged;
  readonly role: Role;
}

export interface IncomingSnapshot {
  readonly head: SnapshotHead;
  readonly chunks: readonly Uint8Array[];
  readonly received: number;
  readonly checksum: number;
}

type Role =
  | { readonly kind: 'follower' }
  | {
      readonly kind: 'pre-candidate';
      readonly granted: ReadonlySet<VoterId>;
      /** When the current series of pre-vote attempts began. */
      readonly since: number;
    }
  | {
      readonly kind: 'candidate';
      readonly granted: ReadonlySet<VoterId>;
      readonly isTransfer: boolean;
    }
  | LeaderRole;

export interface LeaderRole {
  readonly kind: 'leader';
  /** The index of the no-op entry that started this term. */
  readonly termStart: LogIndex;
  /** Replication targets: the other voters of all active configurations, and any learner. */
  readonly progress: ReadonlyMap<VoterId, Progress>;
  /** The heartbeat round. Incremented for each heartbeat and each ReadIndex confirmation. */
  readonly round: number;
  /** Every follower gets a message at the end of this step, even if there are no new entries. */
  readonly isBroadcastDue: boolean;
  readonly heartbeatDueAt: number;
  readonly reads: readonly PendingRead[];
  readonly change: PendingChange | undefined;
  readonly transfer: PendingTransfer | undefined;
}

export interface PendingRead {
  readonly id: RequestId;
  /**
   * The round that a majority must acknowledge, and the read index. Undefined until the leader has
   * committed in its term.
   */
  readonly confirmation: { readonly round: number; readonly index: LogIndex } | undefined;
}

/** A voter change in progress: the learner catches up, then the new configuration commits. */
export interface PendingChange {
  readonly id: RequestId;
  readonly change: VoterChange;
  /** Index of its configuration entry, once appended. */
  readonly index: LogIndex | undefined;
  /** The index that the learner must reach to finish its current catch-up round. */
  readonly target: LogIndex;
  readonly roundStartedAt: number;
  readonly deadlineAt: number;
}

interface PendingTransfer {
  readonly id: RequestId;
  readonly to: VoterId;
  readonly deadlineAt: number;
  readonly isTimeoutNowSent: boolean;
}
