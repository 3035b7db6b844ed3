/** Processes work through a key-ordered queue, and are killed or frozen while they hold jobs. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ReadRecord } from '../../../../client/index.ts';
import { deadLetterHeaderPrefix } from '../../../../proto/model/coordination/delivery.ts';
import { wasClockAhead } from '../faults/clock-faults.ts';
import {
  bundleClient,
  createWorkloadTopic,
  type RunningWorkload,
  readFinalLog,
  type WorkloadContext,
  type WorkloadReport,
} from './optional-workload.ts';
import { Progress, settle } from './progress.ts';
import { auditQueue, type QueueEvent } from './queue-audit.ts';

const queue = 'workers';
const topic = 'jobs';
const deadLetter = 'jobs.failed';
const workerCount = 3;
const maxDelayMs = 1_000;
const keyCount = 40;
const lockMs = 2_000;
/** Now and then, a backlog of jobs with keys of their own makes the workers prefetch. */
const burst = { everyRounds: 20, jobs: 150 };
const disturbanceIntervalMs = 7_000;
/** Each entry is one job in a hundred. The other jobs succeed. */
const unusualTasks = ['slow', 'reject', 'fail', 'fail-once', 'fail-once', 'fail-once'];

export async function startQueueWorkload(context: WorkloadContext): Promise<RunningWorkload> {
  await createWorkloadTopic(context.client, topic, 3);
  await createWorkloadTopic(context.client, deadLetter, 1);
  await context.client.admin.createQueue({
    name: queue,
    topics: [topic],
    order: 'key',
    lockMs,
    retry: { initialDelayMs: 50, maxDelayMs: 200 },
    deadLetter,
    config: { 'share.session.timeout.ms': 5_000 },
  });
  return new QueueWorkload(context, await bundleClient(context, 'queue-worker.ts'));
}

class QueueWorkload implements RunningWorkload {
  readonly #context: WorkloadContext;
  readonly #progress = new Progress(['producer', 'workers']);
  readonly #events: QueueEvent[] = [];
  readonly #violations: string[] = [];
  readonly #workers = new Set<ChildProcess>();
  readonly #producing: Promise<void>;
  #phase: 'running' | 'draining' | 'stopped' = 'running';
  #disturbances = 0;
  #disturbedAtMs = performance.now();

  constructor(context: WorkloadContext, programFor: (index: number) => string) {
    this.#context = context;
    for (let started = 0; started < workerCount; started++) this.#startWorker(programFor(started));
    this.#producing = this.#produce();
  }

  async finish(): Promise<WorkloadReport> {
    const { client } = this.#context;
    const activity = this.#progress.report();
    this.#phase = 'draining';
    await this.#producing;
    const undrained = await settle('the queue to drain', async () => {
      const { ready, inFlight, delayed } = await client.admin.describeQueue(queue);
      return ready === 0 && inFlight === 0 && delayed === 0;
    });
    this.#phase = 'stopped';
    for (const worker of this.#workers) worker.kill('SIGKILL');
    await Promise.all(Array.from(this.#workers, (worker) => once(worker, 'close')));

    const log = (await readFinalLog(client, topic)).map(({ partition, offset, key }) => ({
      position: `${partition}@${offset}`,
      key: String(key),
    }));
    const dead = new Set((await readFinalLog(client, deadLetter)).map(originOf));
    const prefetched = this.#events.filter(
      (each) => each.kind === 'delivered' && each.isPrefetched,
    );
    if (dead.size === 0 || prefetched.length === 0 || this.#disturbances === 0)
      this.#violations.push(
        'inconclusive run: it needs a dead letter, a prefetched job and a killed worker',
      );
    const counts = ['delivered', 'acked', 'refused'].map(
      (wanted) => `${this.#events.filter(({ kind }) => kind === wanted).length} ${wanted}`,
    );
    return {
      summary: `${log.length} jobs, ${counts.join(', ')}, ${prefetched.length} prefetched, ${dead.size} dead, ${this.#disturbances} workers killed or frozen${activity.summary}`,
      violations: [
        ...this.#violations,
        ...activity.violations,
        ...undrained,
        ...auditQueue(log, this.#events.filter(isByCorrectClock), dead),
      ],
    };
  }

  async #produce(): Promise<void> {
    const { client, random } = this.#context;
    await using producer = client.producer();
    for (let round = 1; this.#phase === 'running'; round++) {
      const jobs = Array.from({ length: 6 }, () => ({
        topic,
        key: `key-${random.below(keyCount)}`,
        value: unusualTasks[random.below(100)] ?? 'succeed',
        ...(random.below(20) === 0 && { deliverAt: Date.now() + random.below(maxDelayMs) }),
      }));
      for (let index = 0; round % burst.everyRounds === 0 && index < burst.jobs; index++)
        jobs.push({ topic, key: `burst-${index}`, value: 'instant' });
      // The audit takes its jobs from the final log, so a failed send needs no record.
      await producer.sendBatch(jobs).then(
        () => this.#progress.mark('producer'),
        () => undefined,
      );
      await sleep(random.below(300));
    }
  }

  #startWorker(program: string): void {
    const worker = fork(program, [queue, ...this.#context.cluster.brokers], { execArgv: [] });
    this.#workers.add(worker);
    worker.on('message', (event: QueueEvent) => {
      this.#events.push(event);
      if (event.kind === 'acked') this.#progress.mark('workers');
      else this.#disturb(worker);
    });
    worker.once('close', (code) => {
      this.#workers.delete(worker);
      if (code !== null) this.#violations.push(`a worker exited with code ${code}`);
      else if (this.#phase !== 'stopped') this.#startWorker(program);
    });
  }

  #disturb(worker: ChildProcess): void {
    if (
      this.#phase !== 'running' ||
      performance.now() < this.#disturbedAtMs + disturbanceIntervalMs
    )
      return;
    this.#disturbedAtMs = performance.now();
    const signal = this.#disturbances++ % 2 === 0 ? 'SIGKILL' : 'SIGSTOP';
    worker.kill(signal);
    if (signal === 'SIGSTOP') setTimeout(() => worker.kill('SIGCONT'), 1.5 * lockMs);
  }
}

function originOf(letter: ReadRecord): string {
  return ['partition', 'offset']
    .map((name) => letter.header(deadLetterHeaderPrefix + name)?.toString())
    .join('@');
}

/** A job is due by the clock of its leader, so one that is ahead may deliver it early. */
function isByCorrectClock({ kind, atMs }: QueueEvent): boolean {
  return kind !== 'early' || !wasClockAhead(atMs, 2 * maxDelayMs);
}
