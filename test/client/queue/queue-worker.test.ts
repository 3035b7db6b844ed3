import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { openClient } from '../../../client/client.ts';
import { defineTopic, type Job, NonRetriableError } from '../../../client/index.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { startQueue } from './queue-cluster.ts';
import { connectWorker, hang, label } from './workers.ts';

describe('QueueWorker.run', () => {
  it('acknowledges, retries or rejects each job according to its handler', {
    tags: 'slow',
  }, async () => {
    const q = await startQueue({ attempts: 2 });
    await q.send('ok', 'flaky', 'broken', 'invalid');
    const seen: string[] = [];
    void q.client.queue('mail').run(
      (job) => {
        seen.push(label(job));
        if (job.text() === 'invalid') throw new NonRetriableError('no address');
        if (job.text() === 'broken' || label(job) === 'flaky#1') throw new Error('busy');
      },
      { concurrency: 4 },
    );
    await q.drained();
    expect(seen.sort()).toEqual([
      'broken#1',
      'broken#2',
      'flaky#1',
      'flaky#2',
      'invalid#1',
      'ok#1',
    ]);
    const errors = (await q.read('dead')).map((letter) =>
      String(letter.header('highwater.dead-letter.error')),
    );
    expect(errors.sort()).toEqual(['Error: busy', 'NonRetriableError: no address']);
  });

  it('warns about a dead job even if it has just warned about a failed attempt', async () => {
    const q = await startQueue({ attempts: 3 });
    await q.send('broken');
    const warnings: string[] = [];
    const ignore = (): void => undefined;
    const warn = (_: object, message: string): void => void warnings.push(message);
    const logger = { debug: ignore, info: ignore, warn };
    const client = await q.run(openClient(q.clientRuntime(), { brokers: q.addresses, logger }));
    void client.queue('mail').run(() => Promise.reject(new Error('busy')));
    await q.drained();
    expect(warnings).toEqual([
      expect.stringMatching(/^Attempt 1 of 3 failed.*busy$/),
      expect.stringMatching(/^Attempt 3 of 3 failed.*busy\. It will not be retried\.$/),
    ]);
  });

  it('renews the locks of slow jobs, and returns those beyond its concurrency', {
    tags: 'slow',
  }, async () => {
    const q = await startQueue({ attempts: 1 }, 3);
    await q.send('a', 'b', 'c');
    const seen: string[] = [];
    void q.client.queue('mail').run(async (job) => {
      await q.pause(1_500);
      seen.push(label(job));
    });
    await q.until(() => seen.length === 1);
    await q.run(q.pause(700));
    expect(await q.describe()).toMatchObject({ inFlight: 1, ready: 1 });
    await q.drained();
    expect(seen.sort()).toEqual(['a#1', 'b#1', 'c#1']);
    expect(await q.describe()).toMatchObject({ dead: 0 });
  });

  it('keeps a job that crashes workers from using up the attempts of jobs from other leaders', {
    tags: 'slow',
  }, async () => {
    const q = await startQueue({ attempts: 3 }, 3);
    await q.send('poison', 'a', 'b', 'c');
    const startWorker = async (number: number): Promise<void> => {
      const runtime = q.cluster.clientRuntime(`worker${number}`);
      const client = await openClient(runtime, { brokers: q.addresses });
      const handle = async (job: Job) => {
        if (job.text() !== 'poison') return sleep(runtime.clock, 500);
        await sleep(runtime.clock, 300);
        q.cluster.crashClient(`worker${number}`);
        return startWorker(number + 1);
      };
      await client.queue('mail').run(handle, { concurrency: 4 });
    };
    void startWorker(1);
    await q.drained();
    expect((await q.read('dead')).map((letter) => letter.text())).toEqual(['poison']);
  });

  it('decodes typed jobs, holds back delayed ones and rejects invalid ones', {
    tags: 'slow',
  }, async () => {
    const q = await startQueue();
    const topic = defineTopic({ name: 'jobs', value: z.object({ to: z.string() }) });
    await q.run(
      q.producer.send({
        topic,
        value: { to: 'later' },
        deliverAt: new Date(q.clock.wall() + 3_000),
      }),
    );
    await q.send('{}', '{"to":"now"}');
    const seen: string[] = [];
    void q.client.queue('mail', { topics: [topic] }).run((job) => seen.push(job.value.to));
    await q.drained();
    expect(seen).toEqual(['now', 'later']);
    expect((await q.read('dead')).map((letter) => letter.text())).toEqual(['{}']);
    await expect(q.producer.send({ topic: 'jobs', deliverAt: new Date('never') })).rejects.toThrow(
      'deliverAt Invalid Date',
    );
  });

  it('fails for a missing queue or an unlisted topic, without using an attempt', async () => {
    const q = await startQueue();
    await q.send('a');
    await expect(q.run(q.client.queue('mial').run(label))).rejects.toMatchObject({
      code: 'UNKNOWN_QUEUE',
    });
    await expect(
      q.run(q.client.queue('mail', { topics: ['other'] }).run(label)),
    ).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
    expect(label((await q.take()).job)).toBe('a#1');
  });

  it('retries a job whose transaction aborted, even if the handler ignores that', async () => {
    const q = await startQueue();
    await q.send('a');
    void q.client.queue('mail').run((job) =>
      q.producer
        .transaction(async (tx) => {
          tx.ack(job);
          await tx.send({ topic: 'results', value: label(job) });
          if (job.attempt === 1) throw new Error('abort');
        })
        .catch(() => undefined),
    );
    await q.drained();
    expect((await q.read('results')).map((record) => record.text())).toEqual(['a#2']);
  });
});

describe('QueueWorker options', () => {
  it('are refused with what is accepted', async () => {
    const { client } = await startQueue();
    expect(() => client.queue('')).toThrow('expected the name of a queue');
    for (const [options, message] of [
      [{ prefech: 1 }, 'expected prefetch'],
      [{ prefetch: -1 }, 'prefetch -1: expected'],
      [{ jobTimeoutMs: 0 }, 'jobTimeoutMs 0: expected'],
      [{ jobTimeoutMs: 'long' }, 'jobTimeoutMs "long": expected'],
      [{ topics: 'jobs' }, 'topics: expected a list'],
    ])
      expect(() => client.queue('mail', options as never)).toThrow(message);
    const worker = client.queue('mail');
    await expect(worker.run('send' as never)).rejects.toThrow('expected a function');
    for (const [options, message] of [
      [{ concurrency: 0 }, 'concurrency 0: expected'],
      [{ maxHungJobs: -1 }, 'maxHungJobs -1: expected'],
      [{ threads: 3 }, 'expected one of concurrency, maxHungJobs'],
    ])
      await expect(worker.run(label, options as never)).rejects.toThrow(message);
  });
});

describe("a QueueWorker's life", () => {
  it('has one run, which ends with CANCELLED after its jobs if the signal aborts', async () => {
    const q = await startQueue();
    await q.send('a', 'b');
    const stop = new AbortController();
    const worker = q.client.queue('mail', { signal: stop.signal });
    const running = worker.run(() => {
      stop.abort();
      return q.pause(200);
    });
    await expect(worker.run(label)).rejects.toThrow('already running');
    await expect(q.run(running)).rejects.toMatchObject({ code: 'CANCELLED' });
    expect(await q.describe()).toMatchObject({ ready: 1, inFlight: 0, workers: [] });
  });

  it('cannot begin after close, or with an aborted signal', async () => {
    const { client, run } = await startQueue();
    const closed = client.queue('mail');
    await run(closed.close());
    await expect(closed.run(label)).rejects.toMatchObject({ code: 'CLOSED' });
    await expect(
      client.queue('mail', { signal: AbortSignal.abort() }).run(label),
    ).rejects.toMatchObject({ code: 'CANCELLED' });
  });

  it('ends with its client, which releases a hung job within its own timeout', async () => {
    const q = await startQueue({ lockMs: '10m' });
    await q.send('a');
    const { client } = await connectWorker(q, 'w');
    const signals: AbortSignal[] = [];
    const running = client.queue('mail').run((job) => hang(signals.push(job.signal)));
    await q.until(() => signals.length === 1);
    const startMs = q.clock.now();
    await q.run(Promise.all([client.close({ timeoutMs: 500 }), running]));
    expect(q.clock.now() - startMs).toBeLessThanOrEqual(500);
    expect([signals[0]?.aborted, label((await q.take()).job)]).toEqual([true, 'a#2']);
  });
});

describe('QueueWorker iteration', () => {
  it('retries an unsettled job when the loop is left, and refuses late and repeated calls', async () => {
    const q = await startQueue();
    await q.send('a');
    const first = await q.take();
    await first.leave();
    await expect(first.job.ack()).rejects.toMatchObject({ code: 'RECORD_NOT_ACQUIRED' });
    await q.run((await q.take()).job.retry({ afterMs: 2_000 }));
    await q.run(q.pause(1_000));
    expect(await q.describe()).toMatchObject({ delayed: 1 });
    const { job } = await q.take();
    expect(label(job)).toBe('a#3');
    await q.run(job.ack());
    await expect(job.ack()).rejects.toMatchObject({ code: 'RECORD_FINISHED' });
  });

  it('gives up a job after jobTimeoutMs, which aborts a transaction that acknowledges it', async () => {
    const q = await startQueue();
    await q.send('a');
    const { job } = await q.take(q.client.queue('mail', { jobTimeoutMs: 500 }));
    expect(label((await q.take()).job)).toBe('a#2');
    await expect(q.run(q.producer.transaction((tx) => tx.ack(job)))).rejects.toThrow(
      'exceeded jobTimeoutMs',
    );
  });
});

describe('QueueWorker.close', () => {
  it.each([
    ['finishes the running job', 5_000, ['b#1']],
    ['gives up the running job after closeTimeoutMs', 100, ['a#2', 'b#1']],
  ])(
    '%s, and returns prefetched ones with all their attempts',
    async (_title, closeTimeoutMs, expected) => {
      const q = await startQueue({ lockMs: 600_000 });
      await q.send('a', 'b');
      const worker = q.client.queue('mail', { prefetch: 5, closeTimeoutMs });
      await q.run(
        worker.run(() => {
          void worker.close();
          return q.pause(2_000);
        }),
      );
      expect(await q.describe()).toMatchObject({ workers: [], inFlight: 0 });
      const seen: string[] = [];
      void q.client.queue('mail').run((job) => seen.push(label(job)));
      await q.drained();
      expect(seen.sort()).toEqual(expected);
    },
  );
});
