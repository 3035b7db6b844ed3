/**
 * Writes records. A record sent to an idle leader leaves at once; under load records gather into
 * batches and batches into messages. Retries keep the order and never double a record; a send fails as
 * not written only if that is certain. Awaiting `send` is all the backpressure that is needed.
 */
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { loadCompression } from '../../proto/records/compression/codecs.ts';
import type { ClientContext } from '../client-context.ts';
import { invalidRequest, validateList, validateOffset, validateOptions } from '../validation.ts';
import { abortError, raceAbort, type StartedWork, waitForCallback } from '../waiting.ts';
import { type BarrierResult, barrierOf } from './barrier.ts';
import type { WaitingGroup } from './batch-waiters.ts';
import { BulkWriter } from './bulk-writer.ts';
import { capturePromise } from './captured-promise.ts';
import type { Leaders } from './leaders.ts';
import type { ProducerIdentities } from './producer-identity.ts';
import {
  type ProducerOptions,
  type ProducerSettings,
  producerSettings,
} from './producer-options.ts';
import type { Receipt } from './receipt.ts';
import {
  faultOf,
  levelOf,
  type ProducerRecord,
  type SendBatchOptions,
  type SendOptions,
} from './record.ts';
import type { RecordBuffer } from './record-buffer.ts';
import { SendGroup, type SentBatch } from './send-group.ts';
import type { StoredLimits, WantedLevel } from './stored-level.ts';
import { askForTopic } from './topic-question.ts';
import { UnresolvedBatches } from './unresolved-batches.ts';
import type { SentRecords, UnknownPlace, WaitingLine } from './waiting-line.ts';
import { createWriting } from './writing.ts';
import type { WrittenTopics } from './written-topics.ts';

export class Producer implements AsyncDisposable {
  readonly #parts: ClientContext;
  readonly #options: ProducerSettings;
  readonly #buffer: RecordBuffer;
  readonly #line: WaitingLine;
  readonly #leaders: Leaders;
  readonly #topics: WrittenTopics;
  readonly #identities: ProducerIdentities;
  readonly #unresolved = new UnresolvedBatches();
  readonly #stopWatching: () => void;
  readonly #stop = new AbortController();
  readonly #onClosed: () => void;
  /** Why nothing more is sent. */
  #refusal: HighwaterError | undefined;
  #isCodecLoaded: boolean;
  #closing: Promise<void> | undefined;

  constructor(parts: ClientContext, options: ProducerOptions, onClosed: () => void) {
    this.#parts = parts;
    this.#options = producerSettings(options);
    this.#onClosed = onClosed;
    this.#isCodecLoaded = this.#options.compression === 'none';
    const writing = createWriting(parts, options, {
      unresolved: this.#unresolved,
      isCodecLoaded: () => this.#isCodecLoaded,
      placeWanted: (place) => void this.#resolvePlace(place),
    });
    this.#identities = writing.identities;
    this.#leaders = writing.leaders;
    this.#topics = writing.topics;
    this.#buffer = writing.buffer;
    this.#line = writing.line;
    this.#stopWatching = parts.metadata.onChange(() => {
      this.#topics.refresh();
      this.#leaders.refresh();
    });
    if (!this.#isCodecLoaded) void this.#loadCodec();
  }

  /** Bytes of memory that records under way hold. */
  get bufferedBytes(): number {
    return this.#buffer.bytesHeld;
  }

  /**
   * Sends one record. Resolves when the level is reached. Rejects with an error whose `outcome` says
   * whether the record may have been written.
   */
  send(record: ProducerRecord, options?: SendOptions): Promise<Receipt> {
    const signal = options?.signal;
    const waiting = capturePromise();
    let begun: StartedWork | undefined;
    try {
      this.#check(record, signal);
      const acks = levelOf(options, this.#options.acks, 'send');
      const placing = this.#buffer.place(record, acks);
      if (typeof placing === 'string') {
        this.#buffer.wait(
          {
            acks,
            faultOf: () => (signal?.aborted === true ? abortError(signal) : undefined),
            placed: ({ open, index }) => {
              begun = open.batch;
              open.awaitOne(index, waiting);
            },
            failed: waiting.reject,
          },
          record,
          placing,
        );
      } else {
        begun = placing.open.batch;
        placing.open.awaitOne(placing.index, waiting);
      }
    } catch (caught) {
      waiting.reject(HighwaterError.from(caught));
      return waiting.promise;
    }
    if (signal === undefined) return waiting.promise;
    return raceAbort(waiting.promise, signal, () => begun);
  }

  /**
   * Sends many records with one promise; it rejects if any of them fails. Very many are put into batches
   * over several turns: the event loop is never held up for long, and nothing that is sent later overtakes.
   * The bytes of the records must not change until the promise settles.
   */
  async sendBatch(
    records: readonly ProducerRecord[],
    options: SendBatchOptions = {},
  ): Promise<SentBatch> {
    const acks = levelOf(options, this.#options.acks, 'sendBatch');
    validateList(records, 'sendBatch');
    const group = new SendGroup(records.length);
    const { signal, expectedOffset } = options;
    const expected = expectedOffset === undefined ? undefined : validateOffset(expectedOffset);
    if (expected !== undefined && records.length === 0)
      throw invalidRequest('expectedOffset: without a record there is no partition to compare');
    if (expected !== undefined && acks === 'none')
      throw invalidRequest('expectedOffset: at acks none nobody would say whether it held');
    const isAtomic = options.atomic === true || expected !== undefined;
    if (isAtomic) for (const record of records) this.#check(record, signal);
    if (this.#refusal !== undefined) {
      group.failed(this.#refusal, records.length);
    } else {
      const together = isAtomic ? { expectedOffset: expected } : undefined;
      this.#placeAll({ records: [...records], acks, together }, signal, group);
    }
    if (signal === undefined) return group.promise;
    return raceAbort(group.promise, signal, () => group.begun);
  }

  /** For many records in a row: no promise for each, errors at the next write and at the flush. */
  writer(options: Pick<SendOptions, 'acks'> = {}): BulkWriter {
    return new BulkWriter(
      {
        clock: this.#parts.runtime.clock,
        place: (record, acks, group) => this.#place(record, acks, group),
        flush: () => this.flush(),
      },
      levelOf(options, this.#options.acks, 'writer'),
    );
  }

  /** Resolves when there is room for another record. For senders that do not await `send`. */
  ready(): Promise<void> {
    return this.#buffer.roomy();
  }

  /** Resolves when everything sent before has its outcome, good or bad. */
  async flush(options: { readonly signal?: AbortSignal } = {}): Promise<void> {
    const { signal } = validateOptions(options, 'flush');
    const flushed = this.#flush();
    await (signal === undefined ? flushed : raceAbort(flushed, signal));
  }

  /**
   * Flushes, then waits until everything acknowledged so far is stored by so many replicas or at a
   * level; tells for each partition how far that came in time. Rejects with ACK_TIMEOUT where not even
   * the flush was over by then.
   */
  barrier(wanted: WantedLevel & StoredLimits): Promise<readonly BarrierResult[]> {
    const host = { flush: () => this.#flush(), leaders: this.#leaders };
    return barrierOf(this.#parts, host, wanted);
  }

  /**
   * Waits a bounded time for what is under way, then fails the rest with CLOSED; each says whether it
   * may have been written. Always returns.
   */
  close(options: { readonly timeoutMs?: number } = {}): Promise<void> {
    this.#closing ??= this.#close(options.timeoutMs ?? this.#options.closeTimeoutMs);
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #flush(): Promise<void> {
    await this.#line.passed();
    await this.#unresolved.over();
  }

  async #close(timeoutMs: number): Promise<void> {
    const closed = new HighwaterError('CLOSED', 'the producer is closed');
    const { clock } = this.#parts.runtime;
    this.#refusal ??= closed;
    await waitForCallback({ clock, deadlineMs: clock.now() + timeoutMs }, (end) => {
      void this.#flush().then(() => this.#leaders.finish().then(end));
      return () => undefined;
    });
    this.#end(closed);
    this.#onClosed();
  }

  #end(error: HighwaterError): void {
    this.#stop.abort();
    this.#stopWatching();
    this.#identities.close();
    this.#buffer.close(error);
    this.#leaders.close(error);
  }

  /** What was sent before a close is placed all the same. */
  #placeAll(
    sent: Pick<SentRecords, 'records' | 'acks' | 'together'>,
    signal: AbortSignal | undefined,
    group: SendGroup,
  ): void {
    this.#buffer.placeAll({
      ...sent,
      faultOf: (record) =>
        signal?.aborted === true ? abortError(signal) : (group.lateness ?? faultOf(record)),
      placed: ({ open, index }) => {
        group.begun ??= open.batch;
        open.awaitGroup(index, group);
      },
      failed: (error, count) => group.failed(error, count),
    });
  }

  /** Puts a record of a group into a batch; a promise if the next one has to wait for room. */
  #place(record: ProducerRecord, acks: Acks, group: WaitingGroup): Promise<void> | undefined {
    this.#check(record, undefined);
    const placing = this.#buffer.place(record, acks);
    if (typeof placing !== 'string') {
      placing.open.awaitGroup(placing.index, group);
      return undefined;
    }
    this.#buffer.wait(
      {
        acks,
        faultOf: () => undefined,
        placed: ({ open, index }) => open.awaitGroup(index, group),
        failed: (error) => group.failed(error, 1),
      },
      record,
      placing,
    );
    return this.#buffer.hasRoom ? undefined : this.#buffer.roomy();
  }

  #check(record: ProducerRecord, signal: AbortSignal | undefined): void {
    if (signal?.aborted === true) throw abortError(signal);
    const fault = this.#refusal ?? faultOf(record);
    if (fault !== undefined) throw fault;
  }

  async #resolvePlace(place: UnknownPlace): Promise<void> {
    const { deliveryTimeoutMs } = this.#options;
    const error = await askForTopic(this.#parts, place, deliveryTimeoutMs, this.#stop.signal);
    this.#buffer.placeResolved(place, error);
  }

  async #loadCodec(): Promise<void> {
    try {
      await loadCompression(this.#options.compression);
      this.#isCodecLoaded = true;
      for (const partition of this.#leaders.partitions()) partition.wake();
    } catch (caught) {
      const error = HighwaterError.from(caught);
      this.#refusal ??= error;
      this.#end(error);
    }
  }
}
