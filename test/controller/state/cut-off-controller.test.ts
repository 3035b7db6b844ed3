/** Brokers 1 to 3 hold a topic and 4 nothing; 8 and 9 are the standbys (rule B4.19). */
import { expect, it } from 'vitest';
import {
  createReach,
  judgeReach,
  missedBrokers,
} from '../../../controller/state/core/cut-off-controller.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { DecisionWorld, fourBrokers } from './decision-world.ts';

function withFenced(fenced: number[], world = fourBrokers()) {
  for (const id of fenced) world.heartbeat(id, { diskFailing: true });
  return world.image;
}

/** 2 and 3 are fenced, 1 and 4 reach the active controller. Each call is a look, and tells who is to take over. */
function looks() {
  const [state, image] = [createReach(), withFenced([2, 3])];
  return (at8: number[], at9: number[] = [], nowMs = 0) => {
    const standbys = new Map([
      [nodeId(8), at8.map(nodeId)],
      [nodeId(9), at9.map(nodeId)],
    ]);
    return judgeReach(state, image, { own: [1, 4, 8, 9].map(nodeId), standbys }, nowMs)?.standby;
  };
}

const all = [1, 2, 3, 4];

it.each([
  ['nobody while the minimum is in sync', [3, 4], [], []],
  ['those without which it is not', [2, 3, 4], [], [2, 3]],
  ['nobody who is fenced though it reaches this controller', [2, 3], [2], [3]],
])('misses %s', (_, fenced, own, missed) => {
  expect(missedBrokers(withFenced(fenced), own.map(nodeId))).toEqual(missed);
});

it('misses brokers without a partition where none serves: nobody could make one', () => {
  expect(missedBrokers(withFenced([1, 2], new DecisionWorld([1, 2])), [])).toEqual([1, 2]);
});

it('names the standby that gains the most, at the second look', () => {
  const look = looks();
  expect([look([1, 2, 4], all), look([1, 2, 4], all)]).toEqual([undefined, 9]);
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
    'each look finds another one',
    [
      [1, 2, 4],
      [1, 3, 4],
    ],
  ],
  ['a look between found none', [all, [], all]],
])('names nobody where %s', (_, answers) => {
  const look = looks();
  for (const callers of answers) expect(look(callers)).toBeUndefined();
});

it('pauses after a hand-over that came to nothing, and tries the standbys in turns', () => {
  const look = looks();
  const named = [0, 2_000, 31_999, 32_000, 62_000].map((nowMs) => look(all, all, nowMs));
  expect(named).toEqual([undefined, 8, undefined, 9, 8]);
});
