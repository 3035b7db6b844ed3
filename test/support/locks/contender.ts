/** The lock workload that the simulator and the real-process tests share. */
import type { Client } from '../../../client/client.ts';
import type { Lock } from '../../../client/lock/lock.ts';
import type { Producer } from '../../../client/producer/producer.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { Random } from '../../../proto/runtime/random.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import type { GuardedRecord, LockEvent } from './lock-history.ts';

export const guardedTopic = 'guarded';
export const contendedLock = 'leader';
const partitions = 2;
const ttlMs = 1_000;

export interface ContenderOptions {
  readonly client: Client;
  readonly clock: Clock;
  readonly random: Random;
  readonly signal: AbortSignal;
  /** Reads the clock that all contenders share. */
  readonly now: () => number;
  readonly record: (event: LockEvent) => void;
}

/** Creates the guarded topic and, by using the lock, the coordinators' topic. */
export async function prepareContention(client: Client, replicationFactor: number): Promise<void> {
  const config = { 'guard.lock': contendedLock, 'replica.lag.time.max.ms': '1000' } as const;
  await client.admin.createTopic({ name: guardedTopic, partitions, replicationFactor, config });
  await client.locks.describe(contendedLock);
}

/** Takes the lock, which shows that no dead claim blocks it, and reads the whole guarded topic. */
export async function readGuardedLog(client: Client): Promise<GuardedRecord[]> {
  const lock = await client.lock(contendedLock, { timeoutMs: 60_000 });
  await lock.fence(guardedTopic);
  const log: GuardedRecord[] = [];
  for await (const record of client.reader({
    topic: guardedTopic,
    from: 'earliest',
    follow: false,
    level: 'linearizable',
  })) {
    const { partition, offset, key } = record;
    log.push({ partition, offset, token: BigInt(String(key)), value: record.text() });
  }
  await lock.release();
  return log;
}

/** Takes the lock over and over, and recklessly goes on writing with each token after losing it. */
export class Contender {
  readonly #options: ContenderOptions;
  readonly #producer: Producer;
  #lock: Lock | undefined;
  #sent = 0;

  constructor(options: ContenderOptions) {
    this.#options = options;
    this.#producer = options.client.producer({ deliveryTimeoutMs: 5_000 });
  }

  /** Runs until the signal aborts. Rejects on an error that faults do not explain. */
  async run(): Promise<void> {
    const { clock, random, signal } = this.#options;
    const repeat = async (step: () => Promise<void>): Promise<void> => {
      while (!signal.aborted) {
        await step().catch(ignoreExpected);
        await sleep(clock, 10 + random.below(80));
      }
    };
    await Promise.all([repeat(() => this.#hold()), repeat(() => this.#write())]);
  }

  async #hold(): Promise<void> {
    const { client, clock, random, signal, now, record } = this.#options;
    const invokedMs = now();
    const options = { ttlMs, signal, timeoutMs: 200 + random.below(5_000) };
    const lock = await (random.below(4) === 0
      ? client.tryLock(contendedLock, options)
      : client.lock(contendedLock, options));
    if (lock === undefined) return;
    const { token } = lock;
    record({ kind: 'granted', token, invokedMs, completedMs: now() });
    try {
      const ends =
        random.below(3) === 0 ? [] : await lock.fence(guardedTopic, { timeoutMs: ttlMs });
      for (const end of ends) record({ kind: 'fenced', token, ...end });
      this.#lock = lock;
      for (let steps = random.below(random.below(4) === 0 ? 40 : 6); steps >= 0; steps--) {
        // Read before the check, so that a pause in between cannot make the belief look later.
        const atMs = now();
        if (!lock.isHeld) return record({ kind: 'expired', token });
        record({ kind: 'held', token, atMs });
        await sleep(clock, 40);
      }
    } finally {
      await lock.release();
    }
  }

  async #write(): Promise<void> {
    if (this.#lock === undefined) return;
    const { random, record } = this.#options;
    const { name, token } = this.#lock;
    const value = `${token}-${this.#sent++}`;
    try {
      await this.#producer.send(
        { topic: guardedTopic, partition: random.below(partitions), key: String(token), value },
        { guard: { name, token } },
      );
      record({ kind: 'written', token, value });
    } catch (caught) {
      const { code, mayHaveBeenApplied } = HighwaterError.from(caught);
      if (mayHaveBeenApplied) return;
      if (code !== 'LOCK_LOST') throw caught;
      record({ kind: 'refused', token, value });
    }
  }
}

function ignoreExpected(caught: unknown): void {
  const { code, retriable } = HighwaterError.from(caught);
  if (!retriable && !['LOCK_LOST', 'CANCELLED'].includes(code)) throw caught;
}
