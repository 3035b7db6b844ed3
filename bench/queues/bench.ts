/** Measures how late delayed jobs reach their handler, and how fast one worker drains a backlog. */
import { setTimeout as sleep } from 'node:timers/promises';
import { median, percentile } from '../../client/cli/report/figures.ts';
import { type Client, connect, type Job } from '../../client/index.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';

const name = 'jobs';
const partitions = 3;
const concurrency = 256;
const jobsPerSend = 10;
const sendIntervalMs = 50;
const timeoutMs = 180_000;

export const queuesBench: Bench = {
  name: 'queues',
  purpose: 'The lateness of delayed jobs, and the throughput of one worker.',
  goals: [
    {
      key: 'lateness_p99_ms',
      goal: { atMost: 100 },
      meaning: 'from deliverAt until the handler starts',
    },
    { key: 'early', goal: { atMost: 0 }, meaning: 'jobs that started before their time' },
  ],
  run: measure,
};

async function measure(context: BenchContext): Promise<BenchOutcome> {
  const cluster = await ProcessCluster.start({
    nodes: 3,
    directory: await context.freshDirectory('queues'),
  });
  try {
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name, partitions, replicationFactor: 3 });
    await client.admin.createQueue({ name, topics: [name] });
    const jobsPerSecond = await measureDrain(client, context.isQuick ? 50_000 : 200_000);
    const count = context.isQuick ? 2_000 : 10_000;
    const latenessMs: number[] = [];
    await Promise.all([
      sendDelayed(client, count),
      work(client, count, (job) => latenessMs.push(Date.now() - Number(job.text()))),
    ]);
    return {
      samples: { lateness_ms: latenessMs },
      parity: {
        nodes: 3,
        partitions,
        concurrency,
        delayed: 'about 200 jobs a second, due in 1 to 3 s',
      },
      figures: {
        lateness_p50_ms: median(latenessMs),
        lateness_p99_ms: percentile(latenessMs, 99),
        early: latenessMs.filter((ms) => ms < 0).length,
        jobs_per_second: jobsPerSecond,
      },
    };
  } finally {
    await cluster.stop();
  }
}

/** Includes joining the queue, and closing once the last acknowledgement is confirmed. */
async function measureDrain(client: Client, count: number): Promise<number> {
  const job = { topic: name, value: Buffer.alloc(100) };
  await client.producer().sendBatch(Array.from({ length: count }, () => job));
  const startMs = performance.now();
  await work(client, count, () => undefined);
  return count / ((performance.now() - startMs) / 1_000);
}

async function sendDelayed(client: Client, count: number): Promise<void> {
  const producer = client.producer();
  for (let sent = 0; sent < count; sent += jobsPerSend) {
    const jobs = Array.from({ length: jobsPerSend }, (_, index) => {
      const deliverAt = Date.now() + 1_000 + Math.floor(2_000 * Math.random());
      return { topic: name, partition: index % partitions, value: String(deliverAt), deliverAt };
    });
    await Promise.all([producer.sendBatch(jobs), sleep(sendIntervalMs)]);
  }
}

function work(client: Client, count: number, onJob: (job: Job) => void): Promise<void> {
  const worker = client.queue(name, { signal: AbortSignal.timeout(timeoutMs) });
  let handled = 0;
  const handle = (job: Job): void => {
    onJob(job);
    if (++handled === count) void worker.close();
  };
  return worker.run(handle, { concurrency });
}
