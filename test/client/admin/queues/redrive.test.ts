import { describe, expect, it } from 'vitest';
import { startQueue } from '../../queue/queue-cluster.ts';

describe('redriveQueue', () => {
  it('ends when all dead letters have been deleted', async () => {
    const {
      run,
      producer,
      client: { admin },
    } = await startQueue();
    await run(producer.send({ topic: 'dead', value: 'old' }));
    await run(admin.deleteRecords({ topic: 'dead', partition: 0, before: 1n }));
    expect(await run(admin.redriveQueue('mail'))).toEqual({ redriven: 0, skipped: 0 });
  });

  it('returns keyless jobs from a compacted dead-letter topic as they were', async () => {
    const q = await startQueue();
    await q.run(
      q.client.admin.alterTopic('dead', {
        'cleanup.policy': 'compact',
        'errors.deadletterqueue.group.enable': true,
      }),
    );
    await q.send('a');
    const { job, leave } = await q.take();
    await q.run(job.reject());
    await leave();
    await q.drained();
    const [letter] = await q.read('dead');
    expect(String(letter?.key)).toBe('jobs/0@0');
    expect(String(letter?.header('__dlq.errors.delivery.count'))).toBe('1');
    await q.run(q.client.admin.redriveQueue('mail'));
    const [, again] = await q.read('jobs');
    expect([again?.key, again?.text()]).toEqual([null, 'a']);
    expect(again?.headers.map(({ key, value }) => `${key}=${String(value)}`)).toEqual([
      'highwater.redrive.group=mail',
      'highwater.redrive.origin=jobs/0@0',
    ]);
  });

  it('skips the letters of a queue that does not copy its dead records', async () => {
    const q = await startQueue({
      config: { 'errors.deadletterqueue.copy.record.enable': false },
    });
    await q.send('secret');
    await q.run((await q.take()).job.reject());
    await q.drained();
    expect((await q.read('dead')).map(({ value }) => value)).toEqual([null]);
    expect(await q.run(q.client.admin.redriveQueue('mail'))).toEqual({ redriven: 0, skipped: 1 });
  });

  it('sends each dead letter back once, and never to a topic outside the queue', async () => {
    const q = await startQueue();
    const redrive = (options = {}) => q.client.admin.redriveQueue('mail', options);
    const forged = Object.entries({ group: 'mail', topic: 'results', partition: '0' }).map(
      ([name, value]) => [`highwater.dead-letter.${name}`, value] as const,
    );
    await q.run(q.client.admin.resetQueue('mail', { topic: 'results', to: 'earliest' }));
    await q.run(q.producer.send({ topic: 'dead', value: 'forged', headers: forged }));
    expect(await q.run(redrive())).toEqual({ redriven: 0, skipped: 1 });
    await q.send('a', 'b', 'c');
    const worker = q.client.queue('mail');
    void worker.run((job) => job.reject());
    await q.drained();
    await q.run(worker.close());

    expect(await q.run(redrive({ dryRun: true }))).toEqual({ redriven: 3, skipped: 0 });
    expect(await q.run(redrive({ limit: 1 }))).toMatchObject({ redriven: 1 });
    await q.run(Promise.allSettled([redrive(), redrive()]));
    expect(await q.run(redrive())).toMatchObject({ redriven: 0 });
    const jobs = await q.read('jobs');
    expect(jobs.map((job) => job.text()).join('')).toBe('abcabc');
  });
});
