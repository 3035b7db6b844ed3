/** The options of a schedule, and their validation. */

import { defaultStateTopic } from '../../proto/model/settings/topic-settings.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import type { ClientLog } from '../client-log.ts';
import { copyValidRecord, type ProducerRecord } from '../records/producer-record.ts';
import { copyData, isPlainData } from '../typed/json-values.ts';
import { encodeRecord, isTopic, type RecordFor, type Topic } from '../typed/topic.ts';
import {
  formatValue,
  invalidRequest,
  rejectUnknownOptions,
  toMs,
  validateOptions,
} from '../validation.ts';
import type { NextTime } from './core/occurrences.ts';
import { parseCron } from './cron.ts';
import { isScheduleName, lockSuffix } from './schedule-state.ts';

/** Options for {@link Client.schedule}: the record to produce, and when. */
export type ScheduleOptions<T extends string | Topic = string> = RecordFor<T> & {
  /** Five fields such as `30 2 * * MON-FRI`, six with seconds first, or a name such as `@daily`. */
  readonly cron: string;
  /**
   * The IANA time zone of the expression.
   * @defaultValue 'UTC'
   */
  readonly timeZone?: string;
  /**
   * Missed occurrences are produced late, unless they are older than this. The latest one always is.
   * @defaultValue one hour
   */
  readonly catchUpMs?: Duration;
  /**
   * How long the others wait for an active instance that has crashed or is paused.
   * @defaultValue 10000
   */
  readonly ttlMs?: Duration;
  /**
   * The compacted topic that stores the schedule's progress. It is created if it is missing.
   * @defaultValue 'highwater.schedules'
   */
  readonly stateTopic?: string;
};

export interface ScheduleSettings {
  readonly name: string;
  /** The name of the schedule's lock, and its transactional ID. */
  readonly id: string;
  readonly cron: string;
  readonly timeZone: string;
  readonly next: NextTime;
  readonly topic: string;
  /** Encodes an occurrence's record. Each gets its own, because a schema's defaults may differ each time. */
  createRecord(log: ClientLog): ProducerRecord | Promise<ProducerRecord>;
  readonly catchUpMs: number;
  readonly ttlMs: number;
  readonly stateTopic: string;
}

const optionNames = {
  cron: true,
  timeZone: true,
  topic: true,
  value: true,
  key: true,
  headers: true,
  partition: true,
  catchUpMs: true,
  ttlMs: true,
  stateTopic: true,
};

export async function scheduleSettings<T extends string | Topic>(
  name: string,
  options: ScheduleOptions<T>,
  nowMs: number,
): Promise<ScheduleSettings> {
  if (!isScheduleName(name))
    throw invalidRequest(
      `schedule name ${formatValue(name)}: expected 1 to 200 printable ASCII characters without spaces`,
    );
  rejectUnknownOptions<object>(validateOptions(options, 'schedule'), optionNames, 'schedule');
  const {
    cron,
    timeZone = 'UTC',
    catchUpMs: catchUp = '1h',
    ttlMs = '10s',
    stateTopic = defaultStateTopic,
    ...rest
  } = options;
  const catchUpMs = toMs(catchUp, 'catchUpMs');
  if (typeof catchUpMs !== 'number' || !(catchUpMs >= 0))
    throw invalidRequest(`catchUpMs ${formatValue(catchUp)}: expected a duration from 0`);
  const record = copyValidRecord(await encodeRecord({ ...rest, topic: options.topic }));
  if (typeof stateTopic !== 'string' || stateTopic === record.topic)
    throw invalidRequest(
      `stateTopic ${formatValue(stateTopic)}: expected the name of a topic other than the schedule's own`,
    );
  return {
    name,
    id: name + lockSuffix,
    cron,
    timeZone,
    topic: record.topic,
    createRecord: recordFactory(record, options),
    catchUpMs,
    ttlMs: toMs(ttlMs, 'ttlMs'),
    stateTopic,
    next: await parseCron(cron, timeZone, nowMs),
  };
}

/** The caller may reuse its objects, so plain data is copied. Only JSON and text can have defaults. */
function recordFactory(
  first: ProducerRecord,
  { topic, key, value }: Parameters<typeof encodeRecord>[0],
): ScheduleSettings['createRecord'] {
  if (!isTopic(topic) || topic.value.isBuiltIn !== true) return () => first;
  const copy = isPlainData(value) ? copyData(value) : value;
  return async (log) => {
    const encoded = await encodeRecord({ topic, key, value: copy }, log);
    return { ...first, value: encoded.value ?? null };
  };
}
