/** The options of a producer and of its sends, with their defaults and validation. */

import { type Acks, acksLevels } from '../../proto/model/acks.ts';
import type { LockGuard } from '../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import { type CompressionName, compressionNames } from '../../proto/records/compression-id.ts';
import type { ProducerRecord } from '../records/producer-record.ts';
import { type Session, validateSession } from '../session.ts';
import {
  formatValue,
  type InMs,
  rejectUnknownOptions,
  validateChoice,
  validateOptions,
  withDurations,
} from '../validation.ts';

/** Returns the partition for a record, from 0 to `count - 1`. Called once per record. */
export type Partitioner = (record: ProducerRecord, count: number) => number;

/** Options for {@link Client.producer}. */
export interface ProducerOptions {
  /**
   * Acknowledgement level for sends that do not set their own.
   * @defaultValue 'all'
   */
  readonly acks?: Acks;
  /**
   * Compression codec for batches. Codecs other than gzip are optional packages.
   * @defaultValue 'none'
   */
  readonly compression?: CompressionName;
  /**
   * Whether brokers deduplicate retries. If false, a batch that may have been written is not
   * retried, and only one batch per partition is in flight.
   * @defaultValue true
   */
  readonly idempotent?: boolean;
  /**
   * Memory limit for unacknowledged batches, in bytes. Further sends wait, and fail with
   * `OVERLOADED` once the waiting records reach the same size. Under load, an extra eighth is kept
   * for buffer reuse.
   * @defaultValue 64 MiB
   */
  readonly maxBufferBytes?: number;
  /**
   * Size in bytes at which a batch stops accepting records.
   * @defaultValue 1 MiB
   */
  readonly targetBatchBytes?: number;
  /**
   * Time limit from `send` to its outcome, including all retries.
   * @defaultValue 120000
   */
  readonly deliveryTimeoutMs?: Duration;
  /**
   * How long a leader may wait for replication in one attempt.
   * @defaultValue 30000
   */
  readonly requestTimeoutMs?: Duration;
  /**
   * How long a leader with requests in flight may stay silent before it gets a health probe. Also
   * how long to wait for a producer ID before reporting the delay to `onRetry`.
   * @defaultValue 2000
   */
  readonly probeAfterMs?: Duration;
  /**
   * How long `close` waits for pending sends.
   * @defaultValue 10000
   */
  readonly closeTimeoutMs?: Duration;
  /**
   * The name under which this producer runs transactions. Its first transaction fences every earlier
   * producer of that name and aborts what they left open. Give each instance of a service its own
   * ID, and keep it across restarts.
   * @defaultValue a unique ID that starts with `highwater-anonymous-`
   */
  readonly transactionalId?: string;
  /**
   * How long a transaction may stay open after its first write before the cluster aborts it. If the
   * producer crashes, readers of its partitions can be delayed for this long.
   * @defaultValue 60000
   */
  readonly transactionTimeoutMs?: Duration;
  /**
   * Chooses the partition of records that do not set one.
   * @defaultValue murmur2 hash of the key, or sticky partitioning for records without a key
   */
  readonly partitioner?: Partitioner;
  /**
   * The session that records this producer's writes, so that its readers see them.
   * @defaultValue the client's session
   */
  readonly session?: Session;
  /**
   * Called whenever records are retried or cannot be sent yet, which explains slow sends. If it
   * throws or rejects, the first error becomes the process warning `HIGHWATER_ON_RETRY_FAILED`.
   */
  readonly onRetry?: (retry: ProducerRetry) => unknown;
}

/** Passed to {@link ProducerOptions.onRetry}. */
export interface ProducerRetry {
  /** The topic of the delayed records. */
  readonly topic: string;
  /** The partition of the delayed records. */
  readonly partition: number;
  /** Why the records are delayed. */
  readonly error: HighwaterError;
}

const MiB = 1024 * 1024;
const defaults: ProducerSettings = {
  acks: 'all',
  compression: 'none',
  idempotent: true,
  maxBufferBytes: 64 * MiB,
  targetBatchBytes: MiB,
  deliveryTimeoutMs: 120_000,
  requestTimeoutMs: 30_000,
  probeAfterMs: 2_000,
  closeTimeoutMs: 10_000,
  transactionTimeoutMs: 60_000,
};
const maxSweepIntervalMs = 250;

/** The options with defaults applied. */
export type ProducerSettings = Required<
  Omit<InMs<ProducerOptions>, 'partitioner' | 'session' | 'onRetry' | 'transactionalId'>
>;

/** Validates the options and applies the defaults. */
export function producerSettings(options: ProducerOptions): ProducerSettings {
  const withoutDefault = { partitioner: true, session: true, onRetry: true, transactionalId: true };
  rejectUnknownOptions(
    validateOptions(options, 'producer'),
    { ...defaults, ...withoutDefault },
    'producer',
  );
  validateSession(options.session);
  const provided = Object.entries(withDurations(options)).filter(
    ([, value]) => value !== undefined,
  );
  const settings: ProducerSettings = { ...defaults, ...Object.fromEntries(provided) };
  validateChoice(settings.acks, acksLevels, 'acks');
  validateChoice(settings.compression, compressionNames, 'compression');
  for (const [name, value] of Object.entries<unknown>(settings)) {
    if (typeof defaults[name as keyof ProducerSettings] !== 'number') continue;
    if (typeof value !== 'number' || !(value > 0))
      throw new HighwaterError(
        'INVALID_CONFIG',
        `${name} ${String(value)}: expected a number above 0`,
      );
  }
  const { transactionalId } = options;
  if (
    transactionalId !== undefined &&
    (typeof transactionalId !== 'string' || transactionalId === '')
  )
    throw new HighwaterError(
      'INVALID_CONFIG',
      `transactionalId ${formatValue(transactionalId)}: expected a non-empty string`,
    );
  if (!Number.isInteger(settings.transactionTimeoutMs) || settings.transactionTimeoutMs >= 2 ** 31)
    throw new HighwaterError(
      'INVALID_CONFIG',
      `transactionTimeoutMs ${settings.transactionTimeoutMs}: expected whole milliseconds below 2^31`,
    );
  return settings;
}

/** How often delivery deadlines and broker liveness are checked. */
export function sweepIntervalMs({ deliveryTimeoutMs, probeAfterMs }: ProducerSettings): number {
  return Math.max(1, Math.min(maxSweepIntervalMs, deliveryTimeoutMs / 4, probeAfterMs / 4));
}

/**
 * How long to wait for a producer ID before reporting it. A short wait only means a busy cluster.
 */
export function producerIdDelayThresholdMs({
  deliveryTimeoutMs,
  probeAfterMs,
}: ProducerSettings): number {
  return Math.min(probeAfterMs, deliveryTimeoutMs / 2);
}

/** Options for {@link Producer.send}. */
export interface SendOptions {
  /**
   * Acknowledgement level for this call.
   * @defaultValue the producer's `acks`
   */
  readonly acks?: Acks;
  /**
   * A {@link Lock}, or its name and token. The write fails with `LOCK_LOST` once a later holder has
   * fenced the topic or written to the partition. Implies `acks: 'all'`.
   * @defaultValue no guard
   */
  readonly guard?: LockGuard;
  /**
   * Rejects the call with `CANCELLED`. Records that are already in a batch may still be written.
   */
  readonly signal?: AbortSignal;
}

/** Options for {@link Producer.sendBatch}. */
export interface SendBatchOptions extends SendOptions {
  /**
   * Writes all records or none. Records of one topic with the same key, the same explicit partition,
   * or neither, form one batch. Any others are written in a short transaction under a generated
   * transactional ID, which needs `acks: 'all'` and is not ordered with other sends in flight.
   * @defaultValue false
   */
  readonly atomic?: boolean;
  /**
   * Writes only if this is the partition's log end offset, and fails with `OFFSET_MISMATCH`
   * otherwise. All records form one batch in the first record's partition.
   * Use it for optimistic concurrency or to enforce a single writer.
   * @defaultValue no condition
   */
  readonly expectedOffset?: bigint;
}

/** Checked strictly: ignoring a misplaced `expectedOffset` would make the write unconditional. */
const optionNames = {
  send: { acks: true, guard: true, signal: true },
  sendBatch: { acks: true, guard: true, signal: true, atomic: true, expectedOffset: true },
  writer: { acks: true, guard: true },
} as const;

export function resolveAcks(
  options: SendOptions | undefined,
  defaultAcks: Acks,
  call: keyof typeof optionNames,
): Acks {
  if (options === undefined) return defaultAcks;
  rejectUnknownOptions<object>(validateOptions(options, call), optionNames[call], call);
  const { acks, guard } = options;
  if (guard !== undefined)
    return validateChoice<Acks>(acks ?? 'all', ['all'], 'with a guard, acks');
  return acks === undefined ? defaultAcks : validateChoice(acks, acksLevels, 'acks');
}
