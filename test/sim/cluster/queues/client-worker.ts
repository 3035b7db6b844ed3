/**
 * One life of our client's worker, with its default prefetch. Its stream is tapped, so the history
 * also has the jobs that it never starts.
 */
import { type Client, openClient } from '../../../../client/client.ts';
import type { Job } from '../../../../client/index.ts';
import type {
  AcknowledgeRequest,
  ReceiveRequest,
} from '../../../../proto/generated/highwater/v1/delivery.ts';
import { sleep } from '../../../../proto/runtime/sleep.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { tapWork, type WorkObserver } from '../../../support/tap-work.ts';
import type { ObservedDelivery } from '../../checkers/queue-history.ts';
import { choose } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import { decodeJobs, type RawJob, refusalOf } from './raw-worker.ts';

interface ClientWorkerOptions {
  readonly queue: string;
  readonly host: string;
  readonly random: SeededRandom;
  readonly onDelivered: (job: RawJob, askedAtMs: number) => RawJob & ObservedDelivery;
  readonly onConfirmed: (job: ObservedDelivery) => void;
}

/** The client's 250 ms, and the time for which the simulator can preempt it. */
const maxWaitMs = 400;

export class ClientWorker {
  readonly #cluster: SimCluster;
  readonly #options: ClientWorkerOptions;
  /** The latest delivery of each offset, unless the worker has settled it or given it back. */
  readonly #held = new Map<number, RawJob & ObservedDelivery>();
  #client: Client | undefined;
  #isClosing = false;

  constructor(cluster: SimCluster, options: ClientWorkerOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  async run(): Promise<void> {
    const { queue, host, random } = this.#options;
    const runtime = this.#cluster.clientRuntime(host);
    const connector = tapWork(runtime.connector, (call) => {
      if (call === undefined) return undefined;
      return call.kind === 'receive' ? this.#onReceive(call.value) : this.#onSettle(call.value);
    });
    this.#client = await openClient(
      { ...runtime, connector },
      { brokers: this.#cluster.addresses, logger: false },
    );
    const handle = async (job: Job): Promise<void> => {
      this.#checkStart(Number(job.offset));
      const kind = random.below(30);
      if (kind === 0) await sleep(runtime.clock, choose(random, [270, 270, 500]));
      if (kind === 1) throw new Error('failed on purpose');
    };
    await this.#client.queue(queue).run(handle, { concurrency: choose(random, [1, 1, 3]) });
  }

  async end(how: 'close' | 'crash'): Promise<void> {
    if (how === 'close' && this.#client !== undefined) {
      this.#isClosing = true;
      for (const job of this.#held.values()) job.heldUntilMs = 0;
      await this.#client.close({ timeoutMs: 1_000 });
    }
    this.#cluster.crashClient(this.#options.host);
  }

  #checkStart(offset: number): void {
    const { world } = this.#cluster;
    const job = this.#held.get(offset);
    if (job === undefined)
      return world.fail(
        'rule workers-return-waiting-jobs',
        `offset ${offset} was started after it was given back`,
      );
    const waitedMs = world.time.now() - job.receivedAtMs;
    if (waitedMs > maxWaitMs)
      world.fail(
        'rule workers-return-waiting-jobs',
        `offset ${offset} was kept from other workers for ${waitedMs} ms`,
      );
  }

  #onReceive({ delivery, maxRecords, prefetch = 0 }: ReceiveRequest): ReturnType<WorkObserver> {
    const { world } = this.#cluster;
    const askedAtMs = world.time.now();
    return (result) => {
      if (result?.kind !== 'receive') return;
      const jobs = decodeJobs(result.value, delivery);
      if (jobs.length > maxRecords - prefetch) world.reach('job prefetched');
      for (const job of jobs) {
        const held = this.#options.onDelivered(job, askedAtMs);
        if (this.#isClosing) held.heldUntilMs = 0;
        this.#held.set(job.offset, held);
      }
      if (result.value.partitions[0]?.isSuspect && jobs.length > maxRecords - prefetch)
        world.fail('rule prefetch-uses-no-attempts', 'a suspect was prefetched');
    };
  }

  #onSettle({ partitions }: AcknowledgeRequest): ReturnType<WorkObserver> {
    const { world } = this.#cluster;
    const accepted: (RawJob & ObservedDelivery)[] = [];
    for (const ack of partitions[0]?.acknowledgements ?? [])
      for (let at: number = ack.firstOffset; at <= ack.lastOffset; at++) {
        const job = this.#held.get(at);
        if (job === undefined || job.delivery !== ack.delivery || ack.type === 'renew') continue;
        this.#held.delete(at);
        job.heldUntilMs = 0;
        if (ack.type === 'return') world.reach('job given back');
        if (ack.type !== 'accept') continue;
        job.acceptedAtMs = world.time.now();
        accepted.push(job);
      }
    return (result) => {
      if (result?.kind === 'failure' && result.value.code === 'INTERNAL')
        world.fail('queues', result.value.message);
      const [outcome] = result?.kind === 'acknowledge' ? result.value.partitions : [];
      if (outcome === undefined || outcome.failure !== undefined) return;
      for (const job of accepted)
        if (refusalOf(outcome.refused, job) !== 'RECORD_NOT_ACQUIRED')
          this.#options.onConfirmed(job);
    };
  }
}
