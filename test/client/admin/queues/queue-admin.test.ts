import { describe, expect, it } from 'vitest';
import type { JobInfo, JobQuery } from '../../../../client/index.ts';
import { adminService } from '../../../../proto/generated/highwater/v1/admin.ts';
import { collect, rejectAll } from '../../../sim/scenarios/queue-controls.ts';
import { startQueue } from '../../queue/queue-cluster.ts';

async function setUp(...options: Parameters<typeof startQueue>) {
  const q = await startQueue(...options);
  const { admin } = q.client;
  const pages = async (query: JobQuery): Promise<(readonly JobInfo[])[]> => {
    const { jobs, next } = await q.run(admin.listJobs('mail', query));
    return next === undefined ? [jobs] : [jobs, ...(await pages({ ...query, from: next }))];
  };
  const ids = async (query: JobQuery) =>
    (await pages(query)).map((jobs) => jobs.map(({ id }) => id).join());
  return { q, admin, pages, ids, deliverAt: Math.ceil(q.clock.wall()) + 3_600_000 };
}

describe('single jobs', () => {
  it('pages through the delayed jobs of several leaders', { tags: 'slow' }, async () => {
    const { q, ids, deliverAt } = await setUp({}, 3);
    await q.run(
      q.producer.sendBatch(
        [0, 0, 0, 1, 2].map((partition) => ({ topic: 'jobs', partition, value: 'x', deliverAt })),
      ),
    );
    expect(await ids({ state: 'delayed', limit: 2 })).toEqual([
      'jobs/0@0,jobs/0@1',
      'jobs/0@2,jobs/1@0',
      'jobs/2@0',
    ]);
  });

  it('lists the jobs that wait for a worker or for their key', async () => {
    const { q, pages, deliverAt } = await setUp({ order: 'key' });
    const timestamp = deliverAt - 3_600_000;
    await q.run(
      q.producer.sendBatch([
        { topic: 'jobs', key: 'ann', value: 'running' },
        { topic: 'jobs', key: 'ann', value: 'blocked', timestamp },
        { topic: 'jobs', key: 'bob', value: 'delayed', deliverAt },
      ]),
    );
    await q.take();
    await q.run(q.client.admin.pauseQueue('mail'));
    await q.send('ready');
    expect(await pages({ state: 'waiting', limit: 1 })).toMatchObject([
      [{ id: 'jobs/0@1', value: Buffer.from('blocked'), attempts: 0, addedAt: timestamp }],
      [{ id: 'jobs/0@3', value: Buffer.from('ready'), worker: undefined }],
    ]);
  });

  it('finds jobs deep in a backlog, in pages of bounded effort', { tags: 'slow' }, async () => {
    const { q, ids, deliverAt } = await setUp({ config: { 'queue.paused': true } });
    await q.send(...Array.from({ length: 80_000 }, () => 'x'));
    await q.run(q.producer.send({ topic: 'jobs', value: 'later', deliverAt }));
    const aborted = q.producer.transaction(async (tx) => {
      await tx.send({ topic: 'jobs', value: 'aborted' });
      throw new Error('abort');
    });
    await expect(q.run(aborted)).rejects.toThrow('abort');
    await q.until(async () => (await q.describe()).ready === 80_003);
    await q.send('last');
    expect(await ids({ state: 'waiting', from: 'jobs/0@79998', limit: 2 })).toEqual([
      'jobs/0@79998,jobs/0@79999',
      'jobs/0@80003',
    ]);
    const delayed = await ids({ state: 'delayed' });
    expect([delayed[0], delayed.join('')]).toEqual(['', 'jobs/0@80000']);
    // The leader would count the job as delayed if it had begun to track the backlog.
    expect(await q.describe()).toMatchObject({ delayed: 0 });
    const all = (await ids({ state: 'waiting', limit: 1_000 })).join().split(',');
    expect([all.length, new Set(all).size]).toEqual([80_001, 80_001]);
  });

  it('bounds the bytes of a page and of each value', { tags: 'slow' }, async () => {
    const { q, pages, deliverAt } = await setUp();
    for (let count = 0; count < 3; count++)
      await q.run(q.producer.send({ topic: 'jobs', value: Buffer.alloc(400_000), deliverAt }));
    const found = await pages({ state: 'delayed' });
    expect(found.map(({ length }) => length)).toEqual([2, 1]);
    const { value, isTruncated, dueAt } = found[0]?.[0] ?? {};
    expect([value?.length, isTruncated, dueAt]).toEqual([65_536, true, deliverAt]);
  });

  it('lists a running job, and aborts its signal when it is cancelled', async () => {
    const { q, admin, pages } = await setUp();
    await q.send('a');
    const { job } = await q.take();
    const worker = (await q.describe()).workers[0]?.memberId;
    expect(await pages({ state: 'running' })).toMatchObject([
      [{ worker, attempts: 1, value: Buffer.from('a') }],
    ]);
    await q.run(admin.deleteRecords({ topic: 'jobs', partition: 0, before: 1n }));
    expect(await pages({ state: 'running' })).toMatchObject([[{ value: null, isTruncated: true }]]);
    await expect(q.run(admin.retryJob('mail', job))).rejects.toThrow('is running');
    await q.run(admin.cancelJob('mail', job));
    await q.until(() => job.signal.aborted);
    await expect(q.run(admin.cancelJob('mail', job))).rejects.toMatchObject({
      code: 'RECORD_FINISHED',
    });
    expect(await q.describe()).toMatchObject({ inFlight: 0, dead: 0 });
  });

  it('marks a prefetched job until its worker has started it', { tags: 'slow' }, async () => {
    const { q, pages } = await setUp();
    await q.send('first', 'second');
    const finish: (() => void)[] = [];
    void q.client
      .queue('mail', { prefetch: 1 })
      .run(() => new Promise<void>((resolve) => finish.push(resolve)));
    const running = async () =>
      (await pages({ state: 'running' }))
        .flat()
        .map(({ value, isPrefetched }) => [String(value), isPrefetched]);
    await q.run(q.pause(5_000));
    expect(await running()).toEqual([
      ['first', undefined],
      ['second', true],
    ]);
    finish[0]?.();
    await q.run(q.pause(5_000));
    expect(await running()).toEqual([['second', undefined]]);
  });

  it('cancels a job far behind the backlog of a paused queue', { tags: 'slow' }, async () => {
    const { q, admin } = await setUp({ config: { 'queue.paused': true } });
    await q.send(...Array.from({ length: 5_000 }, () => 'x'));
    await q.describe();
    await q.run(
      admin.cancelJob('mail', await q.run(q.producer.send({ topic: 'jobs', value: 'last' }))),
    );
    expect(await q.describe()).toMatchObject({ ready: 5_000 });
  });

  it('treats two letters of one dead job as one', async () => {
    const { q, admin, pages, ids } = await setUp();
    await q.send('a', 'b', 'c');
    await rejectAll(q);
    await q.run(
      q.producer.sendBatch(
        (await q.read('dead')).map(({ value, headers }) => ({ topic: 'dead', value, headers })),
      ),
    );
    expect((await pages({ state: 'dead' })).flat()).toMatchObject(
      [0, 1, 2].map((at) => ({
        origin: `jobs/0@${at}`,
        error: expect.stringContaining('bounced') as string,
      })),
    );
    expect(await q.run(admin.retryJob('mail', 'dead/0@1'))).toEqual({
      topic: 'jobs',
      partition: 0,
      offset: 3n,
    });
    await q.run(admin.redriveQueue('mail', { limit: 1 }));
    expect(await ids({ state: 'dead' })).toEqual(['dead/0@2']);
    expect(await q.run(admin.redriveQueue('mail'))).toEqual({ redriven: 1, skipped: 1 });
  });

  it("skips another queue's redriven job, but not a record that inherited its headers", async () => {
    const { q, admin } = await setUp();
    await q.send('a');
    await rejectAll(q);
    await q.run(admin.redriveQueue('mail'));
    await q.run(
      q.producer.send({ topic: 'results', value: 'b', headers: (await q.take()).job.headers }),
    );
    await q.run(admin.createQueue({ name: 'next', topics: ['jobs', 'results'] }));
    const values = collect(q, 'next');
    await q.until(() => values.length >= 2);
    expect(values.sort()).toEqual(['a', 'b']);
  });

  it('says what is wrong with a job, a query or a setting', async () => {
    const { q, admin } = await setUp();
    const refuses = (call: Promise<unknown>, text: string) =>
      expect(q.run(call)).rejects.toThrow(text);
    await refuses(admin.cancelJob('mail', '42'), 'expected TOPIC/PARTITION@OFFSET');
    await refuses(admin.cancelJob('mail', 'jobs/0@0'), 'does not exist');
    await refuses(admin.cancelJob('mail', 'jobs/9@0'), 'no partition 9');
    await refuses(admin.retryJob('mail', 'dead/0@0'), 'does not exist');
    await refuses(admin.retryJob('mail', 'results/0@0'), 'does not receive from');
    await refuses(admin.pauseQueue('post'), 'does not exist');
    await refuses(admin.listJobs('mail', { state: 'dead', limit: 1_001 }), 'at most 1000');
    await refuses(admin.alterQueue('mail', { rate: { limit: 0 } }), 'rate.limit 0');
    const alter = (config: Record<string, string>) => admin.alterQueue('mail', { config });
    await refuses(alter({ 'queue.pause': 'true' }), 'did you mean');
    await refuses(alter({ 'queue.order': 'fifo' }), 'none, key');
  });
});

it('creates a dead-letter topic for a valid queue, if the cluster is set to', async () => {
  const { q, admin } = await setUp();
  const create = (attempts: number) =>
    q.run(admin.createQueue({ name: 'sms', topics: ['jobs'], deadLetter: 'dlq.sms', attempts }));
  await expect(create(1)).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
  const set = new Map([['errors.deadletterqueue.auto.create.topics.enable', 'true']]);
  await q.run(
    q.client.context.calls.change(adminService.alterBroker, { requestId: '', set, reset: [] }),
  );
  await expect(create(0)).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
  await expect(q.run(admin.describeTopic('dlq.sms'))).rejects.toMatchObject({
    code: 'UNKNOWN_TOPIC',
  });
  await create(1);
  expect(await q.read('dlq.sms')).toEqual([]);
  await q.run(admin.alterQueue('mail', { deadLetter: 'dlq.mail' }));
  await q.send('a');
  await rejectAll(q);
  expect(String((await q.read('dlq.mail'))[0]?.header('__dlq.errors.group'))).toBe('mail');
});
