/** What a verb that follows says while no broker answers. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { consumeCommand } from '../../../client/cli/commands/consume.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { runTyped } from '../support/run-typed.ts';

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
});
afterEach(() => cluster.close());

/** What is said in two minutes, for most of which these brokers hang. */
async function saidWithout(...brokers: number[]): Promise<string> {
  const stop = new AbortController();
  for (const id of brokers) {
    cluster.clientClock.after(5_000, () => cluster.hang(id));
    cluster.clientClock.after(90_000, () => cluster.unhang(id));
  }
  cluster.clientClock.after(120_000, () => stop.abort());
  return (await runTyped(cluster, consumeCommand, 'orders --follow', { signal: stop.signal })).err;
}

it('the beginning and the end of an outage are told once each', async () => {
  expect(await saidWithout(1, 2, 3)).toMatch(
    /^no broker answers: b\d:\d+ does not answer \[CONNECTION_LOST\]; trying again\na broker answers again\n$/,
  );
});

it('it is none while one broker answers', async () => {
  expect(await saidWithout(1, 2)).toBe('');
});
