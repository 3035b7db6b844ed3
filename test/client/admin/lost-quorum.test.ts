import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { CallLimits } from '../../../client/admin/admin-calls.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
});
afterEach(() => cluster.close());

describe('while two of three nodes are down', () => {
  it('a question tells what the third one answers, not that the others are silent', async () => {
    const hw = await cluster.connect();
    cluster.hasController = false;
    for (const id of [2, 3]) cluster.network.crash(`b${id}`, true);
    for (const timeoutMs of [5_000, 6_000, 7_000, 8_000]) {
      const error = await cluster.run(rejection(hw.admin.listTopics({ timeoutMs })));
      expect(error.code).toBe('CONTROLLER_NOT_AVAILABLE');
    }
  });

  it.each([
    ['what happened, gives up once a broker has found no controller', false, 100],
    ['what happens, waits for the next controller', true, 60_000],
  ])('who wants to hear %s', async (_, follow, withinMs) => {
    const hw = await cluster.connect();
    cluster.hasController = false;
    const began = cluster.time.clock.now();
    const events = hw.admin.events({ follow })[Symbol.asyncIterator]();
    const error = await cluster.run(rejection(events.next()), 60_000);
    expect(error.code).toBe('CONTROLLER_NOT_AVAILABLE');
    const tookMs = cluster.time.clock.now() - began;
    expect(tookMs).toBeLessThanOrEqual(withinMs);
    expect(tookMs > 20_000).toBe(follow);
  });

  it('a list of groups names the node that does not answer', async () => {
    const hw = await cluster.connect();
    cluster.network.crash('b2', true);
    const error = await cluster.run(rejection(hw.groups.list()));
    expect(error.message).toMatch(/^node 2 does not tell which groups/);
  });
});

it('a list of groups waits for no node that is fenced meanwhile', async () => {
  const hw = await cluster.connect();
  cluster.network.crash('b2', true);
  const listed = hw.groups.list();
  await cluster.time.advance(2_000);
  cluster.fence(2);
  expect(await cluster.run(listed, 1_000)).toEqual([]);
});

it('a call about a group takes no longer than was said, where nobody names its coordinator', async () => {
  const hw = await cluster.connect();
  for (const id of [1, 2, 3]) cluster.hang(id);
  const error = await cluster.run(
    rejection(hw.groups.delete('billing', { timeoutMs: 1_000 })),
    1_500,
  );
  expect(error.retriable).toBe(true);
});

describe('while the leader of one partition hangs', () => {
  async function described(limits: CallLimits) {
    cluster.createTopic('bills', 2);
    const hw = await cluster.connect({ brokers: ['b1:9092'] });
    await cluster.run(hw.groups.reset('billing', { topic: 'bills', to: 'earliest' }));
    await cluster.run(hw.producer().send({ topic: 'bills', partition: 0, value: 'a' }));
    cluster.hang(2);
    return { answer: hw.groups.describe('billing', limits) };
  }

  it('a group is described in the time that was said, with the lags of the others', async () => {
    const { answer } = await described({ timeoutMs: 1_000 });
    const { partitions } = await cluster.run(answer, 1_500);
    expect(partitions.map(({ lagRecords }) => lagRecords)).toEqual([1n, undefined]);
  });

  it('the description of a group is given up at once with its signal', async () => {
    const stop = new AbortController();
    const error = rejection((await described({ signal: stop.signal })).answer);
    await cluster.time.advance(100);
    stop.abort();
    expect((await cluster.run(error, 100)).code).toBe('CANCELLED');
  });
});
