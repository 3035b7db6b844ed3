/**
 * The chaos workload: one producer and one reader per partition, each with its own client. They
 * record every operation and its outcome in the history.
 */
import type { Acks, Client, Producer } from '../../../client/index.ts';
import type { Build } from '../../support/builds.ts';
import type { Operation, Outcome } from './history/operation.ts';
import { application } from './logins.ts';

export interface WorkloadOptions {
  readonly library: Build['library'];
  readonly brokers: readonly string[];
  readonly topic: string;
  readonly partition: number;
  readonly acks: Acks;
  readonly intervalMs: number;
  readonly record: (operation: Operation) => void;
}

/** The partition's key in the history. */
export function partitionName(topic: string, partition: number): string {
  return `${topic}/${partition}`;
}

function signIn({ library, brokers }: WorkloadOptions): Promise<Client> {
  return library.connect({ brokers, ...application });
}

export class ChaosProducer {
  readonly #options: WorkloadOptions;
  readonly #client: Client;
  readonly #producer: Producer;
  readonly #timer: NodeJS.Timeout;
  readonly #name: string;
  #indeterminateSends = 0;
  #sent = 0;

  private constructor(options: WorkloadOptions, client: Client) {
    this.#options = options;
    this.#client = client;
    this.#producer = client.producer({ acks: options.acks, deliveryTimeoutMs: 20_000 });
    this.#name = `producer-${partitionName(options.topic, options.partition)}`;
    this.#timer = setInterval(() => void this.#send(), options.intervalMs);
  }

  static async start(options: WorkloadOptions): Promise<ChaosProducer> {
    return new ChaosProducer(options, await signIn(options));
  }

  /** Stops sending and waits for in-flight sends to settle. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await this.#producer.flush({ signal: AbortSignal.timeout(60_000) }).catch(() => undefined);
    await this.#producer.close();
    await this.#client.close();
  }

  async #send(): Promise<void> {
    const { topic, partition, record } = this.#options;
    const process = `${this.#name}-${this.#indeterminateSends}`;
    const value = `${this.#name}-${this.#sent++}`;
    const invokedMs = performance.now();
    const complete = (outcome: Outcome, receipt: object = {}): void => {
      const times = { invokedMs, completedMs: performance.now() };
      const name = partitionName(topic, partition);
      record({ kind: 'send', process, partition: name, value, ...times, outcome, ...receipt });
    };
    try {
      const receipt = await this.#producer.send({ topic, partition, value });
      complete('ok', { offset: Number(receipt.offset), leaderEpoch: receipt.leaderEpoch });
    } catch (caught) {
      const { outcome } = this.#options.library.HighwaterError.from(caught);
      if (outcome === 'not-written') return complete('fail');
      this.#indeterminateSends++;
      complete('info');
    }
  }
}

/** Tails a partition from offset 0 on the nearest replica, resuming after errors. */
export class ChaosReader {
  readonly #options: WorkloadOptions;
  readonly #client: Client;
  readonly #stop = new AbortController();
  readonly #running: Promise<void>;
  #next = 0n;

  private constructor(options: WorkloadOptions, client: Client) {
    this.#options = options;
    this.#client = client;
    this.#running = this.#run();
  }

  static async start(options: WorkloadOptions): Promise<ChaosReader> {
    return new ChaosReader(options, await signIn(options));
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
    await this.#client.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      try {
        await this.#follow();
      } catch (caught) {
        const { code } = this.#options.library.HighwaterError.from(caught);
        // The log was truncated under the reader, which `acks=leader` allows. Start over.
        if (code === 'POSITION_LOST' || code === 'OFFSET_OUT_OF_RANGE') this.#restart();
        if (!signal.aborted) await new Promise((resolve) => setTimeout(resolve, 50));
      }
    }
  }

  #restart(): void {
    const { topic, partition, acks, record } = this.#options;
    this.#next = 0n;
    // At any other level, the checker must see that the reader went backwards.
    if (acks !== 'leader') return;
    record({ kind: 'assign', process: this.#process, partition: partitionName(topic, partition) });
  }

  get #process(): string {
    return `reader-${partitionName(this.#options.topic, this.#options.partition)}`;
  }

  async #follow(): Promise<void> {
    const { topic, partition, record } = this.#options;
    const { signal } = this.#stop;
    const from = { offset: this.#next };
    const reader = this.#client.reader({ topic, partition, from, readFrom: 'nearest', signal });
    let invokedMs = performance.now();
    for await (const batch of reader.batches()) {
      const records = [...batch]
        .filter(({ offset }) => offset >= this.#next)
        .map(({ offset, value }) => ({
          offset: Number(offset),
          value: (value ?? Buffer.alloc(0)).toString(),
        }));
      this.#next = batch.lastOffset + 1n;
      const times = { invokedMs, completedMs: performance.now() };
      const name = partitionName(topic, partition);
      record({ kind: 'poll', process: this.#process, partition: name, ...times, records });
      invokedMs = performance.now();
    }
  }
}
