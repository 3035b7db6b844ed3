/** Reader options, with their defaults and validation. */

import type { Time } from '../../proto/model/settings/units.ts';
import { type Session, validateSession } from '../session.ts';
import type { InvalidRecordListener } from '../typed/record-decoder.ts';
import { type Topic, topicNameOf } from '../typed/topic.ts';
import {
  formatValue,
  invalidRequest,
  preview,
  rejectUnknownOptions,
  validateChoice,
  validateCount,
  validateNodeId,
  validateOptions,
} from '../validation.ts';
import type { ReadFrom } from './core/replica-choice.ts';

/** Where to start reading in each partition. `latest` reads only new records. */
export type ReadStart =
  | 'earliest'
  | 'latest'
  | {
      /** The first offset to read. */
      readonly offset: bigint;
      /** The leader epoch of the preceding record. With it, a truncation raises `POSITION_LOST`. */
      readonly leaderEpoch?: number;
    }
  | {
      /** Start at the first record at or after this time. */
      readonly timestamp: Time;
    }
  | {
      /** Start this many offsets before the end. */
      readonly last: number;
    };

/** Where to stop reading in each partition. `latest` is the end as of the start of the read. */
export type ReadEnd =
  | 'latest'
  | {
      /** Stop before this offset. */
      readonly offset: bigint;
    }
  | {
      /** Stop this many offsets before the end. */
      readonly last: number;
    };

/**
 * Which transactional records a read returns.
 *
 * - `committed`: only those of committed transactions. The read waits at an open transaction.
 * - `uncommitted`: also those of open and aborted transactions.
 */
export type Isolation = 'committed' | 'uncommitted';

export const isolations: readonly Isolation[] = ['committed', 'uncommitted'];

/** Options for {@link Client.reader}. */
export interface ReaderOptions<T extends string | Topic = string> {
  /** The name or definition of the topic to read. */
  readonly topic: T;
  /**
   * Receives each record that does not match the topic definition, which is then skipped.
   * @defaultValue the loop throws `SCHEMA_MISMATCH`
   */
  readonly onInvalid?: InvalidRecordListener;
  /**
   * The only partition to read.
   * @defaultValue all partitions, including those added during an unbounded read
   */
  readonly partition?: number;
  /**
   * Where to start.
   * @defaultValue 'earliest'
   */
  readonly from?: ReadStart;
  /**
   * Where to stop.
   * @defaultValue no end
   */
  readonly to?: ReadEnd;
  /**
   * What to do if the next offset was deleted or is beyond the log end: throw
   * `OFFSET_OUT_OF_RANGE`, or continue from the earliest or latest offset.
   * @defaultValue 'fail'
   */
  readonly onOutOfRange?: 'fail' | 'earliest' | 'latest';
  /**
   * Whether to wait for new records. If false, the read stops at the current end of the log even if
   * `to` is further.
   * @defaultValue true
   */
  readonly follow?: boolean;
  /**
   * The replica to fetch from: the leader, an in-sync replica (preferably in {@link rack}), or the
   * one on a given node ID.
   * @defaultValue 'leader'
   */
  readonly readFrom?: 'leader' | 'nearest' | number;
  /**
   * This reader's rack, for `readFrom: 'nearest'`.
   * @defaultValue no rack
   */
  readonly rack?: string;
  /**
   * The consistency level.
   *
   * - `any`: whatever committed records the replica has.
   * - `session`: at least everything that the session has written or read.
   * - `leader`: always served by the leader, regardless of `readFrom`.
   * - `linearizable`: served by a leader that first proves it has not been replaced.
   *
   * @defaultValue 'session'
   */
  readonly level?: 'any' | 'session' | 'leader' | 'linearizable';
  /**
   * Whether to return the records of open and aborted transactions.
   * @defaultValue 'committed'
   */
  readonly isolation?: Isolation;
  /**
   * How many bytes to fetch ahead, across all partitions.
   * @defaultValue 8 MiB
   */
  readonly maxPrefetchBytes?: number;
  /**
   * The session that this reader must not fall behind, and that it advances.
   * @defaultValue the client's session
   */
  readonly session?: Session;
  /** Closes the reader, and makes its loop throw `CANCELLED`. */
  readonly signal?: AbortSignal;
}

const optionNames: Readonly<Record<keyof ReaderOptions, true>> = {
  topic: true,
  partition: true,
  from: true,
  to: true,
  onOutOfRange: true,
  follow: true,
  readFrom: true,
  rack: true,
  level: true,
  isolation: true,
  maxPrefetchBytes: true,
  session: true,
  signal: true,
  onInvalid: true,
};

/** The options that have defaults, with those applied. */
interface ReaderSettings {
  readonly readFrom: ReadFrom;
  readonly level: NonNullable<ReaderOptions['level']>;
  readonly isolation: Isolation;
  readonly onOutOfRange: NonNullable<ReaderOptions['onOutOfRange']>;
  readonly maxPrefetchBytes: number;
}

const defaultPrefetchBytes = 8 * 1024 * 1024;
const levels = ['any', 'session', 'leader', 'linearizable'] as const;
const outOfRangePolicies = ['fail', 'earliest', 'latest'] as const;

/** Validates the options and applies the defaults. */
export function readerSettings(options: ReaderOptions<string | Topic>): ReaderSettings {
  const { topic, from, to, readFrom = 'leader' } = validateOptions(options, 'reader');
  rejectUnknownOptions(options, optionNames, 'reader');
  if (typeof topicNameOf(topic) !== 'string')
    throw invalidRequest(
      `reader: topic must be a topic name or a result of defineTopic, not ${preview(topic)}`,
    );
  validateSession(options.session);
  validatePosition(from, ['earliest', 'latest'], 'from');
  validatePosition(to, ['latest'], 'to');
  return {
    readFrom:
      typeof readFrom === 'number'
        ? validateNodeId(readFrom)
        : validateChoice(readFrom, ['leader', 'nearest'], 'readFrom'),
    level: validateChoice(options.level ?? 'session', levels, 'level'),
    isolation: validateChoice(options.isolation ?? 'committed', isolations, 'isolation'),
    onOutOfRange: validateChoice(
      options.onOutOfRange ?? 'fail',
      outOfRangePolicies,
      'onOutOfRange',
    ),
    maxPrefetchBytes: validateCount(
      options.maxPrefetchBytes ?? defaultPrefetchBytes,
      1,
      'maxPrefetchBytes',
    ),
  };
}

/** Checks only the shape. The fields of an object are validated when it is resolved. */
function validatePosition(
  position: ReadStart | ReadEnd | undefined,
  keywords: readonly string[],
  label: string,
): void {
  if (position === undefined || (typeof position === 'object' && position !== null)) return;
  if (typeof position === 'string' && keywords.includes(position)) return;
  throw invalidRequest(
    `${label} ${formatValue(position)}: expected ${keywords.join(', ')} or an object such as { offset: 12n }`,
  );
}
