import { describe, expect, it } from 'vitest';
import { startQueue } from './queue/queue-cluster.ts';

type Queue = Awaited<ReturnType<typeof startQueue>>;
type Handler = () => Promise<void>;

const consumerOf = ({ client }: Queue) =>
  client.consumer({ group: 'g', topics: ['jobs'], from: 'earliest' });

/** Each starts a handler, and returns the run with the object that it belongs to. */
const kinds = Object.entries({
  "a consumer's run": (q: Queue, handler: Handler) => {
    const owner = consumerOf(q);
    return { owner, running: owner.run(handler) };
  },
  'a batch run': (q: Queue, handler: Handler) => {
    const owner = consumerOf(q);
    return { owner, running: owner.run(handler, { batch: 10 }) };
  },
  'a transform': (q: Queue, handler: Handler) => {
    const owner = consumerOf(q);
    return { owner, running: owner.transform(handler) };
  },
  "a queue's run": (q: Queue, handler: Handler) => {
    const owner = q.client.queue('mail');
    return { owner, running: owner.run(handler) };
  },
});

/** Whether the group has committed the record, or the queue has finished the job. */
async function isRecorded(q: Queue, kind: string): Promise<boolean> {
  const client = await q.connect();
  if (!kind.includes('queue'))
    return (await q.run(client.groups.describe('g'))).partitions[0]?.committedOffset === 1n;
  const { ready, inFlight, delayed } = await q.run(client.admin.describeQueue('mail'));
  return ready === 0 && inFlight === 0 && delayed === 0;
}

describe.each(kinds)('close in the handler of %s', (kind, start) => {
  it.each(['owner', 'client'])(
    'does not wait for itself if it closes its %s, and its record counts as handled',
    async (target) => {
      const q = await startQueue();
      await q.send('job');
      let waitedMs = Infinity;
      const { owner, running } = start(q, async () => {
        await q.pause(10);
        const startMs = q.clock.now();
        await (target === 'owner' ? owner : q.client).close();
        waitedMs = q.clock.now() - startMs;
        await q.producer.send({ topic: 'results' });
      });
      await q.run(running);
      await q.run(q.client.close());
      expect(waitedMs).toBeLessThan(10);
      expect(await isRecorded(q, kind)).toBe(true);
    },
  );

  it('resolves only at the end if the handler returns without awaiting it', async () => {
    const q = await startQueue();
    await q.send('job');
    const { promise: closed, resolve } = Promise.withResolvers<void>();
    const { running } = start(q, async () => resolve(q.client.close()));
    await q.run(closed);
    expect(q.client.stats().isConnected).toBe(false);
    await q.run(running);
  });
});

it('close does not wait for a handler that awaits the run in which it is called', async () => {
  const q = await startQueue();
  await q.send('job');
  const outer = consumerOf(q);
  const inner = q.client.queue('mail');
  let waitedMs = Infinity;
  const closeBoth = async () => {
    const startMs = q.clock.now();
    await Promise.all([outer.close(), inner.close()]);
    waitedMs = q.clock.now() - startMs;
  };
  await q.run(outer.run(() => inner.run(closeBoth)));
  expect(waitedMs).toBeLessThan(10);
});

it('a run that fails on its first record reports that during an outage too', async () => {
  const q = await startQueue();
  await q.send('job');
  let failedMs = 0;
  const running = consumerOf(q).run(() => {
    for (const node of q.cluster.nodes) node.pause();
    failedMs = q.clock.now();
    throw new Error('bug');
  });
  await expect(q.run(running)).rejects.toThrow('bug');
  expect(q.clock.now() - failedMs).toBeLessThan(2_000);
});

it('close waits for running handlers if a finished one has left it to a timer', async () => {
  const q = await startQueue();
  await q.send('first', 'second');
  const consumer = consumerOf(q);
  const steps: string[] = [];
  void consumer.run(async (record) => {
    if (record.text() === 'first')
      return void q.pause(100).then(() => consumer.close().then(() => steps.push('closed')));
    await q.pause(1_000);
    steps.push('handled');
  });
  await q.until(() => steps.length === 2);
  expect(steps).toEqual(['handled', 'closed']);
});
