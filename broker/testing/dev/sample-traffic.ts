/**
 * The sample traffic of `highwater dev`. It writes numbered orders and reads them back, so the
 * number of lost records comes from the log itself.
 */
import { randomUUID } from 'node:crypto';
import { type Client, connect, type Producer } from '../../../client/index.ts';
import type { SampleTrafficView } from '../../../proto/console/messages.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicConfig } from '../../../proto/model/topic-config.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';

const topic = 'sample-orders';
/** Node 3 leads nothing, so pausing it shrinks the ISR without an election. */
const assignment = [
  [1, 2, 3],
  [2, 1, 3],
  [1, 3, 2],
];
const partitions = assignment.length;
const config = {
  'replica.lag.time.max.ms': 2_000,
  'segment.bytes': 8 * 1024 * 1024,
  'retention.bytes': 32 * 1024 * 1024,
} satisfies TopicConfig;
const sendEveryMs = 10;
/** Sending pauses while this many records, about 10 MB, have not been read back. */
const maxUnread = 50_000;
const products = ['anchor', 'buoy', 'compass', 'lantern', 'rope'];

/** Compares acknowledgements with what is read back. Orders go to the partitions in rotation. */
export class OrderLedger {
  /** Whether each order that has not been read back was acknowledged. */
  readonly #unread = new Map<number, boolean>();
  readonly #lastRead: number[] = [];
  readonly #lastAckMs: number[] = [];
  #nextOrder = 0;
  #acknowledged = 0;
  #failed = 0;
  #longestGapMs = 0;

  /** Returns the next order to send, or undefined if too many are outstanding. */
  next(nowMs: number): number | undefined {
    this.#longestGapMs = Math.max(
      this.#longestGapMs,
      nowMs - Math.min(...this.#lastAckMs.filter(Number.isFinite)),
    );
    if (this.#unread.size >= maxUnread) return undefined;
    this.#unread.set(this.#nextOrder, false);
    return this.#nextOrder++;
  }

  onAcknowledged(order: number, nowMs: number): void {
    this.#acknowledged++;
    this.#longestGapMs = Math.max(
      this.#longestGapMs,
      nowMs - (this.#lastAckMs[order % partitions] ?? nowMs),
    );
    this.#lastAckMs[order % partitions] = nowMs;
    if (this.#unread.has(order)) this.#unread.set(order, true);
  }

  onFailed(order: number): void {
    this.#failed++;
    this.#unread.delete(order);
  }

  onRead(order: number): void {
    this.#unread.delete(order);
    this.#lastRead[order % partitions] = order;
  }

  /** An acknowledged order is lost once a later one of its partition has been read. */
  get totals() {
    const lost = [...this.#unread].filter(
      ([order, isAcknowledged]) =>
        isAcknowledged && order < (this.#lastRead[order % partitions] ?? 0),
    ).length;
    return {
      acknowledged: this.#acknowledged,
      lost,
      failed: this.#failed,
      longestGapMs: this.#longestGapMs,
    };
  }
}

export class SampleTraffic {
  readonly #brokers: readonly string[];
  readonly #lock = new Semaphore(1);
  #running: { readonly client: Client; readonly timer: NodeJS.Timeout } | undefined;
  #ledger = new OrderLedger();
  #acks: Acks = 'all';
  #problem = '';

  constructor(brokers: readonly string[]) {
    this.#brokers = brokers;
  }

  get view(): SampleTrafficView {
    return {
      topic,
      isRunning: this.#running !== undefined,
      acks: this.#acks,
      problem: this.#problem,
      ...this.#ledger.totals,
    };
  }

  /** Starts a run with new totals, unless one is in progress. */
  start(acks: Acks): Promise<void> {
    return this.#lock.run(async () => {
      if (this.#running !== undefined) return;
      const client = await connect({
        brokers: this.#brokers,
        clientId: 'sample-traffic',
        logger: false,
        connectTimeoutMs: 5_000,
      });
      const placement = this.#brokers.length < 3 ? { partitions } : { assignment };
      await client.admin
        .createTopic({ name: topic, config, ...placement }, { timeoutMs: 8_000 })
        .catch(async (caught: unknown) => {
          if (HighwaterError.from(caught).code === 'TOPIC_EXISTS') return;
          await client.close();
          throw caught;
        });
      this.#run(client, acks);
    });
  }

  stop(): Promise<void> {
    return this.#lock.run(async () => {
      const running = this.#running;
      this.#running = undefined;
      clearInterval(running?.timer);
      await running?.client.close();
    });
  }

  #run(client: Client, acks: Acks): void {
    const run = randomUUID();
    const ledger = new OrderLedger();
    const producer = client.producer({ acks, closeTimeoutMs: 1_000 });
    this.#ledger = ledger;
    this.#acks = acks;
    this.#problem = '';
    this.#running = {
      client,
      timer: setInterval(() => sendOrder(producer, ledger, run), sendEveryMs),
    };
    // The group only gives the console something to show. Anyone can join it and take some of its
    // records, so a separate reader does the counting.
    const consuming = client
      .consumer({ group: 'sample-billing', topics: [topic], from: 'earliest' })
      .run(() => undefined);
    void Promise.all([readBack(client, ledger, run), consuming]).catch(async (caught: unknown) => {
      if (this.#running?.client !== client) return;
      this.#problem = `The sample traffic stopped: ${HighwaterError.from(caught).message}`;
      await this.stop();
    });
  }
}

function sendOrder(producer: Producer, ledger: OrderLedger, run: string): void {
  const order = ledger.next(performance.now());
  if (order === undefined) return;
  const item = { product: products[order % products.length], quantity: 1 + (order % 4) };
  const value = JSON.stringify({ order, item, isPaid: order % 7 > 0 });
  producer
    .send({
      topic,
      partition: order % partitions,
      key: `customer-${order % 90}`,
      value,
      headers: { run },
    })
    .then(
      () => ledger.onAcknowledged(order, performance.now()),
      () => ledger.onFailed(order),
    );
}

async function readBack(client: Client, ledger: OrderLedger, run: string): Promise<void> {
  for await (const record of client.reader({
    topic,
    from: { timestamp: Date.now() - 1_000 },
    level: 'any',
  }))
    if (record.header('run')?.toString() === run)
      ledger.onRead((JSON.parse(record.text()) as { order: number }).order);
}
