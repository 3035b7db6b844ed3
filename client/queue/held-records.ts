/**
 * The records that a worker holds. They wait in a buffer until the application takes them, and their
 * locks are renewed until they are settled.
 */
import { Queue } from '../../proto/model/primitives/queue.ts';
import { DeadlineTimer } from '../../proto/runtime/clock.ts';
import { Acknowledger, notHeldError, type Verdict } from './acknowledger.ts';
import { Acquisition, type AcquisitionHost } from './acquisition.ts';
import { type Load, type Prefetch } from './core/prefetch.ts';
import type { ReceivedRecord } from './receiver.ts';
import type { WorkStreams } from './work-streams.ts';
import { describeJob, type WorkerContext } from './worker-context.ts';

interface HoldingOptions {
  readonly streams: WorkStreams;
  readonly prefetch: Prefetch;
  readonly jobTimeoutMs: number;
}

const maxBufferedBytes = 16 * 1024 * 1024;
/** Stops a worker from running ever further ahead of a broker that confirms nothing. */
const maxUnconfirmed = 50_000;
const maxSweepIntervalMs = 250;

export class HeldRecords {
  readonly #context: WorkerContext;
  readonly #prefetch: Prefetch;
  readonly #jobTimeoutMs: number;
  readonly #onDemand: () => void;
  readonly #acknowledger: Acknowledger;
  readonly #host: AcquisitionHost;
  readonly #sweepTimer: DeadlineTimer;
  readonly #byRecord = new Map<string, Acquisition>();
  /** Those not yet taken, oldest first, each with the time at which to give it back. */
  readonly #buffered = new Map<Acquisition, number>();
  readonly #takenAtMs = new Map<Acquisition, number>();
  readonly #takers = new Queue<(acquisition: Acquisition | undefined) => void>();
  #bufferedBytes = 0;
  #unconfirmed = 0;
  #suspectCount = 0;
  #sweepIntervalMs = maxSweepIntervalMs;
  /** The latest time for the next sweep. One that comes later shows that the event loop was blocked. */
  #sweepDueMs = Infinity;
  #isStopped = false;
  #onDrained: (() => void) | undefined;

  /** `onDemand` is called whenever the worker may want more records. */
  constructor(context: WorkerContext, options: HoldingOptions, onDemand: () => void) {
    const { clock } = context.runtime;
    this.#context = context;
    this.#prefetch = options.prefetch;
    this.#jobTimeoutMs = options.jobTimeoutMs;
    this.#onDemand = onDemand;
    this.#acknowledger = new Acknowledger(context, options.streams);
    this.#sweepTimer = new DeadlineTimer(clock, () => this.#sweep());
    this.#host = {
      clock,
      send: (received, verdict) => this.#send(received, verdict),
      onEnded: (acquisition) => this.#remove(acquisition),
    };
  }

  /** Undefined while no records may be received. */
  get load(): Load | undefined {
    if (
      this.#isStopped ||
      this.#bufferedBytes >= maxBufferedBytes ||
      this.#unconfirmed >= maxUnconfirmed
    )
      return undefined;
    const { holdsSuspect } = this;
    return { freeHandlers: this.#takers.length, buffered: this.#buffered.size, holdsSuspect };
  }

  get holdsSuspect(): boolean {
    return this.#suspectCount > 0;
  }

  add(received: ReceivedRecord): void {
    const acquisition = new Acquisition(this.#host, received);
    const key = keyOf(received);
    this.#byRecord.get(key)?.lose(notHeldError(received, 'it was delivered again'));
    this.#byRecord.set(key, acquisition);
    if (received.isSuspect) this.#suspectCount++;
    if (this.#isStopped) return acquisition.abandon('return', 'the worker is closing');
    const giveBackAtMs = this.#prefetch.giveBackAtMs(received.lockedAtMs, this.#host.clock.now());
    this.#buffered.set(acquisition, giveBackAtMs);
    this.#bufferedBytes += sizeOf(received);
    this.#sweepIntervalMs = Math.min(this.#sweepIntervalMs, received.lockMs / 6);
    this.#scheduleSweep();
    this.#dispatch();
    if (this.#buffered.size > this.#prefetch.reserve) this.#sweepTimer.arm(giveBackAtMs);
  }

  flushVerdicts(): void {
    this.#acknowledger.flush();
  }

  /** Waits for the next record. Resolves to undefined after `stop`. */
  take(): Promise<Acquisition | undefined> {
    if (this.#isStopped) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      this.#takers.push(resolve);
      this.#dispatch();
      this.#onDemand();
    });
  }

  /** Hands out no more records, and returns those that were not taken. */
  stop(): void {
    this.#isStopped = true;
    for (const acquisition of this.#buffered.keys())
      acquisition.abandon('return', 'the worker is closing');
    while (this.#takers.length > 0) this.#takers.shift()?.(undefined);
  }

  /** Fails the attempt of every record that was taken and not settled. */
  releaseTaken(reason: string): void {
    for (const acquisition of this.#takenAtMs.keys()) acquisition.abandon('release', reason);
  }

  /** Fails the attempt of a job that has exceeded `jobTimeoutMs`, unless it has ended. */
  timeOut(acquisition: Acquisition): void {
    if (!acquisition.isHeld) return;
    const problem = `exceeded jobTimeoutMs (${this.#jobTimeoutMs})`;
    const { place, fields } = describeJob(this.#context, acquisition.received.record);
    this.#context.log.warnPeriodically(
      'HIGHWATER_JOB_TIMED_OUT',
      `The job at ${place} ${problem}.`,
      fields,
    );
    acquisition.abandon('release', `the job ${problem}`);
  }

  /** Resolves once nothing is held and every verdict has an outcome. Supports one caller. */
  drain(): Promise<void> {
    return new Promise((resolve) => {
      this.#onDrained = resolve;
      this.#onProgress();
    });
  }

  close(): void {
    for (const acquisition of this.#byRecord.values())
      acquisition.lose(notHeldError(acquisition.received, 'the worker has closed'));
    this.#sweepTimer.cancel();
    this.#acknowledger.close();
  }

  #dispatch(): void {
    for (const acquisition of this.#buffered.keys()) {
      const taker = this.#takers.shift();
      if (taker === undefined) return;
      this.#unbuffer(acquisition);
      this.#takenAtMs.set(acquisition, this.#host.clock.now());
      taker(acquisition);
    }
  }

  async #send(received: ReceivedRecord, verdict: Verdict): Promise<number> {
    this.#unconfirmed++;
    try {
      return await this.#acknowledger.send(received, verdict);
    } finally {
      this.#unconfirmed--;
      this.#onProgress();
    }
  }

  #remove(acquisition: Acquisition): void {
    this.#byRecord.delete(keyOf(acquisition.received));
    this.#takenAtMs.delete(acquisition);
    if (acquisition.received.isSuspect) this.#suspectCount--;
    this.#unbuffer(acquisition);
    this.#onProgress();
  }

  #unbuffer(acquisition: Acquisition): void {
    if (this.#buffered.delete(acquisition)) this.#bufferedBytes -= sizeOf(acquisition.received);
  }

  #onProgress(): void {
    if (this.#byRecord.size === 0 && this.#unconfirmed === 0) this.#onDrained?.();
    this.#onDemand();
  }

  #sweep(): void {
    const nowMs = this.#host.clock.now();
    this.#prefetch.onBlocked(nowMs - this.#sweepDueMs);
    this.#sweepDueMs = Infinity;
    this.#giveBackIfDue(nowMs);
    for (const [acquisition, takenAtMs] of this.#takenAtMs)
      if (nowMs - takenAtMs >= this.#jobTimeoutMs) this.timeOut(acquisition);
    for (const acquisition of this.#byRecord.values())
      void acquisition.keepAlive(!this.#buffered.has(acquisition));
    if (this.#byRecord.size > 0) this.#scheduleSweep();
  }

  /** Once one job has waited too long, those behind it would too. */
  #giveBackIfDue(nowMs: number): void {
    const surplus = [...this.#buffered].slice(this.#prefetch.reserve);
    if (surplus.length === 0) return;
    const dueMs = surplus.reduce((earliest, [, atMs]) => Math.min(earliest, atMs), Infinity);
    if (nowMs < dueMs) return this.#sweepTimer.arm(dueMs);
    this.#prefetch.onGivenBack();
    for (const [acquisition] of surplus) acquisition.abandon('return', 'the worker is busy');
  }

  #scheduleSweep(): void {
    this.#sweepDueMs = Math.min(this.#sweepDueMs, this.#host.clock.now() + this.#sweepIntervalMs);
    this.#sweepTimer.arm(this.#sweepDueMs);
  }
}

function keyOf({ record }: ReceivedRecord): string {
  return `${record.topicId}/${record.partition}/${record.offset}`;
}

function sizeOf({ record: { key, value, headers } }: ReceivedRecord): number {
  return headers.reduce(
    (sum, header) => sum + header.key.length + (header.value?.length ?? 0),
    (key?.length ?? 0) + (value?.length ?? 0),
  );
}
