import { describe, expect, it } from 'vitest';
import { type Job, NonRetriableError } from '../../../client/index.ts';
import { startQueue } from './queue-cluster.ts';
import { label, numbered } from './workers.ts';

const stackHeader = 'highwater.dead-letter.stack';

describe('Job.postpone', () => {
  it('delays a job and its key any number of times, without using an attempt', {
    tags: 'slow',
  }, async () => {
    const q = await startQueue({ attempts: 1, order: 'key' });
    await q.run(
      q.producer.sendBatch(
        ['a1', 'a2', 'b1'].map((value) => ({ topic: 'jobs', key: value.charAt(0), value })),
      ),
    );
    const seen: string[] = [];
    const startMs = q.clock.now();
    void q.client.queue('mail').run(async (job) => {
      if (seen.push(label(job)) < 4 && job.text() === 'a1') await job.postpone('1s');
    });
    await q.drained();
    expect(seen).toEqual(['a1#1', 'b1#1', 'a1#1', 'a1#1', 'a2#1']);
    expect(q.clock.now() - startMs).toBeGreaterThan(2_000);
  });

  it('refuses what is not a duration, and leaves the job unsettled', async () => {
    const q = await startQueue();
    await q.send('a');
    const { job } = await q.take();
    for (const delay of [-1, Number.NaN, Infinity, 'soon', undefined, null, new Date()])
      await expect(job.postpone(delay as never)).rejects.toThrow(/^postpone .*: expected/);
    await expect(job.retry({ after: 5 } as never)).rejects.toThrow('afterMs');
    await q.run(job.ack());
  });

  it('refuses to outlast retention, which makes the job dead instead of dropped', async () => {
    const q = await startQueue();
    const retention = { 'retention.ms': '1h', 'queue.retention.extension.ms': '1h' } as const;
    await q.run(q.client.admin.alterTopic('jobs', retention));
    const timestamp = Math.floor(q.clock.wall()) - 3_600_000;
    const values = ['fits', 'postpones', 'retries'];
    await q.run(q.producer.sendBatch(values.map((value) => ({ topic: 'jobs', value, timestamp }))));
    void q.client.queue('mail').run((job) => {
      if (job.text() === 'retries') return job.retry({ afterMs: '61m' });
      return job.postpone(job.text() === 'fits' ? '59m' : '61m');
    });
    await q.run(q.pause(1_000));
    expect(await q.describe()).toMatchObject({ delayed: 1, dead: 2 });
    const letters = await q.read('dead');
    expect(letters.map((letter) => letter.text())).toEqual(['postpones', 'retries']);
    expect(String(letters[0]?.header('highwater.dead-letter.error'))).toMatch(
      /cannot wait 3660000 ms, because retention/,
    );
  });
});

describe('a settled job', () => {
  it('refuses a second verdict with a code that says whether it will run again', async () => {
    const q = await startQueue();
    await q.send('a', 'b', 'c', 'd');
    const verdicts = [
      [(job: Job) => job.ack(), 'RECORD_FINISHED'],
      [(job: Job) => job.reject(), 'RECORD_FINISHED'],
      [(job: Job) => job.retry({ afterMs: '1h' }), 'RECORD_NOT_ACQUIRED'],
      [(job: Job) => job.postpone('1h'), 'RECORD_NOT_ACQUIRED'],
    ] as const;
    for (const [first, code] of verdicts) {
      const { job } = await q.take();
      await q.run(first(job));
      for (const [second] of verdicts) await expect(second(job)).rejects.toMatchObject({ code });
    }
    expect(await q.describe()).toMatchObject({ dead: 1, delayed: 2, ready: 0 });
  });
});

describe("a job's dead letter", () => {
  it('has the stack of an error that was thrown or passed, even after a long message', {
    tags: 'slow',
  }, async () => {
    const q = await startQueue({ attempts: 1 });
    await q.send('thrown', 'long', 'rejected', 'retried', 'text');
    void q.client.queue('mail').run(function chargeCard(job) {
      const error = new Error(job.text() === 'long' ? 'x'.repeat(10_000) : 'declined');
      if (job.text() === 'rejected') return job.reject(error);
      if (job.text() === 'retried') return job.retry({ reason: error });
      if (job.text() === 'text') return job.reject('declined');
      throw error;
    });
    await q.drained();
    const stacks = (await q.read('dead')).map((letter) =>
      letter.header(stackHeader)?.includes('at chargeCard'),
    );
    expect(stacks).toEqual([true, true, true, true, undefined]);
  });

  it('keeps its origin if the topic has no room for the stack', async () => {
    const q = await startQueue();
    await q.run(q.client.admin.alterTopic('dead', { 'max.message.bytes': '2048' }));
    await q.send('a');
    await q.run((await q.take()).job.reject(new Error('x'.repeat(2_500))));
    await q.drained();
    const [letter] = await q.read('dead');
    expect(letter?.header(stackHeader)).toBeUndefined();
    expect([letter?.text(), String(letter?.header('highwater.dead-letter.topic'))]).toEqual([
      'a',
      'jobs',
    ]);
  });

  it('has the content of a job that died long before it was due', async () => {
    const q = await startQueue();
    await q.run(q.client.admin.alterTopic('jobs', { 'retention.ms': '90d' }));
    const deliverAt = q.clock.wall() + 30 * 86_400_000;
    await q.run(q.producer.send({ topic: 'jobs', value: 'early', deliverAt }));
    await q.run(q.client.admin.retryJob('mail', 'jobs/0@0'));
    await q.run((await q.take()).job.reject());
    await q.drained();
    expect((await q.read('dead')).map((letter) => letter.text())).toEqual(['early']);
  });

  it('has its stack when thousands of jobs fail at once', { tags: 'slow' }, async () => {
    const q = await startQueue({ lockMs: '30s' });
    await q.send(...numbered(2_500));
    const failure = q.pause(2_000);
    void q.client.queue('mail').run(
      async (job) => {
        await failure;
        throw new NonRetriableError(label(job).padEnd(3_500));
      },
      { concurrency: 2_500 },
    );
    await q.drained();
    expect(
      (await q.read('dead')).filter((letter) =>
        letter.header(stackHeader)?.includes(`${letter.text()}#1`),
      ),
    ).toHaveLength(2_500);
  });
});
