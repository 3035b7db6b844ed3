/**
 * The inputs of the replica state machine. Time, storage progress and network responses all arrive
 * as data.
 *
 * The driver guarantees two things:
 * - Inputs are applied one at a time, and all effects of one step are started, in order, before the
 *   next. An append therefore updates the producer state before the next sequence check.
 * - The result of an effect identifies that effect (by truncation count, stream, proposal or
 *   epoch), so that stale results can be ignored.
 */
import type { Acks } from '../../../proto/model/acks.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type {
  BrokerEpoch,
  LeaderEpoch,
  Offset,
  PartitionEpoch,
} from '../../../proto/model/offset.ts';
import type { EpochHistory } from '../../storage/core/epoch-history.ts';
import type { SequenceVerdict } from '../../storage/core/producer-state.ts';
import type { OpenResponse } from './effects.ts';
import type { CommittedIsr, PartitionMetadata } from './metadata.ts';
import type { UploadedLog } from './uploaded-log.ts';

export type Input =
  | MetadataApplied
  | ReportRequested
  | Produce
  | LogStored
  | LogTruncated
  | LogStartMoved
  | LogFailed
  | ManifestClaimed
  | VerifiedEpochPersisted
  | FollowerOpened
  | FollowerReported
  | FollowerClosed
  | ProposalResolved
  | TransferRequested
  | TransferCancelled
  | LeaseChanged
  | TimerFired
  | OpenResponded
  | Replicated
  | StreamClosed
  | LeaderReachable
  | Stopped;

/**
 * The partition's committed metadata. A lower partition epoch is ignored
 * (rule ignore-older-partition-epochs). An equal one is applied, because topic settings and broker
 * registrations change without raising it.
 */
interface MetadataApplied {
  readonly kind: 'metadata';
  readonly metadata: PartitionMetadata;
}

/** Repeat the election report, which may have been lost or sent to a former controller. */
export interface ReportRequested {
  readonly kind: 'repeat-election-report';
  readonly leaderEpoch: LeaderEpoch;
}

/** Identifies a produce request until it is completed. Assigned by the driver. */
export type RequestToken = number;

/** A produce request whose batch has been validated (header, CRC, size). */
export interface Produce {
  readonly kind: 'produce';
  readonly token: RequestToken;
  /** Number of records, at least 1. */
  readonly count: number;
  readonly acks: Acks;
  /** The monotonic time at which the request times out. */
  readonly deadlineMs: number;
  readonly nowMs: number;
  /** The result of the sequence check, which reflects every earlier append. */
  readonly verdict: SequenceVerdict;
  /** For a conditional append: reject unless this is the log end offset. */
  readonly expectedOffset: Offset | undefined;
  /** True if free space is below the reserve. Known before the append, so nothing is written. */
  readonly isDiskFull: boolean;
}

/** Everything below `end` is stored: flushed, or just written if the topic has `flush=os`. */
export interface LogStored {
  readonly kind: 'stored';
  readonly storedEnd: Offset;
  /** The truncation count when the flush began. A flush that predates a truncation is ignored. */
  readonly truncations: number;
}

/** A `truncate` or `reset` effect is durable (rule truncation-is-crash-safe). */
export interface LogTruncated {
  readonly kind: 'truncated';
  readonly truncations: number;
}

/** Retention or a record deletion advanced the log start offset. */
export interface LogStartMoved {
  readonly kind: 'log-start';
  readonly offset: Offset;
}

/** A write or flush failed, or corruption was found. The replica stops. */
export interface LogFailed {
  readonly kind: 'log-failed';
  /** True if the log is intact and only lacks disk space. */
  readonly isDiskFull?: boolean;
}

/** This replica has fenced earlier leaders out of the bucket, so `uploaded` is final. */
export interface ManifestClaimed {
  readonly kind: 'manifest-claimed';
  readonly leaderEpoch: LeaderEpoch;
  readonly uploaded: UploadedLog;
  /** Set if only their bytes tell the logs apart. The two sides of a fork may use the same epochs. */
  readonly lastBatchDiffers: boolean;
}

/** A `persist-verified-epoch` effect is durable. */
export interface VerifiedEpochPersisted {
  readonly kind: 'verified-epoch-persisted';
  readonly epoch: LeaderEpoch;
}

/** Identifies one stream of a follower. */
export interface FollowerStream {
  readonly follower: NodeId;
  /** The follower's incarnation. Stream numbers restart with each one. */
  readonly brokerEpoch: BrokerEpoch;
  /** Assigned by the follower. Within one incarnation, a higher number replaces a lower one. */
  readonly stream: number;
}

/** On a leader: a follower's request to open or reopen its stream. */
export interface FollowerOpened extends FollowerStream {
  readonly kind: 'follower-opened';
  readonly leaderEpoch: LeaderEpoch;
  /** The partition epoch that the follower has applied. */
  readonly partitionEpoch: PartitionEpoch;
  /** The epoch of its last record; undefined for an empty log. */
  readonly lastEpoch: LeaderEpoch | undefined;
  readonly logEndOffset: Offset;
  /**
   * The base offset of the first batch that can be sent, which may lie below the log start offset.
   * Set by the driver if the follower is empty or behind the leader's log start.
   */
  readonly base?: Offset;
}

/** On a leader: a follower's progress report. */
export interface FollowerReported extends FollowerStream {
  readonly kind: 'follower-reported';
  readonly leaderEpoch: LeaderEpoch;
  readonly logEndOffset: Offset;
  /** Undefined until the follower has verified the current epoch. */
  readonly storedEnd: Offset | undefined;
  /** The follower's durable log start offset. */
  readonly logStartOffset: Offset;
}

/** On a leader: the link to a follower broke, or the follower closed its stream. */
export interface FollowerClosed extends FollowerStream {
  readonly kind: 'follower-closed';
  readonly nowMs: number;
  /** True if the follower closed the stream deliberately, as it does when its disk is full. */
  readonly hasLeft?: boolean;
}

/** The outcome of a `propose` effect. */
export interface ProposalResolved {
  readonly kind: 'proposal-resolved';
  /** Proposal numbers restart in each epoch, and a response can arrive after a re-election. */
  readonly leaderEpoch: LeaderEpoch;
  readonly proposal: number;
  readonly response: ProposalOutcome;
}

/**
 * - `accepted`: committed, with the resulting state.
 * - `rejected`: definitely not committed; `partitionEpoch` is the controller's.
 * - `unknown`: may still be committed.
 */
export type ProposalOutcome =
  | ({ readonly kind: 'accepted' } & CommittedIsr)
  | { readonly kind: 'rejected'; readonly partitionEpoch: PartitionEpoch }
  | { readonly kind: 'unknown' };

/** A planned leadership transfer: block appends until the successor has caught up (rule elections-compare-logs). */
export interface TransferRequested {
  readonly kind: 'transfer';
  readonly successor: NodeId;
  /** If the successor is not ready by this time, the leader resumes appending. */
  readonly deadlineMs: number;
}

interface TransferCancelled {
  readonly kind: 'transfer-cancelled';
}

/** The broker lease was granted or has expired (rule broker-leases). */
interface LeaseChanged {
  readonly kind: 'lease';
  readonly isHeld: boolean;
}

/** The periodic timer. It is delivered only while `needsTimer` is true. */
export interface TimerFired {
  readonly kind: 'timer';
  readonly nowMs: number;
  /** The time since the node's timer last fired, excluding process stalls (rule measuring-lag). */
  readonly ableToServeMs: number;
}

/** On a follower: the response to an `open-stream` effect. */
export interface OpenResponded {
  readonly kind: 'open-responded';
  readonly stream: number;
  readonly leaderEpoch: LeaderEpoch;
  readonly response: OpenResponse;
}

/**
 * On a follower: batches from the leader, validated for CRC, offsets and epochs
 * (rule follower-validates-batches).
 */
export interface Replicated {
  readonly kind: 'replicated';
  readonly stream: number;
  readonly leaderEpoch: LeaderEpoch;
  /** Equal to `endOffset` if the message carries only a high watermark. */
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  /** The epochs of these batches, each with its first offset among them. */
  readonly epochs: EpochHistory;
  readonly highWatermark: Offset;
  /** True if the leader may have compacted away the marker of a transaction that is open here. */
  readonly missesMarker?: boolean;
}

/** On a follower: the stream has closed. It is reopened on `leader-reachable`. */
export interface StreamClosed {
  readonly kind: 'stream-closed';
  readonly stream: number;
}

/** On a follower: the driver's reconnect backoff for this node has elapsed. */
export interface LeaderReachable {
  readonly kind: 'leader-reachable';
  readonly node: NodeId;
}

/** The replica is being closed: nothing is appended or reported after this. */
interface Stopped {
  readonly kind: 'stop';
}
