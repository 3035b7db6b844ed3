/** `consumer.run`: records to handlers, errors to retries and the dead-letter topic, ends to whoever waits. */
import { isTopicName, topicNameExpected } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClientContext } from '../client-context.ts';
import { Producer } from '../producer/producer.ts';
import type { ProducerRecord } from '../producer/record.ts';
import type { ReadRecord } from '../reader/read-record.ts';
import {
  formatValue,
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateOptions,
} from '../validation.ts';
import { sleep, untilAborted, waitForCallback } from '../waiting.ts';
import type { ConsumerParts } from './consumer-parts.ts';
import { type DeadLetterOptions, deadLettersOf, reasonOf } from './dead-letter.ts';
import { HandlerLanes } from './handler-lanes.ts';
import type { Delivery } from './record-source.ts';

/**
 * Handles one record; resolving says that it is handled. A consumer that closes waits for it, and aborts the
 * signal when `closeTimeoutMs` is over: to give up earlier, listen to what made you close.
 */
export type RecordHandler = (record: ReadRecord, signal: AbortSignal) => Promise<void> | void;

export interface RunOptions {
  /** Keys side by side, records of a key in order; one at a time by default. */
  readonly concurrency?: { readonly byKey: number };
  readonly deadLetter?: DeadLetterOptions;
}

/** A run that was begun. */
export interface Run {
  /** Handlers end in any order: that one is done says nothing of the records before. */
  readonly isSideBySide: boolean;
  /** Records that handlers have in hand, when the run has ended those that it did not wait for. */
  atWork(): readonly ReadRecord[];
  /** Resolves after `stop`, or with its consumer; rejects with what ended the run otherwise. */
  readonly ended: Promise<void>;
  /** Begins no further record; resolves once those under way are done. */
  stop(): Promise<void>;
}

const lanesMax = 10_000;
const retryPauseMsDefault = 100;

/** Begins to hand records to the handler. */
export function runHandlers(
  clientParts: ClientContext,
  parts: ConsumerParts,
  handler: RecordHandler,
  options: RunOptions,
): Run {
  if (typeof handler !== 'function')
    throw invalidRequest(
      `run ${formatValue(handler)}: expected a function that handles one record`,
    );
  checkRunOptions(options);
  const lanesWanted = validateCount(options.concurrency?.byKey ?? 1, 1, 'concurrency.byKey');
  const attempts = new HandlerAttempts(clientParts, parts, handler, options.deadLetter);
  const { clock } = clientParts.runtime;
  const { releaseTimeoutMs } = parts.settings;
  const hasDeadLetters = options.deadLetter !== undefined;
  let failed: { readonly error: unknown } | undefined;
  const lanes = new HandlerLanes({
    lanes: Math.min(lanesMax, lanesWanted),
    waitingBytesMax: parts.settings.prefetchBytesMax,
    turns: parts.source.turns,
    handle: (delivery, isOver) => attempts.handle(delivery, isOver),
    onRearranged: () => attempts.endPauses(),
    onFailure: (error, delivery) => {
      // Of a run that has failed already nobody waits for records, but the next one may.
      if (failed !== undefined || (hasDeadLetters && isElsewhere(delivery))) return;
      // A handler that was told to give up has not failed; its record is not committed.
      const isGivenUp = parts.signal.aborted || (hasDeadLetters && parts.source.isFinished);
      if (!isGivenUp) failed = { error };
      parts.source.interrupt();
      void lanes.stop();
    },
  });
  const run = async (): Promise<void> => {
    parts.runs(lanes);
    try {
      for (;;) {
        const delivery = await parts.source.nextRecord();
        if (delivery === undefined) break;
        await lanes.push(delivery);
        if (failed !== undefined) break;
      }
    } catch (error) {
      failed ??= { error };
    } finally {
      // Handlers that are still at work when the consumer is gone are left to themselves, and so are those that
      // would keep a failure from ever being told.
      const atLatest = failed === undefined ? [] : [sleep(clock, releaseTimeoutMs, parts.signal)];
      await untilAborted(Promise.race([lanes.stop(), ...atLatest]), parts.signal);
      await parts.commitUnasked();
      await attempts.close();
      parts.runs(undefined);
    }
    if (failed === undefined) return;
    parts.source.goOn();
    parts.rewind();
    throw failed.error;
  };
  return {
    isSideBySide: lanesWanted > 1,
    atWork: () => lanes.atWork(),
    ended: run(),
    stop: () => lanes.stop(),
  };
}

/** A mistake here would be met only by the first record that fails, or by nobody. */
function checkRunOptions(options: RunOptions): void {
  rejectUnknownOptions(
    validateOptions(options, 'run'),
    { concurrency: true, deadLetter: true },
    'run',
  );
  const { concurrency, deadLetter } = options;
  if (concurrency !== undefined)
    rejectUnknownOptions(
      validateOptions(concurrency, 'concurrency'),
      { byKey: true },
      'concurrency',
    );
  if (deadLetter === undefined) return;
  const { topic, retries = 0, retryPauseMs = 0 } = validateOptions(deadLetter, 'deadLetter');
  rejectUnknownOptions(
    deadLetter,
    { topic: true, retries: true, retryPauseMs: true },
    'deadLetter',
  );
  if (typeof topic !== 'string' || !isTopicName(topic))
    throw invalidRequest(`deadLetter.topic ${formatValue(topic)}: expected ${topicNameExpected}`);
  validateCount(retries, 0, 'deadLetter.retries');
  validateCount(retryPauseMs, 0, 'deadLetter.retryPauseMs');
}

/** The record has gone to another member, or is handed out here anew. */
function isElsewhere({ owned, tracker }: Delivery<ReadRecord>): boolean {
  return owned.isClosed || owned.tracker !== tracker;
}

/** One record, as often as the options allow; then its copy to the dead-letter topic. */
class HandlerAttempts {
  readonly #clientParts: ClientContext;
  readonly #parts: ConsumerParts;
  readonly #handler: RecordHandler;
  readonly #deadLetter: DeadLetterOptions | undefined;
  /** Between two attempts: whether there is to be another, and what ends the pause. */
  readonly #pauses = new Map<() => boolean, () => void>();
  #producer: Producer | undefined;

  constructor(
    clientParts: ClientContext,
    parts: ConsumerParts,
    handler: RecordHandler,
    deadLetter: DeadLetterOptions | undefined,
  ) {
    this.#clientParts = clientParts;
    this.#parts = parts;
    this.#handler = handler;
    this.#deadLetter = deadLetter;
  }

  async handle({ item }: Delivery<ReadRecord>, isOver: () => boolean): Promise<void> {
    const { signal, source } = this.#parts;
    const { retries = 0, retryPauseMs = retryPauseMsDefault } = this.#deadLetter ?? {};
    // While its consumer closes, what a handler needs may close too: the next member tries again. So does whoever
    // has got the record meanwhile, and it may be handled there by now.
    const isLeftToNext = (): boolean => source.isFinished || isOver();
    for (let attempt = 0; ; attempt++) {
      try {
        await this.#handler(item, signal);
        return;
      } catch (error) {
        if (this.#deadLetter === undefined || isLeftToNext()) throw error;
        if (attempt >= retries) return this.#giveUp(item, error, this.#deadLetter);
        await this.#pause(retryPauseMs, isLeftToNext);
        if (isLeftToNext()) throw error;
      }
    }
  }

  /** Nobody waits for an attempt that will not be made: neither who closes nor the next member. */
  endPauses(): void {
    for (const [isLeftToNext, end] of this.#pauses) if (isLeftToNext()) end();
  }

  async #pause(ms: number, isLeftToNext: () => boolean): Promise<void> {
    const { clock } = this.#clientParts.runtime;
    const bounds = { clock, deadlineMs: clock.now() + ms, signal: this.#parts.signal };
    await waitForCallback(bounds, (end) => {
      this.#pauses.set(isLeftToNext, end);
      return () => this.#pauses.delete(isLeftToNext);
    });
  }

  /** Gives up what is on its way to the dead-letter topic once the consumer is gone. */
  async close(): Promise<void> {
    await this.#producer?.close(this.#parts.signal.aborted ? { timeoutMs: 0 } : {});
  }

  /**
   * The record counts as handled only once its copy is as safe as records can be. One that was read from the
   * dead-letter topic is there already: copies of copies would never end.
   */
  async #giveUp(record: ReadRecord, error: unknown, { topic }: DeadLetterOptions): Promise<void> {
    const { settings } = this.#parts;
    if (record.topic !== topic) await this.#copy(record, error, topic);
    const { topic: from, partition, offset } = record;
    settings.onEvent({ kind: 'dead-letter', topic: from, partition, offset, error });
  }

  async #copy(record: ReadRecord, error: unknown, topic: string): Promise<void> {
    const { settings } = this.#parts;
    this.#producer ??= new Producer(this.#clientParts, { acks: 'all' }, () => undefined);
    try {
      await sendFirstThatFits(
        this.#producer,
        deadLettersOf(record, error, { topic, group: settings.group }),
      );
    } catch (caught) {
      throw new HighwaterError(
        HighwaterError.from(caught).code,
        `the dead-letter topic ${topic} took no copy of what failed with ${reasonOf(error)}`,
        {
          cause: caught,
          facts: { topic },
        },
      );
    }
  }
}

async function sendFirstThatFits(
  producer: Producer,
  [copy, ...shorter]: readonly ProducerRecord[],
): Promise<void> {
  if (copy === undefined) return;
  try {
    await producer.send(copy);
  } catch (caught) {
    const isTooLarge = HighwaterError.from(caught).code === 'RECORD_TOO_LARGE';
    if (!isTooLarge || shorter.length === 0) throw caught;
    await sendFirstThatFits(producer, shorter);
  }
}
