/** The terms of queue delivery that clients and brokers share. */

import type { Offset } from './offset.ts';

/** The header with a record's due time, in epoch milliseconds as decimal text. */
export const deliverAtHeader = 'highwater.deliver-at';

/** Begins the names of the headers that say where a dead letter came from, and why. */
export const deadLetterHeaderPrefix = 'highwater.dead-letter.';
/** Like `deadLetterHeaderPrefix`, for the headers that Kafka's share groups write. */
export const kafkaDeadLetterHeaderPrefix = '__dlq.errors.';

/** A queue's dead letter keeps this many characters of its reason. */
export const maxReasonLength = 256;
/** A dead letter keeps this many characters of its stack trace. */
export const maxStackLength = 4_096;

/** How long a new leader keeps records for the worker that holds them, unless locks are shorter. */
export const reclaimGraceMs = 15_000;

export function isDeadLetterHeader({ key }: { readonly key: string }): boolean {
  return key.startsWith(deadLetterHeaderPrefix) || key.startsWith(kafkaDeadLetterHeaderPrefix);
}

/** The key of a dead letter that has none of its own and needs one. No other record has the same. */
export function deadLetterKey(topic: string, partition: number, offset: number | bigint): string {
  return `${topic}/${partition}@${offset}`;
}

/**
 * What becomes of an acquired record.
 *
 * - `accept` finishes it.
 * - `release` retries it after the backoff, unless that was its last attempt.
 * - `reject` makes it a dead letter.
 * - `renew` restarts its lock.
 * - `return` makes it ready, at once or after a delay, without counting the attempt.
 */
export type AcknowledgeType = 'accept' | 'release' | 'reject' | 'renew' | 'return';

/** Consecutive offsets, including both ends. */
export interface OffsetRange {
  readonly firstOffset: Offset;
  readonly lastOffset: Offset;
}

export interface AcquiredRange extends OffsetRange {
  /** 1 for the first delivery. */
  readonly attempt: number;
}

export interface Acknowledgement extends OffsetRange {
  readonly type: AcknowledgeType;
  /** Unless 0, only this attempt is meant, and not a later one by the same worker. */
  readonly attempt?: number;
  /** The number that the worker gave to the delivery. A new leader requires it. */
  readonly delivery?: number | undefined;
  /** For a release: replaces the queue's backoff. For a return: postpones the record. */
  readonly delayMs?: number | undefined;
  /** For a release or rejection: goes into the dead letter. */
  readonly reason?: string;
  /** Like `reason`, for a stack trace. */
  readonly stack?: string | undefined;
}

/** Records that a worker acknowledged but did not hold. */
export interface RefusedRange extends OffsetRange {
  readonly code: 'RECORD_FINISHED' | 'RECORD_NOT_ACQUIRED';
}

/** Unfinished records that were deleted from the log. Finished ones may lie between them. */
export interface DroppedRecords extends OffsetRange {
  readonly count: number;
}
