import { describe, expect, it } from 'vitest';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import { applyInput, effectsOfKind, leader, metadata, replica } from './builders.ts';

const metadataInput = (change: number, epoch: number, node: number | undefined) => ({
  kind: 'metadata' as const,
  metadata: metadata({
    leader: node === undefined ? undefined : nodeId(node),
    leaderEpoch: leaderEpoch(epoch),
    partitionEpoch: partitionEpoch(change),
  }),
});

describe('a replica whose log has failed', () => {
  it('resigns once from each epoch in which it is elected leader', () => {
    const state = leader();
    expect(effectsOfKind(applyInput(state, { kind: 'log-failed' }), 'resign')).toMatchObject([
      { leaderEpoch: 1 },
    ]);
    expect(applyInput(state, metadataInput(2, 1, 1))).toEqual([]);
    expect(applyInput(state, metadataInput(3, 2, undefined))).toEqual([]);
    expect(applyInput(state, metadataInput(4, 2, 1))).toEqual([{ kind: 'resign', leaderEpoch: 2 }]);
    expect(applyInput(state, metadataInput(5, 2, 1))).toEqual([]);
    expect(applyInput(state, metadataInput(7, 3, 2))).toEqual([]);
    expect(state.role.kind).toBe('stopped');
  });

  it('keeps tracking the latest metadata', () => {
    const state = leader();
    applyInput(state, { kind: 'log-failed' });
    applyInput(state, metadataInput(3, 2, 2));
    applyInput(state, metadataInput(2, 2, undefined));
    expect(state.metadata).toMatchObject({ leader: 2, leaderEpoch: 2 });
  });

  it('resigns if it was elected during a truncation that then fails', () => {
    const state = replica(3);
    applyInput(state, metadataInput(2, 2, 2));
    const response = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(1) } as const;
    applyInput(state, { kind: 'open-responded', stream: 1, leaderEpoch: leaderEpoch(2), response });
    expect(effectsOfKind(applyInput(state, metadataInput(3, 3, 1)), 'resign')).toEqual([]);
    expect(applyInput(state, { kind: 'log-failed' })).toEqual([{ kind: 'resign', leaderEpoch: 3 }]);
    expect(applyInput(state, metadataInput(4, 3, 1))).toEqual([]);
  });

  it('only closes its stream if it was a follower', () => {
    const state = replica(3);
    applyInput(state, metadataInput(2, 2, 2));
    expect(applyInput(state, { kind: 'log-failed' })).toEqual([
      { kind: 'close-stream', stream: 1 },
    ]);
  });
});
