/** A producer, our own worker, unreliable ones and an operator, all on one partition of a queue. */

import type { ShareLeader } from '../../../../broker/queue/share-leader.ts';
import { type Client, openClient } from '../../../../client/client.ts';
import type { Producer } from '../../../../client/producer/producer.ts';
import { topicNamed } from '../../../../proto/metadata/image.ts';
import { queuesTopic } from '../../../../proto/metadata/topic-name.ts';
import {
  type AcknowledgeType,
  deliverAtHeader,
} from '../../../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { internalPartition } from '../../../../proto/records/internal-partition.ts';
import { waitUntil } from '../../../../proto/runtime/wait-until.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { type JobSpec, type ObservedDelivery, QueueHistory } from '../../checkers/queue-history.ts';
import { choose, formatError, Violation } from '../../world.ts';
import { halted } from '../convergence.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { SimNode } from '../sim-node.ts';
import { jobsConfig, queueTopics } from '../variants/queues.ts';
import { ChangingSettings } from './changing-settings.ts';
import { ClientWorker } from './client-worker.ts';
import { acknowledgementOf, type RawJob, RawWorker, refusalOf } from './raw-worker.ts';

type Held = RawJob & ObservedDelivery;

const queue = 'chores';
const lockMs = 400;
const auditMs = 120_000;
const drainMs = 30_000;
const jobsPartition = { topic: queueTopics.jobs, partition: 0 };
const acknowledgeTypes: readonly AcknowledgeType[] = [
  'accept',
  'accept',
  'accept',
  'accept',
  'accept',
  'release',
  'release',
  'reject',
  'renew',
  'return',
];
const deliberateAbort = new HighwaterError('TRANSACTION_ABORTED', 'aborted by the workload');

export class SimQueues {
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  readonly #history: QueueHistory;
  readonly #settings: ChangingSettings | undefined;
  readonly #plan: Readonly<Record<'isOrdered' | 'hasTransactions' | 'deletesRecords', boolean>>;
  #phase: 'running' | 'draining' | 'stopped' = 'running';
  #client: Client | undefined;
  #writers: Promise<unknown> = Promise.resolve();
  #latestWallMs = 0;
  #jobCount = 0;
  #producedEnd = 0;
  #deletedBelow = 0;

  constructor(cluster: SimCluster, random = cluster.world.random.fork('queues')) {
    this.#cluster = cluster;
    this.#random = random;
    const settings = cluster.swarm.changesQueueSettings
      ? new ChangingSettings(cluster, queue, random.fork('settings'))
      : undefined;
    this.#settings = settings;
    this.#history = new QueueHistory(cluster.world, settings?.promisedSinceMs.bind(settings));
    this.#plan = {
      isOrdered: random.below(2) === 0,
      hasTransactions: random.below(3) === 0 || cluster.swarm.transactions !== undefined,
      deletesRecords: random.below(4) === 0,
    };
  }

  async start(): Promise<void> {
    const cluster = this.#cluster;
    const { world, brokers } = cluster;
    world.watch({
      name: 'wall clocks',
      check: () => {
        for (const { wallMs } of brokers) this.#latestWallMs = Math.max(this.#latestWallMs, wallMs);
      },
    });
    while (brokers.some(({ id }) => cluster.image.brokers.get(id) === undefined))
      await world.sleep(50);
    const client = await openClient(cluster.clientRuntime('queue-client'), {
      brokers: cluster.addresses,
      connectTimeoutMs: auditMs,
    });
    this.#client = client;
    const layout = {
      partitions: 1,
      replicationFactor: Math.min(3, this.#cluster.swarm.machines ?? brokers.length),
      config: { 'replica.lag.time.max.ms': '1000' },
    } as const;
    const [jobs] = await Promise.all([
      client.admin.createTopic({
        name: queueTopics.jobs,
        ...layout,
        config: { ...layout.config, ...jobsConfig(cluster.swarm) },
      }),
      client.admin.createTopic({ name: queueTopics.dead, ...layout }),
    ]);
    await client.admin.createQueue({
      name: queue,
      topics: [queueTopics.jobs],
      deadLetter: queueTopics.dead,
      lockMs,
      attempts: choose(this.#random, [1, 3, 5]),
      retry: { initialDelayMs: choose(this.#random, [0, 50]), maxDelayMs: 200 },
      delays: true,
      order: this.#plan.isOrdered ? 'key' : 'none',
    });
    const report = (caught: unknown) => world.fail('queues', formatError(caught));
    const partition = { topicId: topicId(jobs.topicId), partition: partitionNumber(0) };
    world.watch({ name: 'job retention', check: () => this.#observeLogStarts(jobs.topicId) });
    this.#writers = Promise.all([this.#produce(client), this.#operate(client)]).catch(report);
    for (const name of ['worker-1', 'worker-2', 'worker-3']) {
      const worker = new RawWorker(cluster, queue, name, partition);
      worker.reclaims = name !== 'worker-3';
      this.#work(worker, client.producer({ transactionTimeoutMs: 1_000 })).catch(report);
    }
    this.#runClientWorkers(report).catch(report);
    if (this.#settings !== undefined) this.#changeSettings(client, this.#settings).catch(report);
  }

  /** Ends the production of jobs. From now on the workers accept everything. */
  stop(): void {
    this.#phase = 'draining';
  }

  async audit(): Promise<void> {
    const { world } = this.#cluster;
    if (this.#client !== undefined && !world.reached.has(halted))
      await world.time.complete(this.#audit(this.#client), auditMs);
    this.#phase = 'stopped';
  }

  async #audit(client: Client): Promise<void> {
    const { world, brokers } = this.#cluster;
    await this.#writers;
    // A leader whose clock is behind its predecessor's would wait out the difference.
    for (const node of brokers)
      node.jumpWall(Math.max(0, Math.floor(this.#latestWallMs - node.wallMs)));
    const stats = () => this.#shareLeaderOn(this.#leader)?.stats();
    const isDrained = () =>
      (stats()?.startOffset ?? -1) >= Math.max(this.#producedEnd, stats()?.endOffset ?? 0);
    if (
      !(await waitUntil(isDrained, {
        clock: world.time.clock,
        deadlineMs: world.time.now() + drainMs,
        pollMs: 50,
      }))
    )
      throw new Violation(
        'rule queues-finish-every-job',
        `the queue did not finish its records: ${JSON.stringify(stats())}`,
      );
    const deadIds = new Set<number>();
    for await (const letter of client.reader({
      topic: queueTopics.dead,
      from: 'earliest',
      follow: false,
      level: 'linearizable',
    })) {
      deadIds.add(parseSpec(String(letter.value)).id);
      world.reach('job dead-lettered');
    }
    this.#history.audit(
      deadIds,
      world.reached.has('queue-records-dropped') ? this.#deletedBelow : 0,
    );
    world.reach('queue audited');
  }

  #observeLogStarts(jobsTopicId: string): void {
    for (const { id } of this.#cluster.brokers) {
      const start = this.#cluster.replica(id, jobsTopicId, 0)?.reader.logStartOffset ?? 0;
      this.#history.onExpired(this.#deletedBelow, start);
    }
  }

  async #produce(client: Client): Promise<void> {
    const random = this.#random;
    const producer = client.producer({ deliveryTimeoutMs: 2_000, transactionTimeoutMs: 1_000 });
    const send = async (target: Pick<Producer, 'send'>, spec: JobSpec) => {
      const receipt = await target.send({
        ...jobsPartition,
        key: spec.key ?? null,
        value: JSON.stringify(spec),
        headers: { [deliverAtHeader]: String(spec.dueMs) },
      });
      if (spec.isAborted) throw deliberateAbort;
      return { offset: Number(receipt.offset), spec };
    };
    const onProduced = ({ offset, spec }: Pick<ObservedDelivery, 'offset' | 'spec'>) => {
      this.#history.onProduced(offset, spec);
      this.#producedEnd = Math.max(this.#producedEnd, offset + 1);
    };
    while (this.#phase === 'running') {
      // Enough records to span several blocks of the stored state.
      await Promise.all(
        Array.from({ length: choose(random, [1, 10, 60]) }, () =>
          send(producer, this.#drawJob()).then(onProduced, tolerate),
        ),
      );
      if (this.#plan.hasTransactions && random.below(3) === 0)
        await producer
          .transaction((transaction) =>
            send(transaction, {
              ...this.#drawJob(),
              isTransactional: true,
              isAborted: random.below(2) === 0,
            }),
          )
          .then(onProduced, tolerate);
      await this.#cluster.world.sleep(random.below(700));
    }
  }

  #drawJob(): JobSpec {
    const random = this.#random;
    const mayBeOrdered = this.#plan.isOrdered || this.#settings !== undefined;
    return {
      id: this.#jobCount++,
      key: mayBeOrdered && random.below(2) === 0 ? `key-${random.below(30)}` : undefined,
      dueMs:
        random.below(8) === 0
          ? Math.floor(this.#leader?.wallMs ?? 0) + choose(random, [200, 800, 2_000])
          : 0,
    };
  }

  /** Our own worker comes and goes, so that it leaves jobs for the unreliable ones. */
  async #runClientWorkers(report: (caught: unknown) => void): Promise<void> {
    const { world } = this.#cluster;
    const random = this.#random.fork('client workers');
    for (let life = 1; this.#phase === 'running'; life++) {
      const worker = new ClientWorker(this.#cluster, {
        queue,
        host: `queue-worker.${life}`,
        random,
        onDelivered: (job, askedAtMs) => this.#onDelivered(job, askedAtMs, undefined),
        onConfirmed: (job) => this.#history.onConfirmed(job),
      });
      worker.run().catch(tolerate).catch(report);
      await world.sleep(500 + random.below(2_000));
      await worker.end(choose(random, ['close', 'crash']));
      await world.sleep(random.below(3_000));
    }
  }

  #onDelivered(job: RawJob, askedAtMs: number, leader: ShareLeader | undefined): Held {
    const held = {
      ...job,
      spec: parseSpec(job.value),
      askedAtMs,
      receivedAtMs: this.#cluster.world.time.now(),
      leader,
      // A broker's clock may run 1% fast.
      heldUntilMs: askedAtMs + 0.98 * lockMs,
    };
    this.#history.onDelivered(held, this.#latestWallMs);
    return held;
  }

  /** A worker stays with its broker until a call fails, so deposed leaders are asked too. */
  async #work(worker: RawWorker, producer: Producer): Promise<void> {
    const { world } = this.#cluster;
    while (this.#phase !== 'stopped') {
      try {
        const jobs = await this.#receive(worker);
        if (jobs.length === 0) worker.findLeader();
        else if (this.#phase === 'running') await this.#handle(worker, producer, jobs);
        else await this.#acknowledge(worker, jobs, () => 'accept');
      } catch (caught) {
        tolerate(caught);
        await world.sleep(150);
        worker.findLeader();
      }
    }
  }

  async #receive(worker: RawWorker): Promise<Held[]> {
    const { world } = this.#cluster;
    const node = this.#cluster.node(worker.nodeId);
    const [askedAtMs, before] = [world.time.now(), this.#shareLeaderOn(node)];
    const localStart =
      (before &&
        this.#cluster.replica(worker.nodeId, before.id.topicId, 0)?.reader.localStartOffset) ??
      0;
    const jobs = await worker.receive({
      maxWaitMs: 1_000,
      maxRecords: this.#phase === 'running' ? choose(this.#random, [2, 10, 40]) : 0,
    });
    const leader = before === this.#shareLeaderOn(node) ? before : undefined;
    world.note(
      `received from n${worker.nodeId}: ${jobs.map(({ offset, attempt }) => `${offset}#${attempt}`).join(' ')}`,
    );
    return jobs.map((job) => {
      const held = this.#onDelivered(job, askedAtMs, leader);
      if (job.offset < localStart)
        world.reach(
          `${held.spec.isTransactional ? 'transactional job' : 'job'} delivered from the bucket`,
        );
      return held;
    });
  }

  async #handle(worker: RawWorker, producer: Producer, jobs: Held[]): Promise<void> {
    const random = this.#random;
    if (worker.reclaims && random.below(8) === 0) await this.#reclaim(worker, jobs);
    // The longest pause makes the acknowledgement race with the lock's expiry.
    await this.#cluster.world.sleep(
      choose(random, [20, 50, 100, 100, lockMs - 20]) + random.below(40),
    );
    if (random.below(15) === 0) return;
    if (this.#plan.hasTransactions && random.below(2) === 0)
      return this.#transact(worker, producer, jobs);
    await this.#acknowledge(worker, jobs, () => choose(random, acknowledgeTypes));
    if (random.below(4) === 0) await this.#acknowledge(worker, jobs, () => 'accept');
  }

  /** Moves the leadership, and renews the jobs there: as another worker, with a wrong number, and properly. */
  async #reclaim(worker: RawWorker, jobs: Held[]): Promise<void> {
    const { world, brokers } = this.#cluster;
    const leader = choose(this.#random, brokers).id;
    await this.#client?.admin.electLeader(jobsPartition, { leader, timeoutMs: lockMs });
    const previous = worker.nodeId;
    worker.findLeader();
    const renewals = jobs.map((job) => acknowledgementOf(job, 'renew'));
    const forgeries = await Promise.all([
      worker.acknowledge(renewals, undefined, 'impostor'),
      worker.acknowledge(
        renewals.map(({ delivery = 0, ...ack }) => ({ ...ack, delivery: delivery + 1 })),
      ),
    ]);
    const refused = await worker.acknowledge(renewals);
    for (const job of jobs) {
      if (forgeries.some((ranges) => refusalOf(ranges, job) === undefined))
        world.fail(
          'rule only-holder-reclaims',
          `offset ${job.offset} was renewed by the wrong worker or delivery`,
        );
      const refusal = refusalOf(refused, job);
      if (refusal === 'RECORD_NOT_ACQUIRED' && world.time.now() < job.heldUntilMs)
        world.fail(
          'rule store-deliveries-first',
          `the holder of offset ${job.offset} could not reclaim it`,
        );
      if (refusal === undefined && worker.nodeId !== previous)
        world.reach('job reclaimed from a new leader');
    }
  }

  async #acknowledge(
    worker: RawWorker,
    jobs: Held[],
    decide: () => AcknowledgeType,
  ): Promise<void> {
    const { world } = this.#cluster;
    const sent = jobs.map((job) => ({
      job,
      type: decide(),
      acceptedBefore: job.acceptedAtMs,
    }));
    for (const { job, type } of sent) {
      if (type !== 'renew') job.heldUntilMs = 0;
      if (type === 'accept') job.acceptedAtMs ??= world.time.now();
    }
    const refused = await worker.acknowledge(
      sent.map(({ job, type }) => acknowledgementOf(job, type)),
    );
    const outcomes = sent.map(({ job, type, acceptedBefore }) => {
      const outcome = refusalOf(refused, job) ?? type;
      world.reach(`job ${outcome}`);
      if (outcome !== type) job.acceptedAtMs = acceptedBefore;
      if (['accept', 'reject', 'RECORD_FINISHED'].includes(outcome)) this.#history.onConfirmed(job);
      return `${job.offset} ${outcome}`;
    });
    world.note(`acknowledged ${outcomes.join(', ')}`);
  }

  async #transact(worker: RawWorker, producer: Producer, jobs: Held[]): Promise<void> {
    const { world } = this.#cluster;
    for (const job of jobs) job.heldUntilMs = 0;
    await producer.transaction((transaction) =>
      worker.acceptIn(transaction, jobs, async () => {
        await world.sleep(this.#random.below(lockMs));
        if (this.#random.below(3) === 0) throw deliberateAbort;
        for (const job of jobs) job.acceptedAtMs ??= world.time.now();
      }),
    );
    for (const job of jobs) this.#history.onConfirmed(job);
    world.reach('job accepted in a transaction');
  }

  /** Crashes alone would rarely hit the few partitions that matter here. */
  async #operate({ admin }: Client): Promise<void> {
    const { world, brokers, image, swarm } = this.#cluster;
    const random = this.#random;
    const statePartition = {
      topic: queuesTopic,
      partition: internalPartition(
        image.queues.get(queue)?.queueId ?? '',
        swarm.coordinators?.partitions ?? 1,
      ),
    };
    for (
      await world.sleep(500);
      this.#phase === 'running';
      await world.sleep(random.below(2_500))
    ) {
      await admin
        .electLeader(choose(random, [jobsPartition, statePartition]), {
          leader: choose(random, brokers).id,
          timeoutMs: 500,
        })
        .catch(tolerate);
      if (!this.#plan.deletesRecords || random.below(3) > 0) continue;
      this.#deletedBelow = Math.max(this.#deletedBelow, this.#producedEnd - random.below(30));
      await admin
        .deleteRecords({ ...jobsPartition, before: BigInt(this.#deletedBelow) }, { timeoutMs: 500 })
        .catch(tolerate);
    }
  }

  async #changeSettings(client: Client, settings: ChangingSettings): Promise<void> {
    const hasBacklog = () => (this.#shareLeaderOn(this.#leader)?.stats()?.ready ?? 0) > 0;
    while (this.#phase === 'running') await settings.changeOnce(client, hasBacklog).catch(tolerate);
  }

  get #leader(): SimNode | undefined {
    return this.#cluster.node(
      topicNamed(this.#cluster.image, queueTopics.jobs)?.partitions.get(partitionNumber(0))
        ?.leader ?? 0,
    );
  }

  #shareLeaderOn(node: SimNode | undefined): ShareLeader | undefined {
    return node?.running?.broker?.shareLeaders().find((leader) => leader.queue.name === queue);
  }
}

function parseSpec(value: string): JobSpec {
  return JSON.parse(value) as JobSpec;
}

/** Faults make calls fail, but never with a bug. */
function tolerate(caught: unknown): void {
  if (HighwaterError.from(caught).code === 'INTERNAL') throw caught;
}
