import { describe, expect, it } from 'vitest';
import type { QueueConfig } from '../../../client/index.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { startQueue } from './queue-cluster.ts';
import { connectWorker, hang, numbered } from './workers.ts';

async function setUp(jobs: readonly string[], config: QueueConfig = { attempts: 1 }) {
  const q = await startQueue(config);
  await q.send(...jobs);
  const { client, warnings } = await connectWorker(q, 'w');
  return { q, warnings, worker: client.queue('mail', { jobTimeoutMs: 200 }) };
}

describe('a handler that exceeds jobTimeoutMs', () => {
  it('stops no other job, however often it hangs, and does not delay closing', async () => {
    const { q, worker, warnings } = await setUp(['hung'], { attempts: 5 });
    const done: unknown[] = [];
    const running = worker.run((job) => (job.text() === 'hung' ? hang() : done.push(job.text())), {
      concurrency: 5,
      maxHungJobs: 1,
    });
    await q.drained();
    await q.run(q.pause(1_000));
    await q.send(...numbered(20));
    await q.drained();
    expect(done).toHaveLength(20);
    expect(warnings['HIGHWATER_HANDLER_HUNG']).toContain('offset 0 of jobs/0 in queue "mail"');
    const [letter] = await q.read('dead');
    expect(String(letter?.header('highwater.dead-letter.error'))).toContain('jobTimeoutMs (200)');
    const closingMs = q.clock.now();
    await q.run(Promise.all([worker.close(), running]));
    expect(q.clock.now() - closingMs).toBeLessThan(2_000);
  });

  it('frees its slot even if it has settled its job', async () => {
    const { q, worker } = await setUp(['a', 'b']);
    void worker.run((job) => job.ack().then(hang));
    await q.drained();
    expect(await q.describe()).toMatchObject({ dead: 0 });
  });

  it('ends the run once too many jobs hang, and leaves the rest to other workers', async () => {
    const { q, worker } = await setUp(numbered(30));
    await expect(q.run(worker.run(hang))).rejects.toMatchObject({
      code: 'HANDLERS_HUNG',
      message: expect.stringMatching(
        /11 jobs .* maxHungJobs is 10; the first is offset 0/,
      ) as string,
    });
    const { workers, ready } = await q.describe();
    expect(workers).toEqual([]);
    expect(ready).toBeGreaterThan(10);
  });

  it('does not count as hung if it obeys its signal', async () => {
    const { q, worker, warnings } = await setUp(['a']);
    void worker.run((job) => sleep(q.clock, 60_000, job.signal), { maxHungJobs: 0 });
    await q.run(q.pause(2_000));
    expect(warnings).toHaveProperty('HIGHWATER_JOB_TIMED_OUT');
    expect(warnings).not.toHaveProperty('HIGHWATER_HANDLER_HUNG');
    expect(await q.describe()).toMatchObject({ workers: [{}], dead: 1 });
  });

  it('no longer counts once it has ended, and cannot acknowledge its job', async () => {
    const { q, worker } = await setUp(numbered(4));
    void worker.run(() => q.pause(1_300), { maxHungJobs: 1 });
    await q.run(q.pause(3_000));
    expect(await q.describe()).toMatchObject({ workers: [{}], dead: 4 });
  });
});
