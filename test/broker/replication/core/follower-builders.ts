/** Builders for claims about a follower. */
import type { OpenAnswer } from '../../../../broker/replication/core/effects.ts';
import type { PartitionState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { metadata, replica, take } from './builders.ts';

/** Node 1 follows node 2 in epoch 3 and has `records` records of epoch 1. */
export function follower(records: number, watermark = 0, uncleanEpoch?: number): PartitionState {
  const state = replica(records, { watermark: offset(watermark) });
  const unclean = uncleanEpoch === undefined ? undefined : leaderEpoch(uncleanEpoch);
  const facts = metadata({ leader: nodeId(2), leaderEpoch: leaderEpoch(3), uncleanEpoch: unclean });
  take(state, { kind: 'metadata', metadata: facts });
  return state;
}

export function answered(state: PartitionState, answer: OpenAnswer) {
  const stream = state.streams;
  return take(state, { kind: 'stream-answered', stream, leaderEpoch: leaderEpoch(3), answer });
}

export function started(state: PartitionState, epochStart: number, watermark = 0) {
  const ends = { epochStart: offset(epochStart), watermark: offset(watermark) };
  return answered(state, { kind: 'start', from: state.log.end, ...ends });
}

export function diverged(state: PartitionState, epoch: number | undefined, end: number) {
  const at = epoch === undefined ? undefined : leaderEpoch(epoch);
  return answered(state, { kind: 'diverged', epoch: at, endOffset: offset(end) });
}

export function replicated(
  state: PartitionState,
  baseOffset: number,
  endOffset: number,
  watermark = 0,
) {
  return take(state, {
    kind: 'replicated',
    stream: state.streams,
    leaderEpoch: leaderEpoch(3),
    baseOffset: offset(baseOffset),
    endOffset: offset(endOffset),
    epochs: [{ epoch: leaderEpoch(3), startOffset: offset(baseOffset) }],
    watermark: offset(watermark),
  });
}
