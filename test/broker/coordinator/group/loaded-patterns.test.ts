/** Members came one by one; the next coordinator finds the patterns of all of them at once. */
import { expect, it } from 'vitest';
import { GroupShard } from '../../../../broker/coordinator/group/group-shard.ts';
import { topicNamed } from '../../../../proto/metadata/image.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import { imageWithTopics, joining } from './group-builders.ts';
import { Line, world } from './shard-world.ts';

it('costly patterns in the log are tried in several turns, each once', async () => {
  const { time, log, shard } = await world();
  for (let at = 0; at < 5; at++) {
    const subscription = { topics: [], pattern: `other-${at}` };
    shard.join(`g${at % 2}`, joining(`m${at}`, [], { subscription }), new Line());
  }
  await time.advance(1);
  const plain = imageWithTopics({ a: 1 });
  const topic = topicNamed(plain, 'a');
  if (topic === undefined) throw new Error('no topic');
  let nowMs = 0;
  const triedAt: number[] = [];
  const costly = {
    ...topic,
    get name() {
      nowMs += 100;
      triedAt.push(time.executedCount);
      return 'a';
    },
  };
  const image = { ...plain, topics: plain.topics.set(topic.topicId, costly) };
  const clock: Clock = {
    now: () => nowMs,
    wall: () => nowMs,
    after: (ms, callback) => time.clock.after(ms, callback),
    soon: (callback) => time.clock.soon(callback),
  };
  const next = new GroupShard({ log, clock, image: () => image, onEvent() {}, onFailed() {} });
  await time.complete(next.load(), 1_000);
  expect(next.isReady).toBe(true);
  expect([triedAt.length, new Set(triedAt).size]).toEqual([5, 5]);
});
