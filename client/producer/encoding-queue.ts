/**
 * Holds the sends that wait for an asynchronous codec, and the later sends to the same topics.
 * Codecs run concurrently, and a slow one delays no other topic.
 *
 * Invariant: the sends to a topic reach the accumulator in the order of their calls.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import { type ClientLog, stallMs } from '../client-log.ts';
import type { ClientContext } from '../context/client-context.ts';
import { estimateRecordBytes, type ProducerRecord } from '../records/producer-record.ts';
import { raceAbort } from '../waiting.ts';
import type { ProducerSettings } from './producer-options.ts';
import { bufferFullError, type RecordAccumulator } from './record-accumulator.ts';

/** The records of one call. */
export interface EncodingSend {
  readonly topics: readonly string[];
  /** The size of a single record that is already encoded. */
  readonly bytes?: number | undefined;
  readonly records: Promise<readonly ProducerRecord[]>;
  readonly signal?: AbortSignal | undefined;
}

/** A caller that waits for capacity has at most this many calls here, however large their values turn out. */
const targetSends = 128;
/** The promises and the timer of one call. */
const sendOverheadBytes = 1_024;

export class EncodingQueue {
  readonly #clock: Clock;
  readonly #log: ClientLog;
  readonly #settings: ProducerSettings;
  readonly #accumulator: RecordAccumulator;
  /** Resolves when the topic's latest send and all before it have left. */
  readonly #tails = new Map<string, Promise<unknown>>();
  /** The function that fails each waiting send. */
  readonly #waiting = new Set<(error: HighwaterError) => void>();
  readonly #capacityWaiters: (() => void)[] = [];
  #bytes = 0;
  /**
   * Stands in for sizes that are not known yet. It follows the latest encoded records, but at most
   * doubles with each, so that one large record does not get the small ones after it refused.
   */
  #recordBytes = 0;
  #fullError: HighwaterError | undefined;
  #closeReason: HighwaterError | undefined;

  constructor(
    { runtime, log }: ClientContext,
    settings: ProducerSettings,
    accumulator: RecordAccumulator,
  ) {
    this.#clock = runtime.clock;
    this.#log = log;
    this.#settings = settings;
    this.#accumulator = accumulator;
  }

  get isEmpty(): boolean {
    return this.#tails.size === 0;
  }

  get hasCapacity(): boolean {
    return this.#waiting.size < targetSends && this.#bytes < this.#settings.maxBufferBytes / 2;
  }

  /** Whether a record must queue here even though it is encoded. */
  isBlocked(record: ProducerRecord): boolean {
    return this.#tails.size > 0 && this.#tails.has(record?.topic);
  }

  /** Throws OVERLOADED if the queue is full. Call it before a codec starts, and so takes memory. */
  checkRoom(): void {
    if (this.#bytes < this.#settings.maxBufferBytes) return;
    this.#fullError ??= bufferFullError(this.#settings.maxBufferBytes);
    throw this.#fullError;
  }

  /** Calls `append` once the records are encoded, it is their turn and the accumulator has room. */
  add<Result>(
    send: EncodingSend,
    append: (records: readonly ProducerRecord[]) => Result | Promise<Result>,
  ): Promise<Result> {
    const { topics } = send;
    const earlier = Promise.all(topics.map((topic) => Promise.resolve(this.#tails.get(topic))));
    // The wrapper lets the next send go without waiting for this one's acknowledgement.
    const appended = this.#awaitTurn(send, earlier).then((records) => {
      if (this.#closeReason !== undefined) throw this.#closeReason;
      return { result: append(records) };
    });
    const tail: Promise<void> = Promise.allSettled([earlier, appended]).then(() => {
      for (const topic of topics) if (this.#tails.get(topic) === tail) this.#tails.delete(topic);
    });
    for (const topic of topics) this.#tails.set(topic, tail);
    return appended.then(({ result }) => result);
  }

  async awaitCapacity(): Promise<void> {
    if (!this.hasCapacity)
      await new Promise<void>((resolve) => this.#capacityWaiters.push(resolve));
    await this.#accumulator.awaitCapacity();
  }

  /** Resolves when the sends that are here now have reached the accumulator or failed. */
  flush(): Promise<unknown> {
    return Promise.all(this.#tails.values());
  }

  close(error: HighwaterError): void {
    this.#closeReason ??= error;
    for (const fail of this.#waiting) fail(error);
  }

  async #awaitTurn(
    { topics, bytes: knownBytes, records, signal }: EncodingSend,
    earlier: Promise<unknown>,
  ): Promise<readonly ProducerRecord[]> {
    const bytes = sendOverheadBytes + (knownBytes ?? this.#recordBytes);
    const encoded = records.then((all) => {
      if (all.length === 1 && knownBytes === undefined)
        this.#recordBytes = Math.min(
          estimateRecordBytes(all[0] as ProducerRecord),
          2 * this.#recordBytes + sendOverheadBytes,
        );
      return all;
    });
    const {
      promise: turn,
      resolve,
      reject: fail,
    } = Promise.withResolvers<readonly ProducerRecord[]>();
    Promise.all([encoded, earlier])
      .then(() => this.#accumulator.awaitCapacity())
      .then(() => resolve(encoded), fail);
    const timer = this.#startTimeout(topics, fail);
    this.#waiting.add(fail);
    this.#bytes += bytes;
    try {
      return await (signal === undefined ? turn : raceAbort(turn, signal, () => undefined));
    } finally {
      timer.cancel();
      this.#waiting.delete(fail);
      this.#bytes -= bytes;
      if (this.hasCapacity) for (const resolve of this.#capacityWaiters.splice(0)) resolve();
    }
  }

  /** Warns after `stallMs`, and fails the send after its delivery timeout. */
  #startTimeout([topic]: readonly string[], fail: (error: HighwaterError) => void): Timer {
    const { deliveryTimeoutMs } = this.#settings;
    const expireAfter = (ms: number) => this.#clock.after(ms, () => fail(timeoutError()));
    if (deliveryTimeoutMs <= stallMs) return expireAfter(deliveryTimeoutMs);
    let timer = this.#clock.after(stallMs, () => {
      timer = expireAfter(deliveryTimeoutMs - stallMs);
      const message = `A send to ${topic} is still waiting for an asynchronous codec or for buffer memory, and fails after deliveryTimeoutMs (${deliveryTimeoutMs}).`;
      this.#log.warnPeriodically('HIGHWATER_SEND_STALLED', message, { topic });
    });
    return { cancel: () => timer.cancel() };
  }
}

function timeoutError(): HighwaterError {
  return new HighwaterError(
    'DEADLINE_EXCEEDED',
    'delivery timed out while waiting for an asynchronous codec or for buffer memory',
    { outcome: 'not-written' },
  );
}
