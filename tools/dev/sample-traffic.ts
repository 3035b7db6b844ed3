/**
 * The sample traffic of `highwater dev`. It writes numbered orders and reads them back, so the
 * number of lost records comes from the log itself.
 */
import { randomUUID } from 'node:crypto';
import { type Client, connect, type Producer } from '../../client/index.ts';
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicConfig } from '../../proto/model/settings/topic-config.ts';
import { Semaphore } from '../../proto/runtime/concurrency.ts';
import {
  demoTimes,
  type FaultEffect,
  isFault,
  type NodeAction,
  type SampleTrafficView,
} from '../console/messages.ts';

const topic = 'sample-orders';
/** Node 1 leads two partitions and node 3 none, so a fault of each looks different. */
const assignment = [
  [1, 2, 3],
  [2, 1, 3],
  [1, 3, 2],
];
const partitions = assignment.length;
const config = {
  'replica.lag.time.max.ms': demoTimes.lagLimitMs,
  'segment.bytes': 8 * 1024 * 1024,
  'retention.bytes': 32 * 1024 * 1024,
} satisfies TopicConfig;
const sendEveryMs = 10;
/** Sending pauses while this many records, about 10 MB, have not been read back. */
const maxUnread = 50_000;
const products = ['anchor', 'buoy', 'compass', 'lantern', 'rope'];

interface WatchedFault {
  readonly effect: FaultEffect;
  readonly atMs: number;
  /** When a node was next recovered. A stall that begins later is not this fault's. */
  endedMs: number;
  /** The first order that was sent once the fault was complete. */
  firstOrder: number;
}

/** Compares acknowledgements with what is read back. Orders go to the partitions in rotation. */
export class OrderLedger {
  readonly totals = { acknowledged: 0, lost: 0, failed: 0 };
  /** Whether each order that has not been read back was acknowledged. */
  readonly #unread = new Map<number, boolean>();
  readonly #lastRead = Array.from({ length: partitions }, (_, first) => first - partitions);
  readonly #lastAckMs: number[] = [];
  #nextOrder = 0;
  #fault: WatchedFault | undefined;

  /** Returns the next order to send, or undefined if too many are outstanding. */
  next(nowMs: number): number | undefined {
    for (const lastMs of this.#lastAckMs) this.#noteGap(lastMs ?? nowMs, nowMs);
    if (this.#unread.size >= maxUnread) return undefined;
    this.#unread.set(this.#nextOrder, false);
    return this.#nextOrder++;
  }

  onAcknowledged(order: number, nowMs: number): void {
    this.totals.acknowledged++;
    this.#noteGap(this.#lastAckMs[order % partitions] ?? nowMs, nowMs);
    this.#lastAckMs[order % partitions] = nowMs;
    if (!this.#unread.has(order)) return;
    this.#unread.set(order, true);
    if (order < (this.#lastRead[order % partitions] ?? 0)) this.#onSkipped(order);
  }

  onFailed(order: number): void {
    this.totals.failed++;
    this.#unread.delete(order);
  }

  onRead(order: number): void {
    this.#unread.delete(order);
    const last = this.#lastRead[order % partitions] ?? 0;
    for (let earlier = last + partitions; earlier < order; earlier += partitions)
      this.#onSkipped(earlier);
    this.#lastRead[order % partitions] = Math.max(last, order);
    const fault = this.#fault;
    if (fault !== undefined)
      fault.effect.isReadBack = Math.min(...this.#lastRead) >= fault.firstOrder;
  }

  /** Returns the effect of a fault that begins now, and updates it until the next fault. */
  onFault(acks: Acks, done: Promise<unknown>, nowMs: number): FaultEffect {
    const effect = { acks, stallMs: 0, lost: 0, isReadBack: false };
    const fault = { effect, atMs: nowMs, endedMs: Infinity, firstOrder: Infinity };
    const complete = () => (fault.firstOrder = this.#nextOrder);
    done.then(complete, complete);
    this.#fault = fault;
    return effect;
  }

  onRecovery(nowMs: number): void {
    if (this.#fault?.endedMs === Infinity) this.#fault.endedMs = nowMs;
  }

  /** An acknowledged order is lost once a later one of its partition has been read. */
  #onSkipped(order: number): void {
    if (this.#unread.get(order) !== true) return;
    this.#unread.delete(order);
    this.totals.lost++;
    if (this.#fault !== undefined) this.#fault.effect.lost++;
  }

  #noteGap(fromMs: number, toMs: number): void {
    if (this.#fault === undefined || fromMs >= this.#fault.endedMs) return;
    const { effect, atMs } = this.#fault;
    effect.stallMs = Math.max(effect.stallMs, toMs - Math.max(fromMs, atMs));
  }
}

export class SampleTraffic {
  readonly #brokers: readonly string[];
  readonly #lock = new Semaphore(1);
  #running: { readonly client: Client; readonly timer: NodeJS.Timeout } | undefined;
  #ledger = new OrderLedger();
  #acks: Acks = 'all';
  #sinceMs = 0;
  #problem = '';

  constructor(brokers: readonly string[]) {
    this.#brokers = brokers;
  }

  get view(): SampleTrafficView {
    return {
      topic,
      isRunning: this.#running !== undefined,
      sinceMs: this.#sinceMs,
      acks: this.#acks,
      problem: this.#problem,
      ...this.#ledger.totals,
    };
  }

  /** `done` settles once the action is complete. Returns the effect of a fault on running traffic. */
  onAction(action: NodeAction, done: Promise<unknown>): FaultEffect | undefined {
    if (isFault(action))
      return this.#running && this.#ledger.onFault(this.#acks, done, performance.now());
    this.#ledger.onRecovery(performance.now());
    return undefined;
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
    this.#sinceMs = Date.now();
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
