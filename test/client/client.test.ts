import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { openClient } from '../../client/client.ts';
import { FakeCluster } from './support/fake-cluster.ts';
import { rejection } from './support/rejection.ts';

let cluster: FakeCluster;

describe('openClient with a rejected token', () => {
  const denied = {
    code: 'UNAUTHENTICATED',
    message: expect.stringMatching(/^b\d:9092 rejected this client: not you$/) as unknown,
  };

  beforeEach(() => {
    cluster = new FakeCluster();
    for (const broker of cluster.brokers.values()) broker.denial = 'UNAUTHENTICATED';
  });

  afterEach(() => cluster.close());

  it('fails without waiting for the timeout once every broker has rejected it', async () => {
    const options = { brokers: cluster.addresses, connectTimeoutMs: 60_000 };
    const error = rejection(openClient(cluster.clientRuntime(), options));
    expect(await cluster.run(error, 1_000)).toMatchObject(denied);
  });

  it('reports the rejection rather than an unreachable broker that was tried later', async () => {
    const brokers = [...cluster.addresses, 'away:9092'];
    for (let connectTimeoutMs = 100; connectTimeoutMs < 2_000; connectTimeoutMs += 100)
      expect(await rejection(cluster.connect({ brokers, connectTimeoutMs }))).toMatchObject(denied);
  });

  it('waits for a slow broker that accepts the token', async () => {
    cluster.broker(3).denial = undefined;
    cluster.hang(3);
    cluster.clientClock.after(3_000, () => cluster.unhang(3));
    await expect(cluster.connect()).resolves.toBeDefined();
  });
});

describe('a closed Client', () => {
  it('rejects admin calls immediately', async () => {
    const cluster = new FakeCluster();
    const hw = await cluster.connect();
    await cluster.run(hw.close());
    const error = await cluster.run(rejection(hw.admin.createTopic({ name: 'orders' })), 1_000);
    expect(error).toMatchObject({ code: 'CLOSED', outcome: 'not-written' });
  });

  it('rejects group calls, including those already in flight', async () => {
    const cluster = new FakeCluster();
    const hw = await cluster.connect();
    cluster.hang(1);
    const inFlight = rejection(hw.groups.describe('billing'));
    await cluster.time.advance(100);
    await cluster.run(hw.close());
    for (const call of [inFlight, rejection(hw.groups.describe('billing'))])
      expect((await cluster.run(call, 1_000)).code).toBe('CLOSED');
  });
});

describe('Client.close', () => {
  afterEach(() => cluster.close());

  it('resolves while all brokers hang, can be called twice, and rejects later use', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect();
    for (let id = 1; id <= 3; id++) cluster.hang(id);
    await cluster.run(Promise.all([hw.close(), hw.close()]), 1_000);
    expect(() => hw.producer()).toThrowError(/closed/);
  });

  it('fails pending sends after the close timeout when brokers hang', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer({ closeTimeoutMs: 2_000 });
    await cluster.run(producer.send({ topic: 'orders' }));
    for (let id = 1; id <= 3; id++) cluster.hang(id);
    const pending = rejection(producer.send({ topic: 'orders' }));
    await cluster.time.advance(10);
    await cluster.run(hw.close(), 3_000);
    expect(await cluster.run(pending, 1)).toMatchObject({
      code: 'CLOSED',
      outcome: 'maybe-written',
    });
    const late = await cluster.run(rejection(producer.send({ topic: 'orders' })), 1);
    expect(late).toMatchObject({ code: 'CLOSED', outcome: 'not-written' });
  });
});
