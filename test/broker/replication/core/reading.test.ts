import { describe, expect, it } from 'vitest';
import { decideRead, latestOffset } from '../../../../broker/replication/core/reading.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  applyInput,
  diverged,
  follower,
  metadata,
  nodes,
  produce,
  replica,
  replicated,
  report,
  started,
} from './builders.ts';

const read = (at: number, token?: [epoch: number, end: number]) => ({
  offset: offset(at),
  position: undefined,
  token: token && { epoch: leaderEpoch(token[0]), offset: offset(token[1]) },
});

const at = (epoch: number, end: number) => ({ epoch: leaderEpoch(epoch), offset: offset(end) });

/** The only ISR member in epoch 3, with five committed records of epoch 1. */
function soleLeader(state = replica(5)) {
  const alone = metadata({ leaderEpoch: leaderEpoch(3), isr: nodes(1) }, { minInsyncReplicas: 1 });
  applyInput(state, { kind: 'metadata', metadata: alone });
  applyInput(state, { kind: 'verified-epoch-persisted', epoch: alone.leaderEpoch });
  return state;
}

describe('validating a fetch position or read-your-writes token', () => {
  it('serves below the high watermark on a follower, and waits at or above it', () => {
    const state = follower(5, 4);
    expect(decideRead(state, read(1))).toEqual({ kind: 'serve', from: 1, upTo: 4 });
    expect(decideRead(state, read(4))).toEqual({ kind: 'wait', isBehind: false });
    expect(decideRead(state, read(9))).toEqual({ kind: 'wait', isBehind: true });
  });

  it('waits for a token ahead of the replica unless its leader epoch ended before that offset', () => {
    const state = follower(3);
    started(state, 3);
    replicated(state, 3, 5, 5);
    expect(decideRead(state, read(0, [3, 6]))).toEqual({ kind: 'wait', isBehind: true });
    expect(decideRead(state, read(0, [1, 3])).kind).toBe('serve');
    expect(decideRead(state, read(0, [1, 4]))).toEqual({ kind: 'position-lost', divergedAt: 3 });
  });

  it('reports a token as lost when a record of an older epoch took its place', () => {
    const state = follower(3);
    started(state, 3);
    replicated(state, 3, 5, 5);
    expect(decideRead(state, read(0, [2, 3]))).toEqual({ kind: 'position-lost', divergedAt: 2 });
  });

  it('accepts a position that names an epoch not yet replicated', () => {
    const state = follower(3);
    started(state, 3);
    replicated(state, 3, 5, 5);
    const position = { epoch: leaderEpoch(4), offset: offset(2) };
    expect(decideRead(state, { ...read(2), position }).kind).toBe('serve');
  });

  it.each(['token', 'end'])('never reports the %s as lost if its epoch is 0', (as) => {
    const state = follower(3);
    started(state, 3);
    replicated(state, 3, 5, 5);
    const request = (end: number) => ({ ...read(0), [as]: read(0, [0, end]).token });
    expect(decideRead(state, request(4)).kind).toBe('serve');
    expect(decideRead(state, request(6)).kind).toBe(as === 'token' ? 'wait' : 'serve');
  });

  it('ignores the epoch history above the high watermark', () => {
    const state = follower(3);
    started(state, 3);
    replicated(state, 3, 5, 2);
    expect(decideRead(state, read(0, [1, 4]))).toEqual({ kind: 'wait', isBehind: true });
  });

  it('gives no latest offset on a new leader until the high watermark reaches the epoch start', () => {
    const state = replica(2);
    applyInput(state, { kind: 'metadata', metadata: metadata({ isr: nodes(1, 2) }) });
    expect(latestOffset(state)).toBeUndefined();
    expect(decideRead(state, read(9))).toEqual({ kind: 'wait', isBehind: true });
    applyInput(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(1) });
    applyInput(state, {
      kind: 'follower-opened',
      follower: nodeId(2),
      brokerEpoch: state.metadata?.replicas[1]?.brokerEpoch ?? state.brokerEpoch,
      stream: 1,
      leaderEpoch: leaderEpoch(1),
      lastEpoch: leaderEpoch(1),
      logEndOffset: offset(2),
      partitionEpoch: partitionEpoch(1),
    });
    report(state, 2, 2);
    expect(latestOffset(state)).toBe(2);
    expect(decideRead(state, read(9))).toEqual({ kind: 'rejected', code: 'OFFSET_OUT_OF_RANGE' });
  });

  it('does not report out of range on a leader that may have been replaced', () => {
    const state = replica(2);
    applyInput(state, {
      kind: 'metadata',
      metadata: metadata({ isr: nodes(1) }, { minInsyncReplicas: 1 }),
    });
    applyInput(state, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(1) });
    expect(decideRead(state, read(9))).toEqual({ kind: 'rejected', code: 'OFFSET_OUT_OF_RANGE' });
    const later = { ...read(9), position: { epoch: leaderEpoch(2), offset: offset(9) } };
    expect(decideRead(state, later)).toEqual({ kind: 'wait', isBehind: true });
    applyInput(state, { kind: 'lease', isHeld: false });
    expect(decideRead(state, read(9))).toEqual({ kind: 'wait', isBehind: true });
  });

  it('does not treat an epoch as ended while a follower is still copying it', () => {
    const state = follower(3);
    started(state, 5, 3);
    expect(decideRead(state, read(0, [1, 5]))).toEqual({ kind: 'wait', isBehind: true });
  });

  it('treats an epoch without records as ending the previous one', () => {
    const state = follower(3);
    started(state, 3, 3);
    expect(decideRead(state, read(0, [1, 4]))).toEqual({ kind: 'position-lost', divergedAt: 3 });
  });

  it('detects a lost position on a leader that has appended nothing', () => {
    const position = at(1, 6);
    const verdict = decideRead(soleLeader(), { ...read(6), position });
    expect(verdict).toEqual({ kind: 'position-lost', divergedAt: 5 });
  });

  it.each([6, 9])(
    'detects a lost position at offset %i on a leader whose first records are uncommitted',
    (next) => {
      const state = soleLeader();
      applyInput(state, {
        kind: 'metadata',
        metadata: metadata({ leaderEpoch: leaderEpoch(3), isr: nodes(1) }),
      });
      produce(state, { count: 2, acks: 'none' });
      expect(state).toMatchObject({ highWatermark: 5, log: { logEndOffset: 7 } });
      const verdict = decideRead(state, { ...read(next), position: at(1, next) });
      expect(verdict).toEqual({ kind: 'position-lost', divergedAt: 5 });
      expect(decideRead(state, { ...read(5), position: at(1, 5) }).kind).toBe('wait');
    },
  );

  it('detects a lost token when the history has an epoch without records in between', () => {
    const history = [
      { epoch: leaderEpoch(1), startOffset: offset(0) },
      { epoch: leaderEpoch(2), startOffset: offset(5) },
    ];
    const state = soleLeader(replica(5, { epochs: history }));
    expect(decideRead(state, read(0, [1, 6]))).toEqual({ kind: 'position-lost', divergedAt: 5 });
    expect(decideRead(state, read(0, [1, 5])).kind).toBe('serve');
  });

  it('detects a lost token when all records of the later epoch are deleted', () => {
    const state = follower(3);
    started(state, 3);
    replicated(state, 3, 5, 5);
    applyInput(state, { kind: 'log-start', offset: offset(5) });
    expect(decideRead(state, read(5, [1, 6]))).toEqual({ kind: 'position-lost', divergedAt: 3 });
    expect(decideRead(state, read(5, [1, 3]))).toEqual({ kind: 'wait', isBehind: false });
  });

  it('does not report a position as lost before the start of the new epoch is committed', () => {
    const state = follower(3);
    started(state, 3, 2);
    expect(decideRead(state, { ...read(4), position: at(1, 4) }).kind).toBe('wait');
  });

  it("takes the end of an old leader epoch from the next epoch's start, not the current one's", () => {
    const history = [1, 2].map((epoch) => ({
      epoch: leaderEpoch(epoch),
      startOffset: offset(2 * epoch - 2),
    }));
    const state = replica(5, { epochs: history });
    applyInput(state, {
      kind: 'metadata',
      metadata: metadata({ leader: nodeId(2), leaderEpoch: leaderEpoch(3) }),
    });
    started(state, 5, 5);
    const verdict = decideRead(state, { ...read(3), position: at(1, 3) });
    expect(verdict).toEqual({ kind: 'position-lost', divergedAt: 2 });
  });

  it('does not let an uncommitted epoch on a follower end the previous one', () => {
    const state = follower(3);
    started(state, 3);
    replicated(state, 3, 5, 3);
    expect(decideRead(state, { ...read(4), position: at(1, 4) }).kind).toBe('wait');
  });

  it('rejects offsets beyond the log end on the leader, and waits for those within it', () => {
    const state = soleLeader();
    applyInput(state, {
      kind: 'metadata',
      metadata: metadata({ leaderEpoch: leaderEpoch(3), isr: nodes(1) }),
    });
    produce(state, { count: 2, acks: 'none' });
    const position = at(3, 8);
    expect(decideRead(state, { ...read(8), position })).toMatchObject({
      code: 'OFFSET_OUT_OF_RANGE',
    });
    for (const inLog of [6, 7])
      expect(decideRead(state, read(inLog))).toEqual({ kind: 'wait', isBehind: true });
  });

  it('waits for a token only if it is above the high watermark', () => {
    const state = follower(5, 4);
    expect(decideRead(state, read(0, [1, 4])).kind).toBe('serve');
    expect(decideRead(state, read(0, [2, 5]))).toEqual({ kind: 'wait', isBehind: true });
  });

  it('rejects deleted offsets as out of range, but accepts a token for them', () => {
    const state = follower(3);
    started(state, 3);
    replicated(state, 3, 5, 5);
    applyInput(state, { kind: 'log-start', offset: offset(3) });
    expect(decideRead(state, read(2))).toEqual({ kind: 'rejected', code: 'OFFSET_OUT_OF_RANGE' });
    expect(decideRead(state, read(3, [1, 3])).kind).toBe('serve');
  });

  it.each([
    ['SHUTTING_DOWN', { kind: 'stop' }],
    ['CORRUPT_LOG', { kind: 'log-failed' }],
    ['DISK_FULL', { kind: 'log-failed', isDiskFull: true }],
  ] as const)('rejects with %s on a replica that stopped for that reason', (code, end) => {
    const state = follower(5, 4);
    applyInput(state, end);
    expect(decideRead(state, read(0))).toEqual({ kind: 'rejected', code });
  });

  it('rejects reads on a halted replica', () => {
    const state = follower(5, 4);
    diverged(state, 1, 3);
    expect(decideRead(state, read(0))).toEqual({ kind: 'rejected', code: 'CORRUPT_LOG' });
  });
});
