/**
 * Writes a schedule's occurrences during one grant of its lock. An occurrence and the position
 * after it share a transaction, so the stored position says exactly which occurrences exist
 * (rule occurrences-at-most-once). After any error the position in memory is in doubt, and the writer must
 * be closed.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClientContext } from '../context/client-context.ts';
import type { Lock } from '../lock/lock.ts';
import { Producer } from '../producer/producer.ts';
import { Reader } from '../reader/reader.ts';
import { headerPairs, type ProducerRecord } from '../records/producer-record.ts';
import { planDue, resume, type SchedulePosition } from './core/occurrences.ts';
import type { ScheduleSettings } from './schedule-options.ts';
import { parseState, type ScheduleState } from './schedule-state.ts';

/** If every instance dies during an occurrence, readers of its topic wait this long. */
const transactionTimeoutMs = 10_000;

export class ScheduleWriter {
  readonly #context: ClientContext;
  readonly #settings: ScheduleSettings;
  readonly #lock: Lock;
  readonly #producer: Producer;
  #position: SchedulePosition = { afterMs: Infinity, nextMs: Infinity };
  #lastMs: number | undefined;

  constructor(context: ClientContext, settings: ScheduleSettings, lock: Lock) {
    this.#context = context;
    this.#settings = settings;
    this.#lock = lock;
    const options = {
      transactionalId: settings.id,
      transactionTimeoutMs,
      deliveryTimeoutMs: transactionTimeoutMs,
    };
    this.#producer = new Producer(context, options, () => undefined, context.runtime.tracing);
  }

  get isHeld(): boolean {
    return this.#lock.isHeld;
  }

  get nextMs(): number {
    return this.#position.nextMs;
  }

  /** Shuts out earlier holders, and continues from their position. */
  async takeOver(signal: AbortSignal): Promise<void> {
    const { stateTopic, next } = this.#settings;
    // Taking the transactional ID ends a predecessor's open transaction, for which `fence` would wait.
    await this.#producer.runTransaction(() => undefined);
    await this.#lock.fence(stateTopic, { signal });
    const stored = await this.#readPosition(signal);
    this.#lastMs = stored?.lastMs;
    await this.#commit([], resume(stored, next, this.#wallMs()));
    // An empty topic needs no permission to read. Find a missing one now, not at the first failover.
    if (stored === undefined) await this.#readPosition(signal);
  }

  /** Produces some of the occurrences that are due, and returns whether there were any. */
  async produceDue(): Promise<boolean> {
    const { name, next, catchUpMs } = this.#settings;
    const { nextMs } = this.#position;
    const { occurrences, position } = planDue(this.#position, next, {
      nowMs: this.#wallMs(),
      catchUpMs,
    });
    const [firstMs] = occurrences;
    if (firstMs === undefined) return false;
    await this.#commit(occurrences, position);
    if (firstMs > nextMs)
      this.#context.log.warn(
        'HIGHWATER_SCHEDULE_SKIPPED',
        `Schedule "${name}" skipped from ${formatTime(nextMs)} to ${formatTime(firstMs)}, because those occurrences were more than catchUpMs (${catchUpMs}) late.`,
        { schedule: name },
      );
    return true;
  }

  /** Fails a running transaction, and passes the lock on. */
  async close(): Promise<void> {
    await this.#producer.close({ timeoutMs: 0 });
    await this.#lock.release();
  }

  async #readPosition(signal: AbortSignal): Promise<ScheduleState | undefined> {
    const { name, stateTopic: topic } = this.#settings;
    const reader = new Reader(
      this.#context,
      { topic, partition: 0, from: 'earliest', follow: false, level: 'linearizable', signal },
      () => undefined,
    );
    let text: string | undefined;
    for await (const { key, value } of reader)
      if (key?.toString() === name) text = value?.toString();
    signal.throwIfAborted();
    if (text === undefined) return undefined;
    const position = parseState(text);
    if (position !== undefined) return position;
    throw new HighwaterError(
      'INVALID_RECORD',
      `the record with key "${name}" in topic "${topic}" is not a schedule's position; write a tombstone to start afresh`,
    );
  }

  async #commit(occurrences: readonly number[], position: SchedulePosition): Promise<void> {
    const { name, stateTopic, cron, timeZone, topic } = this.#settings;
    const lastMs = occurrences.at(-1) ?? this.#lastMs;
    const stored: ScheduleState = { ...position, lastMs, cron, timeZone, topic };
    const state = { topic: stateTopic, partition: 0, key: name, value: JSON.stringify(stored) };
    const jobs = await Promise.all(occurrences.map((timeMs) => this.#jobAt(timeMs)));
    await this.#producer.runTransaction((transaction) =>
      transaction.sendBatch([...jobs, state], { guard: this.#lock }),
    );
    this.#position = position;
    this.#lastMs = lastMs;
  }

  async #jobAt(timeMs: number): Promise<ProducerRecord> {
    const { name } = this.#settings;
    const record = await this.#settings.createRecord(this.#context.log);
    return {
      ...record,
      headers: [
        ['highwater.schedule.name', name],
        ['highwater.schedule.time', formatTime(timeMs)],
        ...headerPairs(record.headers ?? []),
      ],
    };
  }

  #wallMs(): number {
    return Math.floor(this.#context.runtime.clock.wall());
  }
}

function formatTime(ms: number): string {
  return new Date(ms).toISOString();
}
