/**
 * The entry point of the replica state machine: `step` applies one input and emits effects.
 *
 * External input never makes it throw. An input that does not match the current role, epoch, stream
 * or truncation count is stale, and is ignored or rejected.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import {
  type BrokerEpoch,
  type LeaderEpoch,
  type Offset,
  offset,
} from '../../../proto/model/offset.ts';
import type { EpochHistory } from '../../storage/core/epoch-history.ts';
import type { Effect } from './effects.ts';
import { onLeaderReachable, onOpenResponse, onReplicated, onStreamClosed } from './follower.ts';
import type { Input } from './inputs.ts';
import { assertStep } from './invariants.ts';
import { onLeaseChanged, onProposalResolved, onTimer } from './leader.ts';
import { onTransferCancelled, onTransferRequested } from './leadership-transfer.ts';
import {
  onLogFailed,
  onLogStartMoved,
  onLogStored,
  onLogTruncated,
  onMetadataAfterFailure,
  onVerifiedEpochPersisted,
} from './local-log.ts';
import { onProduce } from './produce.ts';
import { onFollowerClosed, onFollowerOpened, onFollowerReported } from './progress.ts';
import { onManifestClaimed, onMetadata, onReportRequested, onStop } from './roles.ts';
import type { ReplicaState } from './state.ts';

/** A replica's initial state, recovered from disk or empty. */
export interface PartitionStart {
  readonly self: NodeId;
  readonly brokerEpoch: BrokerEpoch;
  readonly logStartOffset: Offset;
  readonly logEndOffset: Offset;
  /** Defaults to `logEndOffset`. Lower if a previous replica in this process left unflushed batches. */
  readonly storedEnd?: Offset;
  readonly epochs: EpochHistory;
  /**
   * The checkpointed high watermark. It is clamped to the log, which recovery may have shortened.
   */
  readonly highWatermark: Offset;
  readonly verifiedEpoch: LeaderEpoch;
  readonly isSuspect: boolean;
  /** The latest epoch that an earlier process or replica on this node may have led. */
  readonly forfeitedEpoch: LeaderEpoch | undefined;
  readonly isLeaseHeld: boolean;
  /** The highest stream number that this process may have used for the partition. Defaults to 0. */
  readonly streams?: number;
}

/** Creates a replica that has applied no metadata yet. */
export function createPartition(start: PartitionStart): ReplicaState {
  invariant(
    start.logStartOffset <= start.logEndOffset,
    'the log start offset must not exceed the log end offset',
  );
  const highWatermark = Math.max(
    start.logStartOffset,
    Math.min(start.highWatermark, start.logEndOffset),
  );
  return {
    self: start.self,
    brokerEpoch: start.brokerEpoch,
    metadata: undefined,
    log: {
      logStartOffset: start.logStartOffset,
      logEndOffset: start.logEndOffset,
      storedEnd: start.storedEnd ?? start.logEndOffset,
      truncations: 0,
      isTruncating: false,
      epochs: [...start.epochs],
    },
    highWatermark: offset(highWatermark),
    verifiedEpoch: start.verifiedEpoch,
    persistingEpoch: start.verifiedEpoch,
    followedUncleanEpoch: undefined,
    isSuspect: start.isSuspect,
    forfeitedEpoch: start.forfeitedEpoch ?? -1,
    streams: start.streams ?? 0,
    isLeaseHeld: start.isLeaseHeld,
    role: { kind: 'none' },
  };
}

/**
 * Applies `input` to `state` and appends the resulting effects to `effects`. A stopped replica only
 * rejects produce requests, open requests and leadership.
 */
export function step(state: ReplicaState, input: Input, effects: Effect[]): void {
  const { role, highWatermark } = state;
  dispatch(state, input, effects);
  assertStep(state, role, highWatermark);
}

function dispatch(state: ReplicaState, input: Input, effects: Effect[]): void {
  if (state.role.kind === 'stopped') {
    if (input.kind === 'produce') onProduce(state, input, effects);
    if (input.kind === 'follower-opened') onFollowerOpened(state, input, effects);
    if (input.kind === 'metadata' && state.role.reason === 'log-failed')
      onMetadataAfterFailure(state, input.metadata, effects);
    return;
  }
  switch (input.kind) {
    case 'metadata':
      return onMetadata(state, input.metadata, effects);
    case 'repeat-election-report':
      return onReportRequested(state, input, effects);
    case 'produce':
      return onProduce(state, input, effects);
    case 'stored':
      return onLogStored(state, input, effects);
    case 'truncated':
      return onLogTruncated(state, input, effects);
    case 'log-start':
      return onLogStartMoved(state, input, effects);
    case 'log-failed':
      return onLogFailed(state, input, effects);
    case 'manifest-claimed':
      return onManifestClaimed(state, input, effects);
    case 'verified-epoch-persisted':
      return onVerifiedEpochPersisted(state, input, effects);
    case 'follower-opened':
      return onFollowerOpened(state, input, effects);
    case 'follower-reported':
      return onFollowerReported(state, input, effects);
    case 'follower-closed':
      return onFollowerClosed(state, input, effects);
    case 'proposal-resolved':
      return onProposalResolved(state, input, effects);
    case 'transfer':
      return onTransferRequested(state, input, effects);
    case 'transfer-cancelled':
      return onTransferCancelled(state);
    case 'lease':
      return onLeaseChanged(state, input.isHeld, effects);
    case 'timer':
      return onTimer(state, input, effects);
    case 'open-responded':
      return onOpenResponse(state, input, effects);
    case 'replicated':
      return onReplicated(state, input, effects);
    case 'stream-closed':
      return onStreamClosed(state, input);
    case 'leader-reachable':
      return onLeaderReachable(state, input, effects);
    case 'stop':
      return onStop(state, effects);
  }
}
