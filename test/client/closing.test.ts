import { describe, expect, it } from 'vitest';
import { startQueue } from './queue/queue-cluster.ts';
import { rejection } from './support/rejection.ts';

/** Starts a worker, a consumer and a transform whose handlers never return, and takes a lock. */
async function withHungHandlers() {
  const q = await startQueue();
  let hung = 0;
  const hang = () => new Promise<void>(() => hung++);
  const consumer = (group: string) =>
    q.client.consumer({ group, topics: ['jobs'], from: 'earliest' });
  const runs = [
    q.client.queue('mail').run(hang),
    consumer('a').run(hang),
    consumer('b').transform(hang),
  ];
  await q.send('job');
  await q.until(() => hung === 3);
  const timed = async (closing: Promise<void>): Promise<number> => {
    const startMs = q.clock.now();
    await q.run(closing);
    return q.clock.now() - startMs;
  };
  return { ...q, runs, timed, lock: await q.run(q.client.lock('l', { ttlMs: '5m' })) };
}

describe('Client.close', () => {
  it.each([
    [{}, 25_000],
    [{ timeoutMs: '2s' }, 2_000],
    [{ timeoutMs: 0 }, 0],
  ] as const)(
    'with %j ends within %i ms of an outage, and settles everything',
    async (options, ms) => {
      const q = await withHungHandlers();
      for (const node of q.cluster.nodes) node.pause();
      const unsent = rejection(q.producer.send({ topic: 'results' }));
      expect(await q.timed(q.client.close(options))).toBeLessThanOrEqual(ms + 1);
      expect((await q.run(unsent)).code).toBe('CLOSED');
      expect(q.lock.isHeld).toBe(false);
      await q.run(Promise.all(q.runs));
    },
  );

  it('can be shortened by a second call, and still delivers pending sends', async () => {
    const q = await withHungHandlers();
    void q.client.close({ timeoutMs: '1h' });
    const sent = q.pause(799).then(() => q.producer.send({ topic: 'results' }));
    expect(await q.timed(q.client.close({ timeoutMs: '1s' }))).toBeLessThanOrEqual(1_000);
    expect((await sent).offset).toBe(0n);
  });

  it.each([
    ['its own timeout', {}, { timeoutMs: '1m' }],
    ["the worker's closeTimeoutMs", { closeTimeoutMs: '40s' }, {}],
  ] as const)('waits for a long job if %s allows it', async (_, workerOptions, options) => {
    const q = await startQueue({ lockMs: '30s' });
    const steps: string[] = [];
    void q.client.queue('mail', workerOptions).run(async () => {
      steps.push('started');
      await q.pause(26_000);
      steps.push('finished');
    });
    await q.send('job');
    await q.until(() => steps.length > 0);
    await q.run(q.client.close(options));
    expect(steps).toEqual(['started', 'finished']);
  });
});
