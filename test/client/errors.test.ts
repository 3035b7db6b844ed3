import { beforeAll, describe, expect, it } from 'vitest';
import type { Client, ProducerRecord } from '../../client/index.ts';
import { startQueue } from './queue/queue-cluster.ts';
import { rejection } from './support/rejection.ts';

let q: Awaited<ReturnType<typeof startQueue>>;
beforeAll(async () => {
  q = await startQueue();
  await q.run(q.client.admin.alterTopic('results', { 'guard.lock': 'l' }));
});

describe('an error from a broker', () => {
  const refused = { topic: 'results' };
  const { signal } = new AbortController();
  const calls: Record<string, (hw: Client) => Promise<unknown>> = {
    send: (hw) => hw.producer().send(refused),
    'send with a signal': (hw) => hw.producer().send(refused, { signal }),
    'send to an unknown topic': (hw) => hw.producer().send({ topic: 'nowhere' }),
    sendBatch: (hw) => hw.producer().sendBatch([refused]),
    transaction: (hw) => hw.producer().transaction((tx) => void tx.send(refused)),
    createTopic: (hw) => hw.admin.createTopic({ name: 'jobs' }),
    describeQueue: (hw) => hw.admin.describeQueue('nowhere'),
    'groups.describe': (hw) => hw.groups.describe('nobody'),
    'transactions.describe': (hw) => hw.transactions.describe('nobody'),
    'a reader': (hw) => {
      const reader = hw.reader({ topic: 'jobs', partition: 0, from: { offset: 99n } });
      return reader[Symbol.asyncIterator]().next();
    },
    'a consumer': (hw) => hw.consumer({ group: 'g', topicPattern: '(' }).run(() => undefined),
    'a worker': (hw) => hw.queue('nowhere').run(() => undefined),
  };

  it.each(Object.entries(calls))('has the caller of %s in its stack', async (_, call) => {
    async function placeOrder(): Promise<void> {
      await call(q.client);
    }
    expect((await q.run(rejection(placeOrder()))).stack).toContain('placeOrder');
  });

  it('has rejected its send by the time that flush resolves', async () => {
    let isRejected = false;
    q.producer.send(refused).catch(() => (isRejected = true));
    expect(await q.run(q.producer.flush().then(() => isRejected))).toBe(true);
  });
});

describe('a record', () => {
  it.each([
    [{ delay: 5_000 }, /unknown option "delay"; expected one of topic, .*use deliverAt/],
    [{ jobId: 'a' }, /unknown option "jobId"; expected one of topic, /],
    [{ deliverAt: 5_000 }, /deliverAt 5000: expected .* such as Date.now\(\) \+ 5000/],
    [{ deliverAt: 1_800_000_000 }, /deliverAt 1800000000: expected a Date or milliseconds/],
  ])('with %j is refused with what is accepted', async (extra, message) => {
    const record: ProducerRecord = { topic: 'jobs', value: 'v', ...extra };
    await expect(q.producer.send(record)).rejects.toThrow(message);
    await expect(q.run(q.producer.sendBatch([record]))).rejects.toThrow(message);
  });

  it('may be a job with another topic', async () => {
    await q.send('v');
    const { job } = await q.take();
    const forwarded = q.producer.send(Object.assign({}, job, { topic: 'dead' }));
    expect((await q.run(forwarded)).topic).toBe('dead');
  });
});

describe('a duration', () => {
  it('works in settings and options', async () => {
    const { admin } = q.client;
    await q.run(admin.alterTopic('dead', { 'retention.ms': '3d' }, { timeoutMs: '1m30s' }));
    expect((await q.run(admin.describeTopic('dead'))).config['retention.ms']).toBe(259_200_000);
  });

  it('with an unknown unit is refused with the known ones', () => {
    expect(() => q.client.producer({ deliveryTimeoutMs: '7 days' })).toThrow(
      /deliveryTimeoutMs "7 days": .*units: ms, s, m, h, d, w/,
    );
  });
});
