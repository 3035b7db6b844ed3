/**
 * The outputs of a Raft step, comparable to etcd's `Ready`. The driver persists first, then sends,
 * then applies. Only messages marked `isBeforeFlush` may be sent earlier.
 */
import type { ErrorCode } from '../../../proto/model/errors.ts';
import type { LogIndex, Term } from '../../../proto/model/offset.ts';
import type { RequestId } from './inputs.ts';
import type { LogEntry, LogPosition } from './log.ts';
import type { Envelope, SnapshotHead } from './messages.ts';
import type { HardState } from './state.ts';
import type { VoterId } from './voter.ts';

/** The serialized state machine at a log position. */
export interface Snapshot extends SnapshotHead {
  readonly data: Uint8Array;
}

export type PersistEffect =
  /** Writes the term, vote and damage marker atomically (rule durable-term-and-vote). */
  | { readonly kind: 'persist-hard-state'; readonly hard: HardState }
  /** `lastTerm` is the term of the entry before `from`. */
  | { readonly kind: 'truncate'; readonly from: LogIndex; readonly lastTerm?: Term }
  | { readonly kind: 'append'; readonly entries: readonly LogEntry[] }
  /** Replaces the stored snapshot and atomically deletes the entries through `compactTo`. */
  | { readonly kind: 'save-snapshot'; readonly snapshot: Snapshot; readonly compactTo: LogPosition }
  /** Replaces the stored snapshot and discards the whole log. */
  | { readonly kind: 'install-snapshot'; readonly snapshot: Snapshot };

export interface SendEffect {
  readonly kind: 'send';
  readonly message: Envelope;
  /** True if the message claims nothing about the sender's disk (rule flush-entries-before-ack). */
  readonly isBeforeFlush: boolean;
}

export type ApplyEffect =
  | { readonly kind: 'restore'; readonly snapshot: Snapshot }
  | { readonly kind: 'committed'; readonly entries: readonly LogEntry[] }
  /** The proposal was appended at `index`. It is not committed yet. */
  | { readonly kind: 'proposed'; readonly id: RequestId; readonly index: LogIndex }
  /** The reads may be served once `index` is applied. */
  | {
      readonly kind: 'read-ready';
      readonly ids: readonly RequestId[];
      readonly index: LogIndex;
    }
  | { readonly kind: 'done'; readonly id: RequestId }
  | {
      readonly kind: 'rejected';
      readonly id: RequestId;
      readonly code: ErrorCode;
      readonly reason: string;
    }
  | { readonly kind: 'event'; readonly event: RaftEvent };

export type Effect = PersistEffect | SendEffect | ApplyEffect;

/** A state change that the driver writes to the node's log. */
export type RaftEvent =
  | {
      readonly event: 'quorum-campaign';
      readonly term: Term;
      readonly isPreVote: boolean;
      readonly reason: 'timeout' | 'no-leader' | 'transfer' | 'only-voter' | 'pre-vote-won';
    }
  | { readonly event: 'quorum-leader'; readonly term: Term; readonly votes: readonly VoterId[] }
  | {
      readonly event: 'quorum-stepped-down';
      readonly term: Term;
      readonly reason:
        | 'higher-term'
        | 'majority-unreachable'
        | 'removed'
        | 'halted'
        | 'rolled-back';
    }
  | { readonly event: 'quorum-following'; readonly term: Term; readonly leader: VoterId }
  | {
      readonly event: 'quorum-voters';
      readonly index: LogIndex;
      readonly voters: readonly VoterId[];
    }
  | { readonly event: 'quorum-log-truncated'; readonly from: LogIndex; readonly to: LogIndex }
  | { readonly event: 'quorum-snapshot-installed'; readonly index: LogIndex }
  | {
      readonly event: 'quorum-snapshot-rejected';
      readonly index: LogIndex;
      readonly reason: string;
    }
  | { readonly event: 'quorum-log-conflict'; readonly leader: VoterId; readonly index: LogIndex }
  | { readonly event: 'quorum-rolled-back'; readonly lastIndex: LogIndex; readonly had: LogIndex }
  | { readonly event: 'quorum-log-repaired'; readonly index: LogIndex };
