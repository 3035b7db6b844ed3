/** Whoever gives up a change is told that it may have been made, once that is so. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

const givenUp = { code: 'CANCELLED', outcome: 'maybe-written', cause: 'enough' };
let cluster: FakeCluster;
let hw: Client;
let stop: AbortController;

beforeEach(async () => {
  cluster = new FakeCluster();
  cluster.latencyMs = 20;
  cluster.createTopic('orders');
  hw = await cluster.connect();
  stop = new AbortController();
});
afterEach(() => cluster.close());

/** Lets time pass until the change is made, and takes its answer away. */
async function loseAnswer(isMade: () => boolean): Promise<void> {
  while (!isMade()) await cluster.time.advance(1);
  for (const id of [1, 2, 3]) cluster.network.disconnect('client', `b${id}`);
  await cluster.time.advance(1);
}

/** The same, and then the caller gives up. */
async function loseAnswerOnce(isMade: () => boolean): Promise<void> {
  await loseAnswer(isMade);
  stop.abort('enough');
}

it('who does not give up asks again under the same request id, and for the next change under another', async () => {
  const created = hw.admin.createTopic({ name: 'bills' });
  await loseAnswer(() => cluster.topics.has('bills'));
  await cluster.run(created);
  await cluster.run(hw.admin.createTopic({ name: 'letters' }));
  const [first] = cluster.requestIds;
  expect(cluster.requestIds.map((id) => id === first)).toEqual([true, true, false]);
});

it('a topic that was created behind a lost connection', async () => {
  const error = rejection(hw.admin.createTopic({ name: 'bills' }, { signal: stop.signal }));
  await loseAnswerOnce(() => cluster.topics.has('bills'));
  expect(await cluster.run(error)).toMatchObject(givenUp);
});

it('a topic that is created and not seen yet', async () => {
  for (const broker of cluster.brokers.values()) broker.pushMetadata = () => undefined;
  const error = rejection(hw.admin.createTopic({ name: 'bills' }, { signal: stop.signal }));
  await cluster.time.advance(200);
  stop.abort('enough');
  expect(await cluster.run(error)).toMatchObject(givenUp);
});

it('the offsets of a group that were moved behind a lost connection', async () => {
  const reset = { topic: 'orders', to: 'earliest' } as const;
  const error = rejection(hw.groups.reset('billing', reset, { signal: stop.signal }));
  await loseAnswerOnce(() => cluster.committed.size > 0);
  expect(await cluster.run(error)).toMatchObject(givenUp);
});

it.each(['UNAUTHENTICATED', 'PERMISSION_DENIED'] as const)(
  'a topic that was created behind a lost connection, by who is %s when asking again',
  async (code) => {
    const error = rejection(hw.admin.createTopic({ name: 'bills' }));
    await loseAnswer(() => cluster.topics.has('bills'));
    for (const broker of cluster.brokers.values()) broker.denial = code;
    expect(await cluster.run(error)).toMatchObject({ code, outcome: 'maybe-written' });
    const next = await cluster.run(rejection(hw.admin.createTopic({ name: 'letters' })));
    expect(next).toMatchObject({ code, outcome: 'not-written' });
  },
);
