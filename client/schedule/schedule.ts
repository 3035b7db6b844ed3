/** One instance of a schedule: it waits for the lock, produces while it has it, and starts over after an error. */
import { HighwaterError } from '../../proto/model/errors.ts';
import { Backoff } from '../../proto/runtime/backoff.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { Admin } from '../admin/admin.ts';
import { describeCause } from '../client-log.ts';
import { CloseDeadline, type CloseOptions } from '../closing.ts';
import type { ClientContext } from '../context/client-context.ts';
import { isDenial } from '../errors.ts';
import type { Lock } from '../lock/lock.ts';
import type { LockManager, LockOptions } from '../lock/lock-manager.ts';
import type { ScheduleSettings } from './schedule-options.ts';
import { lockValuePrefix } from './schedule-state.ts';
import { prepareTopics } from './schedule-topics.ts';
import { ScheduleWriter } from './schedule-writer.ts';

const closeTimeoutMs = 5_000;
/** A sleeping holder notices a lost lock or a jump of the wall clock within this time. */
const maxSleepMs = 1_000;

/** This process's part in a schedule, from {@link Client.schedule}. It retries every failure until it is closed. */
export class Schedule implements AsyncDisposable {
  /** The name of the schedule. */
  readonly name: string;
  readonly #context: ClientContext;
  readonly #locks: LockManager;
  readonly #settings: ScheduleSettings;
  readonly #lockOptions: LockOptions;
  readonly #onClosed: () => void;
  readonly #stop = new AbortController();
  readonly #backoff = new Backoff({ minMs: 100, maxMs: 10_000 });
  readonly #closeDeadline: CloseDeadline;
  #writer: ScheduleWriter | undefined;
  #running = Promise.resolve();
  #closing: Promise<void> | undefined;

  /** @internal */
  constructor(
    context: ClientContext,
    locks: LockManager,
    settings: ScheduleSettings,
    onClosed: () => void,
  ) {
    this.name = settings.name;
    this.#context = context;
    this.#locks = locks;
    this.#settings = settings;
    const { ttlMs, stateTopic } = settings;
    this.#lockOptions = { ttlMs, value: lockValuePrefix + stateTopic, signal: this.#stop.signal };
    this.#onClosed = onClosed;
    this.#closeDeadline = new CloseDeadline(context.runtime.clock, closeTimeoutMs);
  }

  /** Whether this instance is the one that produces the occurrences. */
  get isActive(): boolean {
    return this.#writer?.isHeld === true;
  }

  /** The next time that matches this instance's expression. */
  get nextOccurrence(): Date {
    return new Date(this.#settings.next(this.#context.runtime.clock.wall()));
  }

  /**
   * Makes the first attempt to become active, so that a missing topic or permission fails the caller.
   * @internal
   */
  async start(admin: Admin): Promise<void> {
    try {
      await prepareTopics(this.#context, admin, this.#settings, this.#stop.signal);
      const lock = await this.#locks.tryAcquire(this.#settings.id, this.#lockOptions);
      if (lock !== undefined)
        await this.#takeOver(lock).catch((caught: unknown) => {
          if (isDenial(HighwaterError.from(caught))) throw caught;
          return this.#stepDown();
        });
    } catch (caught) {
      await this.close();
      throw caught;
    }
    this.#running = this.#run();
  }

  /** Stops this instance, after up to five seconds for an occurrence that it is writing. Another one takes over at once. */
  close(options: CloseOptions = {}): Promise<void> {
    this.#closeDeadline.limit(options);
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Calls {@link close}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(): Promise<void> {
    this.#stop.abort();
    await this.#closeDeadline.wait(this.#running);
    await this.#closeDeadline.wait(this.#stepDown());
    this.#onClosed();
  }

  async #run(): Promise<void> {
    const { id } = this.#settings;
    const { signal } = this.#stop;
    while (!signal.aborted) {
      try {
        await this.#produce(
          this.#writer ?? (await this.#takeOver(await this.#locks.acquire(id, this.#lockOptions))),
        );
      } catch (caught) {
        if (!signal.aborted) this.#report(HighwaterError.from(caught));
      }
      await this.#stepDown();
      await sleep(this.#context.runtime.clock, this.#backoff.nextDelayMs(), signal).catch(
        () => undefined,
      );
    }
  }

  async #takeOver(lock: Lock): Promise<ScheduleWriter> {
    const writer = new ScheduleWriter(this.#context, this.#settings, lock);
    this.#writer = writer;
    await writer.takeOver(this.#stop.signal);
    this.#context.log.info('This instance now runs a schedule', { schedule: this.name });
    return writer;
  }

  async #produce(writer: ScheduleWriter): Promise<void> {
    const { clock } = this.#context.runtime;
    while (writer.isHeld) {
      if (await writer.produceDue()) this.#backoff.reset();
      const waitMs = Math.max(1, Math.ceil(writer.nextMs - clock.wall()));
      await sleep(clock, Math.min(waitMs, maxSleepMs), this.#stop.signal);
    }
  }

  async #stepDown(): Promise<void> {
    const writer = this.#writer;
    this.#writer = undefined;
    await writer?.close();
  }

  #report(err: HighwaterError): void {
    const { log } = this.#context;
    const fields = { schedule: this.name, err };
    if (err.code === 'LOCK_LOST' || err.code === 'PRODUCER_FENCED')
      return log.info('Another instance has taken over a schedule', fields);
    const message = `Schedule "${this.name}" cannot produce its records, and keeps trying: ${describeCause(err)}`;
    log.warnPeriodically('HIGHWATER_SCHEDULE_FAILING', message, fields);
  }
}
