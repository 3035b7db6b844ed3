import { describe, expect, it } from 'vitest';
import { startQueue } from './queue-cluster.ts';
import { connectWorker, hang, label, numbered } from './workers.ts';

describe('a worker', () => {
  it('holds no more jobs than its concurrency and prefetch allow', async () => {
    const q = await startQueue();
    await q.send(...numbered(10));
    const started: string[] = [];
    void q.client
      .queue('mail', { prefetch: 2 })
      .run((job) => hang(started.push(label(job))), { concurrency: 3 });
    await q.run(q.pause(2_000));
    expect(started).toEqual(['0#1', '1#1', '2#1']);
    expect(await q.describe()).toMatchObject({ inFlight: 5, ready: 5 });
  });

  it('gets only its own jobs out of a compressed batch that it shares', async () => {
    const q = await startQueue();
    await q.run(
      q.client
        .producer({ compression: 'gzip' })
        .sendBatch(numbered(10).map((value) => ({ topic: 'jobs', value }))),
    );
    const seen: unknown[][] = [[], []];
    for (const own of seen)
      void q.client
        .queue('mail')
        .run((job) => q.pause(50 * own.push(job.text())), { concurrency: 2 });
    await q.drained();
    expect(seen.flat().map(String).sort()).toEqual(numbered(10));
    expect(seen).not.toContainEqual([]);
  });

  it('receives from partitions and topics that are added while it runs', async () => {
    const q = await startQueue();
    const seen: string[] = [];
    void q.client.queue('mail').run((job) => seen.push(`${job.topic}/${job.partition}`));
    await q.until(async () => (await q.describe()).workers.length === 1);
    await q.run(q.client.admin.addPartitions('jobs', 2));
    await q.run(q.client.admin.alterQueue('mail', { topics: ['jobs', 'results'] }));
    await q.run(q.producer.sendBatch([{ topic: 'jobs', partition: 1 }, { topic: 'results' }]));
    await q.until(() => seen.length === 2);
    expect(seen.sort()).toEqual(['jobs/1', 'results/0']);
  });

  it('warns during an outage, and continues after it', { tags: 'slow' }, async () => {
    const q = await startQueue();
    const { client, warnings } = await connectWorker(q, 'w');
    const seen: string[] = [];
    void client.queue('mail').run((job) => seen.push(label(job)));
    await q.run(q.pause(500));
    q.cluster.node(1)?.kill();
    await q.until(() => 'HIGHWATER_QUEUE_STALLED' in warnings);
    q.cluster.node(1)?.start();
    await q.send('a');
    await q.drained();
    expect(seen).toEqual(['a#1']);
  });
});
