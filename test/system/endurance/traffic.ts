/** The load of the endurance run: services that stay, and visitors that come and go. */
import { type ChildProcess, fork } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Client } from '../../../client/index.ts';
import { until } from '../../../tools/testing/cluster-view.ts';

const partitions = 24;
const recordsPerSend = 4;
const intervalMs = 50;
const visitorLifeMs = 40_000;
/** An operator removes what killed visitors left behind once it is this old. */
const leftoverMs = 180_000;
/** Small enough for retention to delete within the first minutes. */
const config = { 'segment.bytes': 2 * 1024 * 1024, 'retention.bytes': 4 * 1024 * 1024 };

const jobsPerTransaction = 5;
const visitKinds = ['group', 'transaction', 'lock', 'queue', 'kafka'];
const activities = [
  'sends',
  'transactions',
  'locks',
  'jobs',
  ...visitKinds.map((kind) => `${kind} visits`),
];

export class Traffic {
  readonly violations: string[] = [];
  /** How often each activity has succeeded. */
  readonly counts = new Map<string, number>();
  readonly #client: Client;
  readonly #brokers: readonly string[];
  readonly #stop = new AbortController();
  readonly #tasks: Promise<void>[] = [];
  readonly #sent = Array.from({ length: partitions }, () => 0);
  readonly #read = Array.from({ length: partitions }, () => 0);
  #visitor: ChildProcess | undefined;
  #earlierCounts: ReadonlyMap<string, number> = new Map();

  constructor(client: Client, brokers: readonly string[]) {
    this.#client = client;
    this.#brokers = brokers;
  }

  async start(): Promise<void> {
    const client = this.#client;
    await client.admin.createTopic({ name: 'events', partitions, config });
    await client.admin.createTopic({ name: 'jobs', partitions: 1, config });
    await client.admin.createQueue({ name: 'workers', topics: ['jobs'] });
    const transactional = client.producer({ transactionalId: 'scheduler' });
    const jobs = Array.from({ length: jobsPerTransaction }, () => ({
      topic: 'jobs',
      value: 'job',
    }));
    this.#repeat('sends', intervalMs, this.#sender());
    this.#repeat('transactions', intervalMs, () => transactional.sendBatch(jobs, { atomic: true }));
    this.#repeat('locks', intervalMs, async () => (await client.lock('scheduler')).release());
    this.#repeat('visitor processes', visitorLifeMs, async () => this.#replaceVisitor());
    this.#repeat('clean-ups', 30_000, () => this.#removeLeftovers());
    // These end when the client closes.
    void this.#report('the consumer', this.#consume());
    void this.#report(
      'the worker',
      client.queue('workers').run(() => this.#count('jobs'), { concurrency: 8 }),
    );
  }

  /** Reports each activity that has not succeeded since the last call. A visit that hangs reports nothing itself. */
  requireProgress(): void {
    for (const name of activities)
      if (this.counts.get(name) === this.#earlierCounts.get(name))
        this.violations.push(`${name} have stalled`);
    this.#earlierCounts = new Map(this.counts);
  }

  /** Stops writing, and waits until everything has been read. */
  async finish(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#tasks);
    this.#visitor?.kill('SIGKILL');
    const isRead = async () => this.#read.join() === this.#sent.join();
    await this.#report('the consumer', until(isRead, Boolean, 'every record to be read', 60_000));
    const count = (name: string): number => this.counts.get(name) ?? 0;
    const isDone = async () => count('jobs') >= jobsPerTransaction * count('transactions');
    await this.#report('the worker', until(isDone, Boolean, 'every job to be run', 60_000));
  }

  /** Each value is the offset that its record must get. */
  #sender(): () => Promise<unknown> {
    const producer = this.#client.producer();
    return () =>
      producer.sendBatch(
        this.#sent.flatMap((first, partition) => {
          this.#sent[partition] = first + recordsPerSend;
          const record = (_: unknown, index: number) => ({
            topic: 'events',
            partition,
            value: `${first + index}`.padEnd(500),
          });
          return Array.from({ length: recordsPerSend }, record);
        }),
      );
  }

  #consume(): Promise<void> {
    const options = {
      group: 'readers',
      topics: ['events'],
      from: 'earliest',
      autoCommitIntervalMs: intervalMs,
    } as const;
    return this.#client.consumer(options).run((record) => {
      const [offset, expected] = [Number(record.offset), this.#read[record.partition] ?? 0];
      if (offset > expected || Number(record.text()) !== offset)
        this.violations.push(
          `events/${record.partition} has record ${Number(record.text())} at offset ${offset}, where ${expected} was next`,
        );
      this.#read[record.partition] = Math.max(expected, offset + 1);
    });
  }

  #replaceVisitor(): void {
    this.#visitor?.kill('SIGKILL');
    const program = fileURLToPath(new URL('./visitor.ts', import.meta.url));
    this.#visitor = fork(program, [...this.#brokers], {
      execArgv: ['--no-warnings'],
    });
    this.#visitor.on('message', ({ kind, error }: { kind: string; error?: string }) => {
      if (error === undefined) this.#count(`${kind} visits`);
      else this.violations.push(`a ${kind} visit failed: ${error}`);
    });
    this.#visitor.once('exit', (code) => {
      if (code !== null) this.violations.push(`a visitor exited with code ${code}`);
    });
  }

  async #removeLeftovers(): Promise<void> {
    const { admin, groups } = this.#client;
    const isLeftover = (name: string): boolean =>
      Number(/^visit-(\d+)/.exec(name)?.[1]) < Date.now() - leftoverMs;
    for (const { name } of await admin.listQueues())
      if (isLeftover(name)) await admin.deleteQueue(name);
    for (const { group } of await groups.list()) if (isLeftover(group)) await groups.delete(group);
    for (const { name } of await admin.listTopics())
      if (isLeftover(name)) await admin.deleteTopic(name);
  }

  #repeat(name: string, intervalMs: number, step: () => Promise<unknown>): void {
    const { signal } = this.#stop;
    const loop = async (): Promise<void> => {
      while (!signal.aborted) {
        const interval = sleep(intervalMs, undefined, { signal }).catch(() => undefined);
        await this.#report(
          name,
          step().then(() => this.#count(name)),
        );
        await interval;
      }
    };
    this.#tasks.push(loop());
  }

  async #report(name: string, task: Promise<unknown>): Promise<void> {
    await task.catch((caught: unknown) =>
      this.violations.push(`${name} failed: ${String(caught)}`),
    );
  }

  #count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }
}
