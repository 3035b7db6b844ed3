/**
 * Relates a replica's log to the records that tiered storage has uploaded. In the rest of the core,
 * the log start offset is the local one, so a new replica copies only the local records.
 *
 * Only committed records are uploaded, so a cleanly elected leader has them all and never waits for
 * the bucket. After an unclean election, a lost quorum or a restore, the bucket may hold more
 * records than the winner, or different ones. The bucket then prevails.
 */

import { predatesUncleanElection } from '../../../proto/metadata/eligibility.ts';
import { epochsSpanQuorumRecovery } from '../../../proto/metadata/quorum-recovery.ts';
import { type LeaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { type EpochHistory, epochAt, latestEpoch } from '../../storage/core/epoch-history.ts';
import type { PartitionMetadata } from './metadata.ts';
import {
  decideRead,
  endOfEpoch,
  type Position,
  type ReadRequest,
  type ReadVerdict,
} from './reading.ts';
import type { ReplicaState } from './state.ts';

export interface UploadedLog {
  readonly startOffset: Offset;
  readonly endOffset: Offset;
  readonly epochs: EpochHistory;
}

/**
 * Whether an elected replica must compare its log with the bucket before it leads. One that has
 * verified an epoch since the loss has followed a leader that did so.
 */
export function mustCheckUploaded(
  { verifiedEpoch }: ReplicaState,
  { settings, uncleanEpoch, leaderEpoch }: PartitionMetadata,
): boolean {
  return (
    settings.isTiered === true &&
    (predatesUncleanElection(verifiedEpoch, uncleanEpoch) ||
      epochsSpanQuorumRecovery(verifiedEpoch, leaderEpoch))
  );
}

/** Whether the log reaches the end of the uploaded records, and belongs to the same history. */
export function continuesUploaded(
  log: Pick<ReplicaState['log'], 'logStartOffset' | 'logEndOffset' | 'epochs'>,
  { endOffset, epochs }: UploadedLog,
): boolean {
  if (log.logEndOffset < endOffset) return false;
  // A replica deletes local records only where they match the uploaded ones.
  if (log.logStartOffset >= endOffset || epochs.length === 0) return true;
  return epochAt(log.epochs, offset(endOffset - 1)) === latestEpoch(epochs);
}

/** Decides a read below the local log start offset. */
export function decideRemoteRead(
  state: ReplicaState,
  uploaded: UploadedLog | undefined,
  request: ReadRequest,
): ReadVerdict {
  const { token } = request;
  // A follower's manifest may end before its log starts. A token in between is committed, but its
  // epoch may be in neither history, which would look like a loss.
  const isInGap =
    token !== undefined &&
    token.offset > (uploaded?.endOffset ?? 0) &&
    token.offset <= state.log.logStartOffset;
  return decideRead(
    withUploaded(state, uploaded),
    isInGap ? { ...request, token: undefined } : request,
  );
}

/**
 * Like `endOfEpoch`, but also knows the epochs of the uploaded records.
 *
 * A new leader's copy of the manifest may end before its log starts. An epoch in between is in
 * neither history, and naming an earlier one would tell the consumer that its records were lost.
 */
export function endOfEpochWithUploaded(
  state: ReplicaState,
  uploaded: UploadedLog | undefined,
  epoch: LeaderEpoch,
): Position | undefined {
  const mayBeInGap =
    uploaded !== undefined &&
    uploaded.endOffset < state.log.logStartOffset &&
    epoch > (latestEpoch(uploaded.epochs) ?? -1);
  return endOfEpoch(mayBeInGap ? state : withUploaded(state, uploaded), epoch);
}

/** A copy of the state whose log includes the uploaded records, for deciding reads. */
function withUploaded(state: ReplicaState, uploaded: UploadedLog | undefined): ReplicaState {
  const { log } = state;
  if (uploaded === undefined || uploaded.startOffset >= log.logStartOffset) return state;
  const older = uploaded.epochs.filter(({ startOffset }) => startOffset < log.logStartOffset);
  const newer = log.epochs.filter(({ epoch }) => epoch > (latestEpoch(older) ?? -1));
  const history = [...older, ...newer];
  return { ...state, log: { ...log, logStartOffset: uploaded.startOffset, epochs: history } };
}
