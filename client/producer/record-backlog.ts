/**
 * Records that are not in a batch yet, because they wait for memory, for a metadata lookup or for
 * the next time slice.
 *
 * Invariant: no record overtakes one that was sent to the same partition earlier.
 */

import type { Acks } from '../../proto/model/acks.ts';
import type { LockGuard } from '../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { Queue } from '../../proto/model/primitives/queue.ts';
import { forwardAbort } from '../../proto/runtime/abort.ts';
import type { ClientContext } from '../context/client-context.ts';
import { awaitTopic } from '../context/topic-lookup.ts';
import type { ProducerRecord } from '../records/producer-record.ts';
import type { OpenBatch } from './partition-producer.ts';

/** The batch that records were appended to, and the index of the first. */
export interface AppendResult {
  readonly open: OpenBatch;
  readonly index: number;
}

/** Connects backlogged records to the call that sent them. */
export interface SendCallbacks {
  readonly acks: Acks;
  readonly guard?: LockGuard | undefined;
  /** Returns an error if the record is invalid or the call was aborted. */
  validate(record: ProducerRecord): HighwaterError | undefined;
  onAppended(result: AppendResult): void;
  /** `count` records failed before reaching a batch. */
  onFailed(error: HighwaterError, count: number): void;
}

/** The records of one call. */
export interface PendingSend extends SendCallbacks {
  readonly records: readonly ProducerRecord[];
  /** The delivery deadline. If undefined, each record's timeout starts when it is reached. */
  readonly deadlineMs: number | undefined;
  /** The time of the call, used for records without a timestamp. */
  readonly wallMs: number;
  /** Set if all records must go into one exclusive batch. */
  readonly atomic?: { readonly expectedOffset: Offset | undefined } | undefined;
}

export interface BacklogEntry {
  readonly send: PendingSend;
  /** Index of the next record to append. */
  next: number;
  /** Size of the backlog's own copy. 0 for `sendBatch`, whose records are not copied. */
  readonly bytes: number;
  /** The metadata lookup is done, so a partition that is still missing is an error. */
  isLookedUp?: boolean;
}

/** A topic or partition that is missing from the cached metadata. */
export interface LookupTarget {
  readonly topic: string;
  /** Undefined if the topic itself is missing. */
  readonly partition?: number | undefined;
}

/** Unambiguous, because topic names cannot contain a slash. */
function lookupKey({ topic, partition }: LookupTarget): string {
  return partition === undefined ? topic : `${topic}/${partition}`;
}

export class RecordBacklog {
  readonly #queue = new Queue<BacklogEntry>();
  /** Entries whose lookup has finished. They go first, because they predate those in `#queue`. */
  readonly #resolved = new Queue<BacklogEntry>();
  readonly #byLookup = new Map<string, BacklogEntry[]>();
  /** Pending flushes, each with the number of entries still ahead of it. */
  #flushes: { left: number; readonly resolve: () => void }[] = [];
  #lookupWaiters: { readonly name: string; readonly resolve: () => void }[] = [];
  #bytes = 0;

  /** Ignores entries that wait for a lookup. */
  get isEmpty(): boolean {
    return this.#queue.length === 0 && this.#resolved.length === 0;
  }

  /** Memory held by copied records. */
  get bytes(): number {
    return this.#bytes;
  }

  get first(): BacklogEntry | undefined {
    return this.#resolved.at(0) ?? this.#queue.at(0);
  }

  push(entry: BacklogEntry): void {
    this.#bytes += entry.bytes;
    this.#queue.push(entry);
  }

  /** Removes the first entry, once all its records have been processed. */
  shift(): void {
    const done = this.#resolved.shift() ?? this.#queue.shift();
    this.#bytes -= done?.bytes ?? 0;
    if (this.#flushes.length === 0) return;
    for (const flush of this.#flushes) flush.left--;
    for (const flush of this.#flushes) if (flush.left <= 0) flush.resolve();
    this.#flushes = this.#flushes.filter((flush) => flush.left > 0);
  }

  /**
   * Fails expired records, leaving their entries empty. Returns true while a lookup is in flight.
   */
  expire(nowMs: number): boolean {
    for (const queue of [this.#resolved, this.#queue])
      failExpired(queue, nowMs, 'waiting for buffer memory');
    // A lookup has a full timeout of its own, but a record may have spent part of its time already.
    for (const [name, queue] of this.#byLookup)
      failExpired(queue, nowMs, `looking up ${JSON.stringify(name)}`);
    return this.#byLookup.size > 0;
  }

  /**
   * Returns the in-flight lookup that a record must queue behind, if any. If both its partition and
   * its topic are being looked up, the partition lookup is the older one.
   */
  pendingLookup({ topic, partition }: LookupTarget): LookupTarget | undefined {
    if (this.#byLookup.size === 0) return undefined;
    return [{ topic, partition }, { topic }].find((target) =>
      this.#byLookup.has(lookupKey(target)),
    );
  }

  /** Parks an entry until `completeLookup`. Returns true if the caller must start the lookup. */
  parkForLookup(target: LookupTarget, entry: BacklogEntry): boolean {
    this.#bytes += entry.bytes;
    const others = this.#byLookup.get(lookupKey(target));
    if (others === undefined) this.#byLookup.set(lookupKey(target), [entry]);
    else others.push(entry);
    return others === undefined;
  }

  /** Requeues the entries that waited for a lookup, or fails them with `error`. */
  completeLookup(target: LookupTarget, error: HighwaterError | undefined): void {
    const name = lookupKey(target);
    const entries = this.#byLookup.get(name);
    if (entries === undefined) return;
    this.#byLookup.delete(name);
    for (const entry of entries) {
      entry.isLookedUp = true;
      if (error === undefined) this.#resolved.push(entry);
      else this.#fail(entry, error);
    }
    if (error === undefined) for (const flush of this.#flushes) flush.left += entries.length;
    const finished = this.#lookupWaiters.filter((waiter) => waiter.name === name);
    this.#lookupWaiters = this.#lookupWaiters.filter((waiter) => waiter.name !== name);
    for (const waiter of finished) waiter.resolve();
  }

  /** Resolves when all records now in the backlog have been appended or have failed. */
  async flush(): Promise<void> {
    // An entry may pass through the queue, wait for a lookup, and then pass through again.
    await this.#awaitQueued();
    const names = [...this.#byLookup.keys()];
    // A lookup may have completed during the wait above.
    if (names.length === 0 && this.#resolved.length === 0) return;
    await Promise.all(
      names.map(
        (name) => new Promise<void>((resolve) => this.#lookupWaiters.push({ name, resolve })),
      ),
    );
    await this.#awaitQueued();
  }

  /** Resolves when all currently queued entries have been processed. */
  async #awaitQueued(): Promise<void> {
    if (this.isEmpty) return;
    const left = this.#resolved.length + this.#queue.length;
    await new Promise<void>((resolve) => this.#flushes.push({ left, resolve }));
  }

  close(error: HighwaterError): void {
    const entries = [...this.#resolved, ...this.#queue, ...[...this.#byLookup.values()].flat()];
    this.#resolved.clear();
    this.#queue.clear();
    this.#byLookup.clear();
    for (const entry of entries) this.#fail(entry, error);
    for (const { resolve } of [...this.#flushes, ...this.#lookupWaiters]) resolve();
    this.#flushes = [];
    this.#lookupWaiters = [];
  }

  #fail({ send, next, bytes }: BacklogEntry, error: HighwaterError): void {
    this.#bytes -= bytes;
    send.onFailed(error, send.records.length - next);
  }
}

function failExpired(
  queue: Queue<BacklogEntry> | readonly BacklogEntry[],
  nowMs: number,
  activity: string,
): void {
  for (let at = 0; at < queue.length; at++) {
    const entry = queue.at(at) as BacklogEntry;
    const { send, next } = entry;
    if (send.deadlineMs === undefined || next === send.records.length) continue;
    // Later entries have later deadlines.
    if (send.deadlineMs > nowMs) return;
    entry.next = send.records.length;
    const message = `delivery timed out while ${activity}`;
    const error = new HighwaterError('DEADLINE_EXCEEDED', message, { outcome: 'not-written' });
    send.onFailed(error, send.records.length - next);
  }
}

/** Looks up a topic or partition, retrying until the timeout. Returns the error, if it fails. */
export async function lookUpTopic(
  context: ClientContext,
  { topic, partition }: LookupTarget,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<HighwaterError | undefined> {
  const abort = new AbortController();
  let hasTimedOut = false;
  const timer = context.runtime.clock.after(timeoutMs, () => {
    hasTimedOut = true;
    abort.abort();
  });
  const stopListening = forwardAbort(abort, signal);
  let last: HighwaterError | undefined;
  try {
    for (;;) {
      try {
        await awaitTopic(context, topic, { partition, signal: abort.signal });
        return undefined;
      } catch (caught) {
        const error = HighwaterError.from(caught);
        if (hasTimedOut) return lookupTimeoutError({ topic, partition }, last);
        if (!error.retriable || signal.aborted) return error;
        last = error;
      }
    }
  } finally {
    timer.cancel();
    stopListening();
  }
}

function lookupTimeoutError(
  target: LookupTarget,
  last: HighwaterError | undefined,
): HighwaterError {
  const kind = target.partition === undefined ? 'topic' : 'partition';
  const detail = last === undefined ? '' : `; last error: ${last.message}`;
  return new HighwaterError(
    'DEADLINE_EXCEEDED',
    `timed out looking up ${kind} ${JSON.stringify(lookupKey(target))}${detail}`,
    { outcome: 'not-written', ...(last === undefined ? {} : { cause: last }) },
  );
}
