/** What a client is told at its beginning by brokers that do not know its token. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

const refused = {
  code: 'UNAUTHENTICATED',
  message: expect.stringMatching(/^b\d:9092 refuses this client: not you$/) as unknown,
};
let cluster: FakeCluster;

beforeEach(() => {
  cluster = new FakeCluster();
  for (const broker of cluster.brokers.values()) broker.denial = 'UNAUTHENTICATED';
});
afterEach(() => cluster.close());

it('who is refused by all brokers does not wait for its time to end', async () => {
  const options = { brokers: cluster.addresses, connectTimeoutMs: 60_000 };
  const error = rejection(openClient(cluster.clientRuntime(), options));
  expect(await cluster.run(error, 1_000)).toMatchObject(refused);
});

it('the refusal is told, and not the broker that is away, whichever was tried last', async () => {
  const brokers = [...cluster.addresses, 'away:9092'];
  for (let connectTimeoutMs = 100; connectTimeoutMs < 2_000; connectTimeoutMs += 100)
    expect(await rejection(cluster.connect({ brokers, connectTimeoutMs }))).toMatchObject(refused);
});

it('a broker that knows the token before the others do is waited for', async () => {
  cluster.broker(3).denial = undefined;
  cluster.hang(3);
  cluster.clientClock.after(3_000, () => cluster.unhang(3));
  await expect(cluster.connect()).resolves.toBeDefined();
});
