/**
 * Raft messages. All are idempotent, and may be delayed, duplicated or reordered (rule ignore-stale-messages).
 *
 * `round` numbers a leader's heartbeat rounds within its term. Responses echo it, which proves that
 * the follower still recognized the leader after that round began.
 */
import type { History } from '../../../proto/metadata/history.ts';
import type { LogIndex, Term } from '../../../proto/model/offset.ts';
import type { LogEntry, LogFragment, LogPosition } from './log.ts';
import type { Voter, VoterId } from './voter.ts';

export interface Envelope {
  readonly from: VoterId;
  readonly to: VoterId;
  /** The sender's term. */
  readonly term: Term;
  readonly body: MessageBody;
  /** Added and checked by the transport's guard. The core ignores it. */
  readonly history?: History | undefined;
}

export type MessageBody =
  | PreVoteRequest
  | PreVoteResponse
  | VoteRequest
  | VoteResponse
  | AppendRequest
  | AppendAccepted
  | AppendRejected
  | SnapshotChunk
  | SnapshotProgress
  | TimeoutNow
  | RepairRequest
  | RepairEntries
  | RepairChunk;

/** Asks whether the receiver would grant a vote, without changing its state (rule pre-vote-changes-nothing). */
export interface PreVoteRequest {
  readonly kind: 'pre-vote-request';
  /** Numbers the sender's attempts, so that responses to earlier attempts are not counted. */
  readonly campaign: number;
  readonly last: LogPosition;
}

export interface PreVoteResponse {
  readonly kind: 'pre-vote-response';
  readonly campaign: number;
  readonly isGranted: boolean;
}

export interface VoteRequest {
  readonly kind: 'vote-request';
  readonly last: LogPosition;
  /** The leader requested this election, so voters respond even if it is still alive. */
  readonly isTransfer: boolean;
}

export interface VoteResponse {
  readonly kind: 'vote-response';
  readonly isGranted: boolean;
}

/** AppendEntries. `entries` follow `previous`, and are empty in a heartbeat. */
export interface AppendRequest {
  readonly kind: 'append-request';
  readonly previous: LogPosition;
  readonly entries: readonly LogEntry[];
  readonly commitIndex: LogIndex;
  readonly round: number;
}

/** The sender's log matches the leader's through `matchIndex`, and is flushed that far. */
export interface AppendAccepted {
  readonly kind: 'append-accepted';
  readonly matchIndex: LogIndex;
  readonly round: number;
}

/** The sender's entry at `rejectedIndex` is missing or has a different term. */
export interface AppendRejected {
  readonly kind: 'append-rejected';
  readonly rejectedIndex: LogIndex;
  /** The last position at which the logs may agree. */
  readonly hint: LogPosition;
  /** 0 if the request was rejected for its stale term. */
  readonly round: number;
}

/** A snapshot's metadata. `checksum` is the CRC-32C of all its data. */
export interface SnapshotHead extends LogPosition {
  readonly voters: readonly Voter[];
  readonly bytes: number;
  readonly checksum: number;
}

/** Snapshot data, starting at `offset`. */
export interface SnapshotPart {
  readonly head: SnapshotHead;
  readonly offset: number;
  readonly data: Uint8Array;
}

/** InstallSnapshot: one chunk of the leader's snapshot. */
export interface SnapshotChunk extends SnapshotPart {
  readonly kind: 'snapshot-chunk';
  readonly round: number;
}

/** Acknowledges snapshot data. The next chunk should start at `offset`. */
export interface SnapshotProgress {
  readonly kind: 'snapshot-progress';
  readonly index: LogIndex;
  readonly offset: number;
  readonly round: number;
}

/** Makes the target of a leadership transfer start an election immediately. */
interface TimeoutNow {
  readonly kind: 'timeout-now';
}

/**
 * A damaged member asks a peer of any role for what follows its intact prefix
 * (rule voters-repair-without-leader).
 */
export interface RepairRequest {
  readonly kind: 'repair-request';
  readonly last: LogPosition;
  readonly commitIndex: LogIndex;
  /** The checksum of a snapshot that the sender has up to `offset`. */
  readonly checksum: number;
  readonly offset: number;
}

export interface RepairEntries extends LogFragment {
  readonly kind: 'repair-entries';
}

export interface RepairChunk extends SnapshotPart {
  readonly kind: 'repair-chunk';
}
