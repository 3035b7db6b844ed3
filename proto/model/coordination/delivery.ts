/** The terms of queue delivery that clients and brokers share. */

import type { Offset } from '../offset.ts';

/** The header with a record's due time, in epoch milliseconds as decimal text. */
export const deliverAtHeader = 'highwater.deliver-at';

/** Parses that header. A malformed one gives 0, or no delay, because the record could never be delivered otherwise. */
export function parseDueMs(value: Buffer | string | null | undefined): number {
  const text = (typeof value === 'string' ? value : value?.toString('latin1', 0, 17)) ?? '';
  return /^\d{1,16}$/.test(text) ? Math.min(Number(text), Number.MAX_SAFE_INTEGER) : 0;
}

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

/**
 * Whether a header is copied into a dead letter, and back out of it. An earlier letter's explanation is
 * not. Nor is the due time: a record can fail before it, and a topic refuses one beyond its retention.
 */
export function isCopiedHeader({ key }: { readonly key: string }): boolean {
  return !(
    key.startsWith(deadLetterHeaderPrefix) ||
    key.startsWith(kafkaDeadLetterHeaderPrefix) ||
    key === deliverAtHeader
  );
}

/** The headers of a dead letter's copy in its original partition. Other queues skip such a record. */
export const redriveHeaders = {
  /** The queue or consumer group that the copy is for. */
  group: 'highwater.redrive.group',
  /** The record that died, as `TOPIC/PARTITION@OFFSET`. */
  origin: 'highwater.redrive.origin',
} as const;

/** Turns a dead letter's headers into those of its copy. The new ones come first, where a broker always looks. */
export function toRedriveHeaders(
  headers: readonly { readonly key: string; readonly value: Buffer | null }[],
): [string, Buffer | string | null][] {
  const fact = (name: string) =>
    headers.findLast(({ key }) => key === deadLetterHeaderPrefix + name)?.value?.toString();
  const { group, origin } = redriveHeaders;
  const kept = headers
    .filter((header) => isCopiedHeader(header) && header.key !== group && header.key !== origin)
    .map(({ key, value }): [string, Buffer | null] => [key, value]);
  return [
    [group, fact('group') ?? null],
    [origin, `${fact('topic')}/${fact('partition')}@${fact('offset') ?? ''}`],
    ...kept,
  ];
}

/** Appended to a queue's name, it names the group whose offsets say which dead letters are settled. */
export const redriveGroupSuffix = '.redrive';

/** Whether a group holds the settled dead letters of one of these queues. */
export function isRedriveGroup(group: string, queues: { has(name: string): boolean }): boolean {
  return (
    group.endsWith(redriveGroupSuffix) && queues.has(group.slice(0, -redriveGroupSuffix.length))
  );
}

/** Limits on one page of listed jobs. Longer keys and values are truncated to `maxFieldBytes`. */
export const jobPageLimits = {
  maxJobs: 1_000,
  maxBytes: 1024 * 1024,
  maxFieldBytes: 64 * 1024,
} as const;

/** Copies a job's key and value for a listing, so that it does not retain their batch. */
export function listedContent(key: Buffer | null, value: Buffer | null) {
  const { maxFieldBytes } = jobPageLimits;
  const copy = (field: Buffer | null) =>
    field === null ? undefined : Buffer.from(field.subarray(0, maxFieldBytes));
  const isTruncated = Math.max(key?.length ?? 0, value?.length ?? 0) > maxFieldBytes;
  return { key: copy(key), value: copy(value), isTruncated };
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
  /** For a renewal: the worker has not started the records. */
  readonly isPrefetched?: boolean | undefined;
}

/** Records that a worker acknowledged but did not hold. */
export interface RefusedRange extends OffsetRange {
  readonly code: 'RECORD_FINISHED' | 'RECORD_NOT_ACQUIRED';
}

/** Unfinished records that were deleted from the log. Finished ones may lie between them. */
export interface DroppedRecords extends OffsetRange {
  readonly count: number;
}
