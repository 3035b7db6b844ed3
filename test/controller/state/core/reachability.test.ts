import { describe, expect, it } from 'vitest';
import {
  checkReachability,
  createReachabilityState,
  missingBrokers,
} from '../../../../controller/state/core/reachability.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { DecisionWorld, fourBrokers } from '../decision-world.ts';

/** Brokers 1 to 3 host a topic, and broker 4 hosts nothing. */
function withFenced(fenced: number[], world = fourBrokers()) {
  for (const id of fenced) world.heartbeat(id, { diskFailing: true });
  return world.image;
}

/**
 * Brokers 2 and 3 are fenced, 1 and 4 reach the active controller, and 8 and 9 are standbys.
 * Returns a function that runs one check and returns the chosen standby.
 */
function createChecker() {
  const [state, image] = [createReachabilityState(), withFenced([2, 3])];
  return (at8: number[], at9: number[] = [], nowMs = 0) => {
    const standbys = new Map([
      [nodeId(8), at8.map(nodeId)],
      [nodeId(9), at9.map(nodeId)],
    ]);
    return checkReachability(state, image, { own: [1, 4, 8, 9].map(nodeId), standbys }, nowMs)
      ?.standby;
  };
}

const all = [1, 2, 3, 4];

describe('moving quorum leadership when brokers cannot reach the active controller', () => {
  it.each([
    ['no broker while min ISR is met', [3, 4], [], []],
    ['the brokers needed for min ISR', [2, 3, 4], [], [2, 3]],
    ['only fenced brokers that are disconnected', [2, 3], [2], [3]],
  ])('counts %s as unreachable', (_, fenced, own, missing) => {
    expect(missingBrokers(withFenced(fenced), own.map(nodeId))).toEqual(missing);
  });

  it('treats even brokers without partitions as unreachable when all brokers are fenced', () => {
    expect(missingBrokers(withFenced([1, 2], new DecisionWorld([1, 2])), [])).toEqual([1, 2]);
  });

  it('picks the standby that reaches the most cut-off brokers, after two consecutive checks', () => {
    const check = createChecker();
    expect([check([1, 2, 4], all), check([1, 2, 4], all)]).toEqual([undefined, 9]);
  });

  it.each([
    [
      'the brokers are dead',
      [
        [1, 4],
        [1, 4],
      ],
    ],
    [
      'another broker would be fenced',
      [
        [1, 2, 3],
        [1, 2, 3],
      ],
    ],
    [
      'each check finds a different broker',
      [
        [1, 2, 4],
        [1, 3, 4],
      ],
    ],
    ['a check in between found none', [all, [], all]],
  ])('picks no standby when %s', (_, checks) => {
    const check = createChecker();
    for (const callers of checks) expect(check(callers)).toBeUndefined();
  });

  it('backs off after a failed transfer and rotates through the standbys', () => {
    const check = createChecker();
    const chosen = [0, 2_000, 31_999, 32_000, 62_000].map((nowMs) => check(all, all, nowMs));
    expect(chosen).toEqual([undefined, 8, undefined, 9, 8]);
  });
});
