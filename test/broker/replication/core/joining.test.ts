/** In these tests, node 3 is outside the ISR while records keep arriving. */
import { describe, expect, it } from 'vitest';
import { joinWindowMs } from '../../../../broker/replication/core/joining.ts';
import { needsTimer } from '../../../../broker/replication/core/leader.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import {
  applyInput,
  close,
  effectsOfKind,
  fireTimer,
  leader,
  metadata,
  nodes,
  produce,
  report,
  stored,
} from './builders.ts';

/** Appends one record, which both ISR members store. */
function write(state: ReplicaState): void {
  produce(state, { acks: 'none' });
  stored(state, state.log.logEndOffset);
  report(state, 2, state.log.logEndOffset);
}

/** Node 3 takes `tookMs` to store the first record, by which time there is a second. */
function chasing(tookMs: number): ReplicaState {
  const state = leader({ isr: nodes(1, 2) });
  write(state);
  report(state, 3, 0);
  fireTimer(state, 0);
  write(state);
  report(state, 3, 1);
  fireTimer(state, tookMs);
  return state;
}

const withoutThird = {
  isr: nodes(1, 2),
  replicas: metadata().replicas.map((item) => ({ ...item, isEligible: item.nodeId !== 3 })),
};

describe('leader adding a follower to the ISR', () => {
  it('holds back the high watermark so that a nearly caught-up follower can join', () => {
    const state = chasing(joinWindowMs - 1);
    write(state);
    expect(state.highWatermark).toBe(2);
    expect(effectsOfKind(report(state, 3, 2), 'propose')).toHaveLength(1);
    report(state, 3, 3);
    expect(state.highWatermark).toBe(3);
  });

  it('advances the high watermark with the joining follower while another proposal is pending', () => {
    const state = chasing(10);
    produce(state, { acks: 'semi-sync' });
    write(state);
    report(state, 3, 3);
    expect([state.highWatermark, state.log.logEndOffset]).toEqual([3, 4]);
  });

  it('never advances the high watermark past an ISR member for a joining follower', () => {
    const state = chasing(10);
    produce(state, { acks: 'semi-sync' });
    stored(state, 3);
    report(state, 3, 3);
    expect(state.highWatermark).toBe(2);
  });

  it('does not hold back the high watermark for a follower still below an earlier high watermark', () => {
    const state = chasing(joinWindowMs);
    fireTimer(state, joinWindowMs + 10, 10);
    write(state);
    expect(state.highWatermark).toBe(3);
  });

  it('makes the high watermark wait for a lagging follower once it is fast enough to join', () => {
    const state = chasing(joinWindowMs);
    write(state);
    report(state, 3, 2);
    fireTimer(state, joinWindowMs + 10, 10);
    write(state);
    expect(state.highWatermark).toBe(3);
  });

  it('does not hold back the high watermark for a follower that takes too long to catch up', () => {
    const state = chasing(joinWindowMs);
    write(state);
    expect(state.highWatermark).toBe(3);
  });

  it('holds back the high watermark only once, briefly, for a follower that stalls', () => {
    const state = chasing(10);
    write(state);
    fireTimer(state, 10 + joinWindowMs - 1, joinWindowMs - 1);
    expect([state.highWatermark, needsTimer(state)]).toEqual([2, true]);
    fireTimer(state, 10 + joinWindowMs, 1);
    expect(state.highWatermark).toBe(3);
    fireTimer(state, 20 + joinWindowMs, 10);
    write(state);
    expect(state.highWatermark).toBe(4);
  });

  it('holds back the high watermark only once for a follower that stalls during another ISR change', () => {
    const state = chasing(10);
    expect(effectsOfKind(produce(state, { acks: 'semi-sync' }), 'propose')).toHaveLength(1);
    write(state);
    report(state, 3, 2);
    fireTimer(state, 10 + joinWindowMs - 1, joinWindowMs - 1);
    expect(state.highWatermark).toBe(2);
    fireTimer(state, 10 + joinWindowMs, 1);
    expect(state.highWatermark).toBe(4);
    fireTimer(state, 20 + joinWindowMs, 10);
    write(state);
    expect(state.highWatermark).toBe(5);
  });

  it('releases the high watermark when the follower closes its stream', () => {
    const state = chasing(10);
    write(state);
    close(state, 3, 10);
    expect(state.highWatermark).toBe(3);
  });

  it('releases the high watermark when the follower becomes ineligible', () => {
    const state = chasing(10);
    write(state);
    applyInput(state, { kind: 'metadata', metadata: metadata(withoutThird) });
    expect(state.highWatermark).toBe(3);
  });

  it('releases the high watermark when the follower has joined and left again', () => {
    const state = chasing(10);
    report(state, 3, 2);
    const joined = metadata({ partitionEpoch: partitionEpoch(10) });
    applyInput(state, { kind: 'metadata', metadata: joined });
    write(state);
    const left = metadata({ ...withoutThird, partitionEpoch: partitionEpoch(11) });
    applyInput(state, { kind: 'metadata', metadata: left });
    expect(state.highWatermark).toBe(3);
  });

  it('does not propose a follower until it has applied the record deletions', () => {
    const state = leader({ isr: nodes(1, 2) });
    produce(state, { count: 4 });
    stored(state, 4);
    const report = (follower: number, logStartOffset: number) =>
      applyInput(state, {
        ...{ kind: 'follower-reported', follower: nodeId(follower), stream: 1 },
        ...{ brokerEpoch: brokerEpoch(follower), leaderEpoch: leaderEpoch(1) },
        ...{
          logEndOffset: offset(4),
          storedEnd: offset(4),
          logStartOffset: offset(logStartOffset),
        },
      });
    report(2, 0);
    applyInput(state, { kind: 'log-start', offset: offset(2) });
    expect(effectsOfKind(report(3, 0), 'propose')).toEqual([]);
    report(3, 2);
    const [proposed] = effectsOfKind(
      applyInput(state, { kind: 'timer', nowMs: 10, ableToServeMs: 10 }),
      'propose',
    );
    expect(proposed?.proposal.isr.map((member) => member.nodeId)).toEqual([1, 2, 3]);
  });
});
