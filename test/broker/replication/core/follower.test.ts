import { describe, expect, it } from 'vitest';
import type { Effect } from '../../../../broker/replication/core/effects.ts';
import type { PartitionStart } from '../../../../broker/replication/core/state-machine.ts';
import { recoveryEpochJump } from '../../../../proto/metadata/quorum-recovery.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  applyInput,
  committed,
  diverged,
  effectsOfKind,
  events,
  follower,
  metadata,
  nodes,
  replica,
  replicated,
  respondToOpen,
  started,
  stored,
} from './builders.ts';

const halts = (effects: Effect[]) => events(effects).filter(({ event }) => event === 'halted');

describe('follower connecting to its leader', () => {
  it('truncates on divergence and reopens once the truncation is durable', () => {
    const state = follower(5);
    expect(effectsOfKind(diverged(state, 1, 3), 'truncate')).toMatchObject([
      { to: 3, keepCopy: false },
    ]);
    expect(state.log).toMatchObject({ logEndOffset: 3, storedEnd: 3 });
    const again = effectsOfKind(
      applyInput(state, { kind: 'truncated', truncations: state.log.truncations }),
      'open-stream',
    );
    expect(again).toMatchObject([{ logEndOffset: 3, lastEpoch: 1, stream: 2 }]);
  });

  it('emits a truncation event only if records are removed', () => {
    const state = follower(5);
    const longer = diverged(state, 1, 9);
    expect(effectsOfKind(longer, 'truncate')).toMatchObject([{ to: 5 }]);
    expect(effectsOfKind(longer, 'event')).toEqual([]);
    applyInput(state, { kind: 'truncated', truncations: state.log.truncations });
    const emitted = effectsOfKind(diverged(state, 1, 3), 'event');
    expect(emitted).toMatchObject([{ event: { event: 'truncated', logEnd: 5, truncateTo: 3 } }]);
  });

  it('halts rather than truncate below its high watermark', () => {
    const state = follower(5, 4);
    const effects = diverged(state, 1, 3);
    expect(halts(effects)).toHaveLength(1);
    expect(effectsOfKind(effects, 'truncate')).toEqual([]);
    expect(state.role).toMatchObject({ kind: 'stopped', reason: 'halted' });
  });

  it('resets a log that starts beyond the end of an uncleanly elected leader', () => {
    const overrides = { logStartOffset: offset(3), highWatermark: offset(4) };
    const state = replica(5, overrides);
    state.log.epochs.splice(0, 1, { epoch: leaderEpoch(1), startOffset: offset(3) });
    const fields = { leader: nodeId(2), leaderEpoch: leaderEpoch(3), uncleanEpoch: leaderEpoch(2) };
    applyInput(state, { kind: 'metadata', metadata: metadata(fields) });
    expect(effectsOfKind(diverged(state, 1, 2), 'truncate')).toMatchObject([
      { to: 3, keepCopy: true },
    ]);
    applyInput(state, { kind: 'truncated', truncations: state.log.truncations });
    expect(effectsOfKind(diverged(state, undefined, 2), 'reset')).toMatchObject([{ to: 2 }]);
    applyInput(state, { kind: 'truncated', truncations: state.log.truncations });
    expect(state.log).toMatchObject({ logStartOffset: 2, logEndOffset: 2 });
    expect(state.role).toMatchObject({ phase: 'opening' });
  });

  it('resets its log when the leader has deleted every common epoch', () => {
    const state = follower(5, 2);
    expect(effectsOfKind(diverged(state, undefined, 3), 'reset')).toMatchObject([{ to: 3 }]);
    expect(state.log).toMatchObject({ logStartOffset: 3, logEndOffset: 3 });
    const halted = follower(5, 4);
    expect(halts(diverged(halted, undefined, 3))).toHaveLength(1);
  });

  it('warns about a discarded log only if it predates an unclean election', () => {
    const emitted = (state: ReturnType<typeof follower>) =>
      effectsOfKind(diverged(state, undefined, 9), 'event');
    expect(emitted(follower(5, 4, 2))).toMatchObject([{ event: { event: 'log-discarded' } }]);
    expect(emitted(follower(5, 4))).toEqual([]);
    const copy = follower(0, 0, 2);
    started(copy, 0);
    replicated(copy, 0, 1);
    applyInput(copy, { kind: 'stream-closed', stream: copy.streams });
    applyInput(copy, { kind: 'leader-reachable', node: nodeId(2) });
    expect(emitted(copy)).toEqual([]);
    expect(copy.log.logStartOffset).toBe(9);
  });

  it('truncates below the high watermark after an unclean election, keeping a copy', () => {
    const state = follower(5, 4, 2);
    expect(effectsOfKind(diverged(state, 1, 3), 'truncate')).toMatchObject([
      { to: 3, keepCopy: true },
    ]);
    expect(state.highWatermark).toBe(3);
  });

  it('reports data loss for a truncation below the high watermark, but not for one at it', () => {
    expect(effectsOfKind(diverged(follower(5, 4, 2), 1, 3), 'event')).toMatchObject([
      { event: { event: 'committed-records-truncated', truncateTo: 3, watermark: 4 } },
    ]);
    expect(effectsOfKind(diverged(follower(5, 3, 2), 1, 3), 'event')).toMatchObject([
      { event: { event: 'truncated' } },
    ]);
  });

  it('empties its log when the leader responds with a reset', () => {
    const state = follower(2);
    const response = { kind: 'reset', logStartOffset: offset(9) } as const;
    const stream = state.streams;
    const input = {
      kind: 'open-responded',
      stream,
      leaderEpoch: leaderEpoch(3),
      response,
    } as const;
    expect(effectsOfKind(applyInput(state, input), 'reset')).toMatchObject([{ to: 9 }]);
    expect(state.log).toMatchObject({ logStartOffset: 9, logEndOffset: 9, epochs: [] });
  });

  it('counts a reset log as stored only once the reset is durable', () => {
    const state = follower(2);
    const response = { kind: 'reset', logStartOffset: offset(9) } as const;
    const stream = state.streams;
    applyInput(state, { kind: 'open-responded', stream, leaderEpoch: leaderEpoch(3), response });
    expect(state.log.storedEnd).toBe(2);
    applyInput(state, { kind: 'truncated', truncations: state.log.truncations });
    expect(state.log.storedEnd).toBe(9);
  });

  it('ignores a response to an earlier stream', () => {
    const state = follower(5);
    applyInput(state, { kind: 'stream-closed', stream: 1 });
    applyInput(state, { kind: 'leader-reachable', node: nodeId(2) });
    const response = { kind: 'diverged', epoch: undefined, endOffset: offset(0) } as const;
    applyInput(state, { kind: 'open-responded', stream: 1, leaderEpoch: leaderEpoch(3), response });
    expect(state.log.logEndOffset).toBe(5);
  });
});

describe('follower replicating', () => {
  it("reports no stored offset until it has persisted the epoch in which its log matched the leader's", () => {
    const state = follower(0);
    expect(effectsOfKind(started(state, 1), 'report')).toMatchObject([{ storedEnd: undefined }]);
    replicated(state, 0, 1);
    const flushed = stored(state, 1);
    expect(effectsOfKind(flushed, 'persist-verified-epoch')).toMatchObject([{ epoch: 3 }]);
    expect(effectsOfKind(flushed, 'report')).toMatchObject([
      { logEndOffset: 1, storedEnd: undefined },
    ]);
    const durable = applyInput(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(3) });
    expect(effectsOfKind(durable, 'report')).toMatchObject([{ storedEnd: 1 }]);
  });

  it('caps the high watermark at the log end, and closes the stream on an offset gap', () => {
    const state = follower(0);
    started(state, 0);
    replicated(state, 0, 1, 9);
    expect(state.highWatermark).toBe(1);
    expect(effectsOfKind(replicated(state, 5, 6), 'close-stream')).toHaveLength(1);
    expect(state.log.logEndOffset).toBe(1);
  });

  it('closes the stream on a batch whose epoch is below that of the last record', () => {
    const state = follower(1);
    started(state, 1);
    const stream = state.streams;
    const effects = applyInput(state, {
      ...{ kind: 'replicated', stream, leaderEpoch: leaderEpoch(3), highWatermark: offset(0) },
      ...{ baseOffset: offset(1), endOffset: offset(2) },
      epochs: [{ epoch: leaderEpoch(0), startOffset: offset(1) }],
    });
    expect(effects).toEqual([{ kind: 'close-stream', stream }]);
    expect(state.log.logEndOffset).toBe(1);
  });

  it('ignores a flush that began before a truncation', () => {
    const state = follower(5);
    diverged(state, 1, 3);
    applyInput(state, { kind: 'stored', storedEnd: offset(3), truncations: 0 });
    state.log.storedEnd = offset(1);
    applyInput(state, { kind: 'stored', storedEnd: offset(3), truncations: 0 });
    expect(state.log.storedEnd).toBe(1);
  });

  it('stops replicating and reports its log position once a leader election starts', () => {
    const state = follower(0);
    started(state, 0);
    const fields = {
      leader: undefined,
      leaderEpoch: leaderEpoch(4),
      partitionEpoch: partitionEpoch(9),
    };
    const electing = applyInput(state, { kind: 'metadata', metadata: metadata(fields) });
    expect(effectsOfKind(electing, 'election-report')).toMatchObject([
      { leaderEpoch: 4, storedEnd: 0 },
    ]);
    expect(replicated(state, 0, 1)).toEqual([]);
    expect(stored(state, 1)).toEqual([]);
    const again = applyInput(state, {
      kind: 'repeat-election-report',
      leaderEpoch: leaderEpoch(4),
    });
    expect(effectsOfKind(again, 'election-report')).toHaveLength(1);
  });
});

describe('follower truncation and recovery', () => {
  const ledBy = (node: number | undefined, epoch: number) => ({
    leader: node === undefined ? undefined : nodeId(node),
    leaderEpoch: leaderEpoch(epoch),
  });

  /**
   * A follower in epoch 3 with five records, four of them committed. Epoch 2 was elected uncleanly.
   */
  function afterUnclean(start: Partial<PartitionStart>, isCompacted = false) {
    const state = replica(5, { highWatermark: offset(4), ...start });
    applyInput(
      state,
      committed(1, { ...ledBy(2, 3), uncleanEpoch: leaderEpoch(2) }, { isCompacted }),
    );
    return state;
  }

  it('halts rather than truncate records committed after the last unclean election', () => {
    const state = afterUnclean({ verifiedEpoch: leaderEpoch(2) });
    expect(halts(diverged(state, 1, 3))).toHaveLength(1);
  });

  it('halts rather than lower the start offset of a compacted log that matched a leader since the unclean election', () => {
    const state = afterUnclean({ verifiedEpoch: leaderEpoch(2), logStartOffset: offset(4) }, true);
    expect(halts(diverged(state, 1, 3))).toMatchObject([{ truncateTo: 3 }]);
  });

  it('empties a compacted log that diverges below its high watermark, but not one that diverges at it', () => {
    expect(effectsOfKind(diverged(afterUnclean({}, true), 1, 3), 'truncate')).toMatchObject([
      { to: 0 },
    ]);
    expect(effectsOfKind(diverged(afterUnclean({}, true), 1, 4), 'truncate')).toMatchObject([
      { to: 4 },
    ]);
  });

  it('empties a matching compacted log only if all of it predates an unclean election', () => {
    expect(effectsOfKind(started(afterUnclean({}, true), 5), 'truncate')).toMatchObject([
      { to: 0 },
    ]);
    const history = [{ epoch: leaderEpoch(2), startOffset: offset(0) }];
    expect(effectsOfKind(started(afterUnclean({ epochs: history }, true), 5), 'truncate')).toEqual(
      [],
    );
  });

  it('forgets the last leader epoch an emptied log matched only if it predates an unclean election', () => {
    const epochAfterReset = (verified: number): number => {
      const state = afterUnclean({ verifiedEpoch: leaderEpoch(verified) });
      expect(effectsOfKind(diverged(state, undefined, 5), 'reset')).toHaveLength(1);
      return state.verifiedEpoch;
    };
    expect([epochAfterReset(1), epochAfterReset(2)]).toEqual([0, 2]);
  });

  it('resets the log when the leader has deleted exactly up to its high watermark', () => {
    expect(effectsOfKind(diverged(follower(5, 4), undefined, 4), 'reset')).toMatchObject([
      { to: 4 },
    ]);
  });

  it("obeys the leader's log reset only if the log is empty or ends below the new start", () => {
    const resets = (records: number, start: number) =>
      effectsOfKind(
        respondToOpen(follower(records), { kind: 'reset', logStartOffset: offset(start) }),
        'reset',
      ).length;
    expect([resets(5, 6), resets(5, 5), resets(5, 3)]).toEqual([1, 0, 0]);
    const empty = replica(0, { logStartOffset: offset(5), logEndOffset: offset(5) });
    applyInput(empty, committed(1, ledBy(2, 3)));
    const effects = respondToOpen(empty, { kind: 'reset', logStartOffset: offset(3) });
    expect(effectsOfKind(effects, 'reset')).toMatchObject([{ to: 3 }]);
    expect(empty.log.storedEnd).toBe(3);
  });

  it('reports only its flushed offset for a leader election after a truncation', () => {
    const state = replica(5, { storedEnd: offset(2) });
    applyInput(state, committed(1, ledBy(2, 3)));
    diverged(state, 1, 4);
    applyInput(state, { kind: 'truncated', truncations: 1 });
    expect(
      effectsOfKind(applyInput(state, committed(2, ledBy(undefined, 4))), 'election-report'),
    ).toMatchObject([{ storedEnd: 2 }]);
  });

  it('opens a stream to a new leader only once the truncation is durable', () => {
    const state = follower(5);
    diverged(state, 1, 3);
    const effects = applyInput(state, committed(2, ledBy(3, 4)));
    expect(effectsOfKind(effects, 'close-stream')).toMatchObject([{ stream: 1 }]);
    expect(effectsOfKind(effects, 'open-stream')).toEqual([]);
    expect(applyInput(state, { kind: 'truncated', truncations: 1 })).toMatchObject([
      { kind: 'open-stream', leader: 3, logEndOffset: 3 },
    ]);
  });

  it('does not become leader after a truncation in an epoch from which it has resigned', () => {
    const state = replica(5, { forfeitedEpoch: leaderEpoch(4) });
    applyInput(state, committed(1, ledBy(2, 3)));
    diverged(state, 1, 3);
    expect(effectsOfKind(applyInput(state, committed(2, ledBy(1, 4))), 'resign')).toHaveLength(1);
    expect(applyInput(state, { kind: 'truncated', truncations: 1 })).toEqual([]);
  });

  it('does not start to lead when the truncation ends during an election', () => {
    const state = follower(5);
    diverged(state, 1, 3);
    applyInput(state, committed(2, ledBy(undefined, 4)));
    expect(applyInput(state, { kind: 'truncated', truncations: 1 })).toEqual([]);
  });

  it('reports no progress until the leader has accepted its replication stream', () => {
    const state = replica(5, { storedEnd: offset(2), highWatermark: offset(2) });
    applyInput(state, committed(1, ledBy(2, 3)));
    expect(stored(state, 5)).toEqual([]);
    expect(applyInput(state, { kind: 'log-start', offset: offset(1) })).toEqual([]);
    expect(applyInput(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(2) })).toEqual(
      [],
    );
  });

  it('reopens a rejected stream when the leader is reachable', () => {
    const state = follower(3);
    respondToOpen(state, { kind: 'rejected', code: 'UNKNOWN_LEADER_EPOCH' });
    const effects = applyInput(state, { kind: 'leader-reachable', node: nodeId(2) });
    expect(effects).toMatchObject([{ kind: 'open-stream', stream: 2 }]);
  });

  it('persists each new leader epoch only once', () => {
    const state = follower(3);
    expect(effectsOfKind(started(state, 3), 'persist-verified-epoch')).toHaveLength(1);
    replicated(state, 3, 4);
    replicated(state, 4, 5);
    expect(effectsOfKind(stored(state, 5), 'persist-verified-epoch')).toEqual([]);
    expect(state.log.epochs.map(({ startOffset }) => startOffset)).toEqual([0, 3]);
  });

  it('a corrupt replica reports possible data loss in an election even if it is still in the ISR', () => {
    const state = replica(3, { isSuspect: true });
    const effects = applyInput(state, committed(1, ledBy(undefined, 2)));
    expect(effectsOfKind(effects, 'election-report')).toMatchObject([{ isSuspect: true }]);
  });

  it.each([
    ['is trusted again once it appears in the ELR', 3, false],
    ['stays suspect if a recovered quorum lists it in the ELR', recoveryEpochJump, true],
  ])('a replica with possible data loss outside the ISR and ELR %s', (_, epoch, isSuspect) => {
    const state = replica(3, { isSuspect: true });
    applyInput(state, committed(1, { ...ledBy(2, 2), isr: nodes(2, 3) }));
    const election = { ...ledBy(undefined, epoch), isr: [], elr: nodes(1, 2) };
    expect(
      effectsOfKind(applyInput(state, committed(5, election)), 'election-report'),
    ).toMatchObject([{ isSuspect }]);
  });

  it('ignores a leader epoch checkpoint that was being written when the log was emptied', () => {
    const state = replica(5);
    applyInput(state, committed(1, ledBy(1, 2)));
    expect(state.persistingEpoch).toBe(2);
    applyInput(state, committed(2, { ...ledBy(2, 3), uncleanEpoch: leaderEpoch(3) }));
    expect(effectsOfKind(diverged(state, undefined, 5), 'forget-verified-epoch')).toHaveLength(1);
    applyInput(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(2) });
    expect(state.verifiedEpoch).toBe(0);
  });
});
