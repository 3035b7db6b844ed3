/**
 * Uses the features that keep state of their own: a schedule, a queue with cancellations and redrives,
 * and topics and queues that come and go. It then checks what each promises after a restore.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Point } from '../../../broker/backup/core/recovery-point.ts';
import type { Client } from '../../../client/client.ts';
import { redriveHeaders } from '../../../proto/model/coordination/delivery.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../world.ts';
import { readTicks, readValues } from './disaster.ts';
import { Loops, type Surroundings } from './loops.ts';

export interface FeaturePlan {
  readonly stateTopic: string;
  readonly backsUpLetters: boolean;
  /** Keeps transactions open on topics of the others, and turns the backup of its own off and on. */
  readonly hasTenant: boolean;
}

/** The times of a recovery point, on the world's wall clock. */
export interface PointTimes {
  /** It has the progress, and the records, that were confirmed before this. */
  readonly progressMs: number;
  /** It has the metadata that was confirmed before this. */
  readonly startedAtMs: number;
  readonly completedAtMs: number;
}

export function timesOf({ entry, root }: Pick<Point, 'entry' | 'root'>): PointTimes {
  return { ...entry, progressMs: root.completeAtMs ?? entry.startedAtMs };
}

/** When a change was first attempted, and when it was confirmed. */
interface Change {
  readonly askedMs: number;
  confirmedMs: number;
}

const remote = { 'remote.storage.enable': true, 'segment.bytes': 4_096 } as const;
const lockMs = 1_000;

/** Lasts through the disaster. `start` runs it on the old cluster, and then on the new one. */
export class Features {
  readonly #world: Surroundings;
  readonly #plan: FeaturePlan;
  readonly #random: SeededRandom;
  /** By `verb subject`, such as `cancel good-7`. */
  readonly #changes = new Map<string, Change>();
  #loops: Loops | undefined;
  #count = 0;
  /** The cancelled jobs that must not run after the restore. */
  #forbidden = new Set<string>();

  constructor(world: Surroundings, plan: FeaturePlan) {
    this.#world = world;
    this.#plan = plan;
    this.#random = world.random.fork('features');
  }

  async create(client: Client): Promise<void> {
    const { admin } = client;
    const letters = this.#plan.backsUpLetters ? remote : {};
    const topics = { ticks: remote, chores: remote, done: remote, old: {}, dead: letters };
    for (const [name, config] of Object.entries(topics))
      await admin.createTopic({ name, partitions: 1, config });
    const queue = { topics: ['chores', 'old'], deadLetter: 'dead', delays: true, attempts: 100 };
    await admin.createQueue({ name: 'chores', ...queue, lockMs });
    await this.#schedule(client);
    for (let count = 0; count === 0; { count } = await readTicks(client, 'ticks'))
      await this.#world.sleep(500);
  }

  start(client: Client): void {
    const loops = new Loops(this.#world, this.#random);
    const producer = client.producer();
    this.#loops = loops;
    loops.repeat(100, () => this.#work(client));
    loops.repeat(200, async () => {
      const value = `${choose(this.#random, ['good', 'bad'])}-${this.#count++}`;
      const delayMs = choose(this.#random, [0, 0, 3_000]);
      const deliverAt = Math.floor(this.#wallMs) + delayMs;
      const job = await this.#note(`add ${value}`, () =>
        producer.send({ topic: 'chores', value, ...(delayMs > 0 && { deliverAt }) }),
      );
      if (delayMs === 0 || this.#random.below(2) === 0) return;
      await this.#note(`cancel ${value}`, () => client.admin.cancelJob('chores', job));
      this.#world.reach('job cancelled');
    });
    loops.repeat(700, () => this.#settleLetters(client));
    loops.repeat(700, () => this.#churn(client));
  }

  startTenant(client: Client): void {
    const { admin } = client;
    const config = { ...remote, 'remote.log.delete.on.disable': true };
    const producer = client.producer();
    if (!this.#plan.hasTenant) return;
    this.#loops?.repeat(500, () =>
      producer.transaction(async (transaction) => {
        const topic = choose(this.#random, ['ticks', 'done', 'results', 'ledger', 'dead']);
        await transaction.send({ topic, key: 'tenant', value: 'tenant' });
        await this.#world.sleep(this.#random.below(16_000));
      }),
    );
    this.#loops?.repeat(500, async () => {
      await admin.createTopic({ name: 'tenant', partitions: 1, config, ifNotExists: true });
      for (const isOn of [false, true])
        await admin.alterTopic('tenant', { 'remote.storage.enable': isOn });
    });
  }

  stop(): void {
    this.#loops?.stop();
  }

  /** Call this before any work on the new cluster. Returns the jobs that must get done there. */
  async checkRestored(client: Client, point: PointTimes, isLossless: boolean): Promise<string[]> {
    await this.#checkMetadata(client, point);
    if (!isLossless) return [];
    const jobs = new Set(await readValues(client, 'chores'));
    const [lost] = this.#confirmed('add', point.progressMs).filter((job) => !jobs.has(job));
    if (lost !== undefined)
      this.#world.fail('rule restore-skips-no-work', `job ${lost} is not restored`);
    this.#forbidden = new Set(this.#confirmed('cancel', point.progressMs));
    if (this.#forbidden.size > 0) this.#world.reach('cancellation restored');
    const wasAsked = (change: string) => this.#askedMs(change) <= point.completedAtMs;
    const isExcused = (job: string): boolean =>
      wasAsked(`cancel ${job}`) ||
      wasAsked(`discard ${job}`) ||
      (wasAsked(`reject ${job}`) && !this.#plan.backsUpLetters);
    return [...jobs].filter((job) => !isExcused(job));
  }

  /** Works on the new cluster until the old jobs, some new ones and the schedule have caught up. */
  async resume(client: Client, oldJobs: readonly string[], isLossless: boolean): Promise<void> {
    const world = this.#world;
    this.#changes.clear();
    await this.#schedule(client);
    this.start(client);
    await world.sleep(2_000);
    const dueMs = this.#wallMs;
    let left = [...oldJobs, ...this.#confirmed('add', dueMs)];
    const isWithdrawn = (job: string): boolean =>
      this.#changes.has(`cancel ${job}`) || this.#changes.has(`discard ${job}`);
    for (let round = 0; left.length > 0; round++) {
      if (round === 30)
        return world.fail(
          'rule restore-skips-no-work',
          `jobs never done: ${left.slice(0, 5).join(', ')}`,
        );
      await world.sleep(1_000);
      const done = new Set(await readValues(client, 'done'));
      left = left.filter((job) => !done.has(job) && !isWithdrawn(job));
    }
    this.stop();
    if (this.#confirmed('reject', dueMs).length > 0) world.reach('new dead job settled');
    await this.#checkTicks(client, dueMs, isLossless);
  }

  get #wallMs(): number {
    return this.#world.time.clock.wall();
  }

  async #checkTicks(client: Client, dueMs: number, isLossless: boolean): Promise<void> {
    for (let round = 0; round < 30; round++, await this.#world.sleep(1_000)) {
      const { lastMs, skipped } = await readTicks(client, 'ticks');
      if (lastMs < dueMs) continue;
      if (!isLossless) return;
      if (skipped.length > 0)
        this.#world.fail('rule restore-skips-no-work', `occurrences skipped: ${skipped.join()}`);
      return this.#world.reach('schedule caught up');
    }
    this.#world.fail('rule restore-skips-no-work', 'the schedule has not caught up');
  }

  async #checkMetadata({ admin }: Client, point: PointTimes): Promise<void> {
    const queues = await admin.listQueues();
    const present = new Set([
      ...(await admin.listTopics()).map(({ name }) => `topic ${name}`),
      ...queues.map(({ name }) => `queue ${name}`),
    ]);
    for (const subject of ['queue chores', ...this.#confirmed('create', point.startedAtMs)])
      if (!present.has(subject) && this.#askedMs(`delete ${subject}`) > point.completedAtMs)
        this.#world.fail('rule restore-from-one-point', `${subject} is not restored`);
    for (const subject of this.#confirmed('delete', point.startedAtMs))
      if (present.has(subject))
        this.#world.fail('rule restore-from-one-point', `${subject} is back after its deletion`);
    for (const { name, settings } of queues) {
      const expected = { chores: ['chores', 'old'], mail: ['jobs'] }[name] ?? [name];
      if (!isDeepStrictEqual(settings.topics, expected))
        this.#world.fail(
          'rule restore-from-one-point',
          `queue ${name} has the topics ${settings.topics.join()}`,
        );
      if (expected.some((topic) => !present.has(`topic ${topic}`)))
        this.#world.reach('queue restored without one of its topics');
    }
  }

  #schedule(client: Client): Promise<unknown> {
    const { stateTopic } = this.#plan;
    const options = { cron: '* * * * * *', topic: 'ticks', value: 'tick', ttlMs: 1_000 };
    return client.schedule('clock', { ...options, stateTopic });
  }

  /** A bad job dies once, and is done when it has been redriven. */
  async #work(client: Client): Promise<void> {
    await using queue = client.queue('chores');
    await using producer = client.producer();
    await queue.run(
      async (job) => {
        const value = job.text() ?? '';
        if (this.#forbidden.has(value))
          this.#world.fail('rule restore-skips-no-work', `cancelled job ${value} has run`);
        const isRedriven = job.header(redriveHeaders.group) !== undefined;
        if (value.startsWith('bad') && !isRedriven)
          return this.#note(`reject ${value}`, async () => job.reject('bad'));
        await producer.send({ topic: 'done', value });
        if (isRedriven) this.#world.reach('job redriven');
      },
      { concurrency: 4 },
    );
  }

  /** Settling the newest letter alone leaves its offset in the metadata of the redrive's commit. */
  async #settleLetters({ admin }: Client): Promise<void> {
    if (this.#random.below(4) === 0) return void (await admin.redriveQueue('chores'));
    const job = (await admin.listJobs('chores', { state: 'dead' })).jobs.at(-1);
    if (job === undefined) return;
    if (this.#random.below(2) === 0) await admin.retryJob('chores', job);
    else await this.#note(`discard ${String(job.value)}`, () => admin.cancelJob('chores', job));
    this.#world.reach('dead job settled alone');
  }

  /** Creates a topic with a queue, or deletes something that is not needed. */
  async #churn({ admin }: Client): Promise<void> {
    if (this.#random.below(2) === 0) {
      const name = `passing-${this.#count++}`;
      const config = choose(this.#random, [{}, remote, { ...remote, 'cleanup.policy': 'compact' }]);
      await this.#note(`create topic ${name}`, () =>
        admin.createTopic({ name, partitions: 1, config }),
      );
      return this.#note(`create queue ${name}`, () => admin.createQueue({ name, topics: [name] }));
    }
    const subject = choose(this.#random, ['topic old', ...this.#confirmed('create', Infinity)]);
    const [kind, name = ''] = subject.split(' ');
    await this.#note(`delete ${subject}`, () =>
      kind === 'topic' ? admin.deleteTopic(name) : admin.deleteQueue(name),
    );
    this.#world.reach(`${kind} deleted`);
  }

  async #note<Result>(name: string, action: () => Promise<Result>): Promise<Result> {
    const change = this.#changes.getOrInsert(name, {
      askedMs: this.#wallMs,
      confirmedMs: Infinity,
    });
    const result = await action();
    change.confirmedMs = Math.min(change.confirmedMs, this.#wallMs);
    return result;
  }

  #askedMs(name: string): number {
    return this.#changes.get(name)?.askedMs ?? Infinity;
  }

  /** The subjects of the changes with this verb that were confirmed before a time. */
  #confirmed(verb: string, beforeMs: number): string[] {
    return [...this.#changes].flatMap(([name, { confirmedMs }]) =>
      name.startsWith(`${verb} `) && confirmedMs < beforeMs ? name.slice(verb.length + 1) : [],
    );
  }
}
