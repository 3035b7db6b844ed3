/**
 * Queue settings. Kafka's clients see them as the configs of a group, and those that Kafka has too
 * keep its names. Values are sent and stored as strings; only `readQueueSettings` parses them.
 */
import {
  findSetting,
  listItems,
  listSettings,
  normalizeSetting,
  type ParsedSetting,
  type SettingError,
  type SettingTable,
  validateSetting,
} from './setting.ts';

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
export const maxQueueAttempts = 100;

/** An ISO 8601 duration in days, hours, minutes and seconds, such as `P1DT12H`. */
const isoDuration =
  /P(?=.)(?:(\d{1,5})D)?(?:T(?=.)(?:(\d{1,6})H)?(?:(\d{1,8})M)?(?:(\d{1,10}(?:\.\d{1,9})?)S)?)?/;

const definitions = {
  'queue.topics': {
    type: {
      kind: 'text',
      pattern: /^(?=.{0,4096}$)([\w.-]{1,249}(,[\w.-]{1,249})*)?$/,
      expected: 'comma-separated topic names, at most 4096 characters in all',
    },
    default: '',
    description: "The topics that workers receive from. Kafka's share consumers name their own.",
  },
  'share.auto.offset.reset': {
    type: {
      kind: 'text',
      pattern: new RegExp(`^(earliest|latest|by_duration:${isoDuration.source})$`),
      expected: 'earliest, latest, or by_duration: and an ISO 8601 duration such as PT1H',
    },
    default: 'latest',
    description:
      'Where the queue starts in a topic that it has not read before. Partitions added later, and recreated topics in queue.topics, are read in full. Creating a queue explicitly sets this to earliest.',
  },
  'share.delivery.count.limit': {
    type: { kind: 'integer', min: 1, max: maxQueueAttempts, unit: 'count' },
    default: '5',
    description: 'How many times a record is delivered before it is dead.',
  },
  'share.record.lock.duration.ms': {
    type: { kind: 'integer', min: 100, max: hourMs, unit: 'ms' },
    default: '30000',
    description: 'How long a worker holds a record unless it acknowledges or renews it.',
  },
  'share.partition.max.record.locks': {
    type: { kind: 'integer', min: 1, max: 100_000, unit: 'count' },
    default: '10000',
    description: 'How many records of one partition all workers together may hold.',
  },
  'share.isolation.level': {
    type: { kind: 'choice', values: ['read_committed', 'read_uncommitted'] },
    default: 'read_committed',
    description:
      'With read_uncommitted, records of open and aborted transactions are delivered too.',
  },
  'share.session.timeout.ms': {
    type: { kind: 'integer', min: 1_000, max: 600_000, unit: 'ms' },
    default: '45000',
    description: 'A worker that sends no heartbeat for this long is removed from the queue.',
  },
  'share.heartbeat.interval.ms': {
    type: { kind: 'integer', min: 100, max: 60_000, unit: 'ms' },
    default: '1000',
    description:
      'How often workers send heartbeats. At most a third of the session timeout is used.',
  },
  'queue.backoff.min.ms': {
    type: { kind: 'integer', min: 0, max: 7 * dayMs, unit: 'ms' },
    default: '0',
    description: 'The wait before the first retry, which doubles with each further one.',
  },
  'queue.backoff.max.ms': {
    type: { kind: 'integer', min: 0, max: 7 * dayMs, unit: 'ms' },
    default: '60000',
    description: 'The wait before a retry stops doubling at this value.',
  },
  'queue.delays': {
    type: { kind: 'boolean' },
    default: 'false',
    description: 'Whether a record waits until the time in its highwater.deliver-at header.',
  },
  'queue.order': {
    type: { kind: 'choice', values: ['none', 'key'] },
    default: 'none',
    description:
      'With key, a record is delivered only after the previous one of its key is finished.',
  },
  'queue.paused': {
    type: { kind: 'boolean' },
    default: 'false',
    description: 'Stops deliveries. Workers can still finish the records that they hold.',
  },
  'queue.rate.limit': {
    type: { kind: 'integer', min: 0, max: 10_000_000, unit: 'count' },
    default: '0',
    description:
      "Deliveries to all workers per queue.rate.interval.ms, or 0 for no limit. They are evenly spaced, and divided equally among the queue's partitions.",
  },
  'queue.rate.interval.ms': {
    type: { kind: 'integer', min: 100, max: dayMs, unit: 'ms' },
    default: '1000',
    description: 'The time to which queue.rate.limit applies.',
  },
  'errors.deadletterqueue.topic.name': {
    type: { kind: 'text', pattern: /^[\w.-]{0,249}$/, expected: 'a topic name, or empty' },
    default: '',
    description:
      'The topic that gets a copy of each dead record. It must exist, unless the cluster creates it automatically, and you must be allowed to write to it.',
  },
  'errors.deadletterqueue.copy.record.enable': {
    type: { kind: 'boolean' },
    default: 'true',
    description:
      'Whether a dead letter has the key, value and headers of its record. If not, it only says where the record is, and cannot be redriven.',
  },
} as const satisfies SettingTable;

/** The stored name of a queue setting. */
export type QueueSettingName = keyof typeof definitions;

/** The parsed value of a queue setting: a number, a boolean, one of its choices or free text. */
export type QueueSettingValue<Name extends QueueSettingName> = ParsedSetting<
  (typeof definitions)[Name]['type']
>;

export const queueSettings = listSettings(definitions);

/** A limit on how fast a queue delivers jobs, to all of its workers together. */
export interface QueueRate {
  /** Deliveries per interval. Retries count too. */
  readonly limit: number;
  /** The interval, in milliseconds. */
  readonly intervalMs: number;
}

/** The parsed settings of one queue. */
export interface QueueSettings {
  readonly topics: readonly string[];
  /** Where to start in a topic without stored progress. */
  readonly from: 'earliest' | 'latest' | { readonly agoMs: number };
  readonly attempts: number;
  readonly lockMs: number;
  /** The limit on the acquired records of one partition. */
  readonly maxInFlight: number;
  /** Whether records of open and aborted transactions are delivered too. */
  readonly readUncommitted: boolean;
  readonly sessionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  /** The wait before a retry. `maxDelayMs` is never below `initialDelayMs`. */
  readonly retry: { readonly initialDelayMs: number; readonly maxDelayMs: number };
  readonly delays: boolean;
  readonly order: 'none' | 'key';
  readonly paused: boolean;
  readonly rate: QueueRate | undefined;
  /** The dead-letter topic. Without one, dead records are only counted. */
  readonly deadLetter: string | undefined;
  /** If false, a dead letter only points to its record. */
  readonly copiesDeadRecords: boolean;
}

/** Validates one setting in isolation from the others. Returns undefined if it is valid. */
export function validateQueueSetting(name: string, value: string): SettingError | undefined {
  const setting = findSetting(queueSettings, name, value);
  return 'expected' in setting
    ? setting
    : validateSetting(setting, normalizeSetting(setting, value));
}

/** Parses a queue's config. Unknown names are ignored and invalid values get the default. */
export function readQueueSettings(config: ReadonlyMap<string, string>): QueueSettings {
  const text = (name: QueueSettingName): string => {
    const value = config.get(name);
    const isValid = value !== undefined && validateQueueSetting(name, value) === undefined;
    return isValid ? normalizeSetting(definitions[name], value) : definitions[name].default;
  };
  const number = (name: QueueSettingName): number => Number(text(name));
  const initialDelayMs = number('queue.backoff.min.ms');
  const limit = number('queue.rate.limit');
  const sessionTimeoutMs = number('share.session.timeout.ms');
  return {
    topics: [...new Set(listItems(text('queue.topics')))],
    from: parseStart(text('share.auto.offset.reset')),
    attempts: number('share.delivery.count.limit'),
    lockMs: number('share.record.lock.duration.ms'),
    maxInFlight: number('share.partition.max.record.locks'),
    readUncommitted: text('share.isolation.level') === 'read_uncommitted',
    sessionTimeoutMs,
    heartbeatIntervalMs: Math.min(
      number('share.heartbeat.interval.ms'),
      Math.floor(sessionTimeoutMs / 3),
    ),
    retry: { initialDelayMs, maxDelayMs: Math.max(initialDelayMs, number('queue.backoff.max.ms')) },
    delays: text('queue.delays') === 'true',
    order: text('queue.order') === 'key' ? 'key' : 'none',
    paused: text('queue.paused') === 'true',
    rate: limit === 0 ? undefined : { limit, intervalMs: number('queue.rate.interval.ms') },
    deadLetter: text('errors.deadletterqueue.topic.name') || undefined,
    copiesDeadRecords: text('errors.deadletterqueue.copy.record.enable') === 'true',
  };
}

export const defaultQueueSettings = readQueueSettings(new Map());

function parseStart(text: string): QueueSettings['from'] {
  if (text === 'earliest' || text === 'latest') return text;
  const parts = isoDuration.exec(text) ?? [];
  const agoMs = [dayMs, hourMs, 60_000, 1_000].reduce(
    (sum, unitMs, index) => sum + unitMs * Number(parts[index + 1] ?? 0),
    0,
  );
  return { agoMs: Math.round(agoMs) };
}
