/**
 * Validates arguments of the public API, which JavaScript callers can pass with any type. Failures
 * are INVALID_REQUEST errors.
 */

import { inspect } from 'node:util';
import { isDate } from 'node:util/types';
import { HighwaterError } from '../proto/model/errors.ts';
import { type NodeId, nodeId, type PartitionNumber, partitionNumber } from '../proto/model/ids.ts';
import { limits } from '../proto/model/limits/limits.ts';
import { parseHostPort } from '../proto/model/network/host-port.ts';
import { type Offset, offset } from '../proto/model/offset.ts';
import { nearestWord } from '../proto/model/primitives/nearest-word.ts';
import {
  type Duration,
  parseQuantity,
  type TemporalDuration,
  type Time,
  temporalMs,
  units,
} from '../proto/model/settings/units.ts';

const maxPreviewLength = 100;

/**
 * Advice for the options of kafkajs, librdkafka and BullMQ, and for misplaced ones. Each entry
 * applies to the calls that accept the option in its first column.
 */
const foreignOptions: readonly (readonly [beside: string, foreign: RegExp, advice: string])[] = [
  ['brokers', /^(bootstrap.*|hosts?|port|url|connection)$/, "use brokers: ['host:port']"],
  ['brokers', /^ssl/, 'use tls: true, or tls: { ca, cert, key }'],
  ['brokers', /^sasl/, 'use user and password, or token'],
  ['brokers', /^connectionTimeout$/, 'expected connectTimeoutMs'],
  ['brokers', /^log(Level|Creator)$/, 'pass a logger, or logger: false'],
  ['group', /^fromBeginning$|^auto\.?offset\.?reset$/i, "use from: 'earliest' or 'latest'"],
  ['group', /^(retry|deadLetter|concurrency|batch)$/, 'pass it to run(handler, options)'],
  ['group', /^readUncommitted$/, "use isolation: 'uncommitted'"],
  ['compression', /^retr(y|ies)$/, 'sends are retried until deliveryTimeoutMs'],
  ['compression', /^createPartitioner$/, 'expected partitioner'],
  ['compression', /^allowAutoTopicCreation$/, 'create topics with ensure()'],
  ['concurrency', /^partitionsConsumedConcurrently$/, 'expected concurrency'],
  ['batch', /^(attempts|retries|backoff)$/, 'use retry: { retries, initialDelayMs }'],
  ['batch', /^autoCommit/, 'run always commits; set autoCommitIntervalMs on the consumer'],
  ['replicationFactor', /^numPartitions$/, 'expected partitions'],
  ['replicationFactor', /^configEntries$/, "use config: { 'retention.ms': '7d' }"],
  ['assignment', /^topics?$/, 'create one topic at a time, as in createTopic({ name })'],
  ['lockMs', /^backoff$/, 'use retry: { initialDelayMs, maxDelayMs }'],
  ['lockMs', /^limiter$/, 'use rate: { limit, intervalMs }'],
  ['lockMs', /^lockDuration$/, 'expected lockMs'],
  ['lockMs', /^defaultJobOptions$/, 'set attempts and retry directly on the queue'],
  ['lockMs', /^removeOn/, "finished jobs are deleted by their topic's retention.ms"],
  ['lockMs', /^concurrency$/, 'pass it to run(handler, { concurrency })'],
  ['jobTimeoutMs', /^concurrency$/, 'pass it to run(handler, { concurrency })'],
  ['jobTimeoutMs', /^(attempts|retry|deadLetter|backoff|limiter)$/, 'set it in defineQueue'],
  ['maxHungJobs', /^(attempts|retry|deadLetter|backoff|limiter)$/, 'set it in defineQueue'],
  ['delay', /^(attempts|retry|backoff)$/, 'set attempts and retry in defineQueue'],
  ['delay', /^(jobId|deduplication)$/, 'jobs are not deduplicated, so make the handler idempotent'],
  ['delay', /^priority$/, 'jobs have no priority, so use a queue for each'],
  ['delay', /^repeat$/, 'for a repeating job, use schedule()'],
  ['delay', /^removeOn/, "finished jobs are deleted by their topic's retention.ms"],
  ['cron', /^pattern$/, 'expected cron'],
  ['cron', /^tz$/, 'expected timeZone'],
  ['cron', /^queue$/, "pass the queue's topic, as in topic: mail.topic"],
];

export function invalidRequest(message: string): HighwaterError {
  return new HighwaterError('INVALID_REQUEST', message);
}

/** The upper limit matters: a larger ID would be truncated to 32 bits and name another node. */
export function validateNodeId(value: number): NodeId {
  if (!Number.isSafeInteger(value) || value < 1 || value > limits.maxNodeId)
    throw invalidRequest(`node ${value}: expected a whole number from 1 to ${limits.maxNodeId}`);
  return nodeId(value);
}

export function validatePartition(value: number): PartitionNumber {
  if (!Number.isSafeInteger(value) || value < 0 || value >= limits.maxTopicPartitions)
    throw invalidRequest(`partition ${value}: expected a whole number from 0`);
  return partitionNumber(value);
}

/** Accepts a bigint from 0 to 2^53 - 1. */
export function validateOffset(value: bigint): Offset {
  const number = Number(value);
  if (typeof value !== 'bigint' || value < 0n || !Number.isSafeInteger(number))
    throw invalidRequest(`offset ${String(value)}: expected a bigint from 0n`);
  return offset(number);
}

export function validateChoice<Choice extends string>(
  value: Choice,
  choices: readonly NoInfer<Choice>[],
  label: string,
): Choice {
  if (choices.includes(value)) return value;
  throw invalidRequest(`${label} ${formatValue(value)}: expected one of ${choices.join(', ')}`);
}

/**
 * Checks that `options` is an object with a valid `signal`, if any. An invalid signal would
 * otherwise fail only after the request was sent.
 */
export function validateOptions<Options extends object>(options: Options, label: string): Options {
  if (typeof options !== 'object' || options === null)
    throw invalidRequest(`${label}: expected an object, not ${formatValue(options)}`);
  const { signal }: { readonly signal?: unknown } = options;
  if (signal === undefined || isSignal(signal)) return options;
  throw invalidRequest(`${label}: signal ${formatValue(signal)}: expected an AbortSignal`);
}

/** Avoids `instanceof`, because test environments may have their own AbortSignal class. */
function isSignal(value: unknown): boolean {
  return typeof value === 'object' && value !== null && 'aborted' in value;
}

/** A misspelled option would otherwise silently leave its default in effect. */
export function rejectUnknownOptions<Options extends object>(
  options: Options,
  known: Readonly<Record<keyof Options, unknown>>,
  label: string,
): void {
  const error = findUnknownOption(options, known, label);
  if (error !== undefined) throw error;
}

/** Like `rejectUnknownOptions`, but returns the error instead of throwing it. */
export function findUnknownOption<Options extends object>(
  options: Options,
  known: Readonly<Record<keyof Options, unknown>>,
  label: string,
): HighwaterError | undefined {
  const found = Object.entries(options).find(
    ([name, value]) => value !== undefined && !Object.hasOwn(known, name),
  );
  if (found === undefined) return undefined;
  const [name] = found;
  return invalidRequest(`${label}: unknown option ${formatValue(name)}; ${adviceFor(name, known)}`);
}

function adviceFor(name: string, known: object): string {
  const names = Object.keys(known);
  const [, , advice] =
    foreignOptions.find(([beside, foreign]) => names.includes(beside) && foreign.test(name)) ?? [];
  return advice ?? `expected ${nearestWord(name, names) ?? `one of ${names.join(', ')}`}`;
}

export function validateList(value: readonly unknown[], label: string): void {
  if (!Array.isArray(value))
    throw invalidRequest(`${label}: expected a list, not ${formatValue(value)}`);
}

/** Formats a value for an error message, quoting strings. A definition is shown by its name. */
export function formatValue(value: unknown): string {
  if (typeof value === 'object' && value !== null && 'name' in value)
    return `{ name: ${JSON.stringify(String(value.name))}, … }`;
  return typeof value === 'string' ? JSON.stringify(value) : String(value);
}

/** Formats the start of any value for an error message. */
export function preview(value: unknown): string {
  return truncate(inspect(value, { depth: 1, breakLength: Infinity }), maxPreviewLength);
}

export function truncate(text: string, maxLength: number): string {
  return text.length > maxLength ? `${text.slice(0, maxLength)}…` : text;
}

/** Accepts an integer of at least `min` that fits an unsigned 32-bit field. */
export function validateCount(value: number, min: number, label: string): number {
  if (!Number.isSafeInteger(value) || value < min || value > 0xffff_ffff)
    throw invalidRequest(`${label} ${value}: expected a whole number from ${min}`);
  return value;
}

/** Rejects URLs and lists, which would be taken for a host name that never resolves. */
export function isHostPort(address: string): boolean {
  const { host = '', port = 0 } = parseHostPort(address) ?? {};
  const isIpv6 = URL.canParse(`http://[${host.replace(/%[\w.-]+$/, '')}]`);
  return (/^[^\s/,;:]+$/.test(host) || isIpv6) && port > 0;
}

/** Converts a `Temporal.Duration` or a text such as `'7d'` to milliseconds. Anything else is left for the caller to validate. */
export function toMs(value: Duration, label: string): number;
export function toMs(value: Duration | undefined, label: string): number | undefined;
export function toMs(value: Duration | undefined, label: string): number | undefined {
  if (!needsConversion(value)) return value;
  const isText = typeof value === 'string';
  const ms = isText ? parseQuantity(value, 'ms') : temporalMs(value);
  if (ms !== undefined) return ms;
  const expected = isText
    ? `a number of ${units.ms.expected}`
    : "milliseconds, a text such as '30s', or a Temporal.Duration without months or years";
  throw invalidRequest(`${label} ${formatValue(value)}: expected ${expected}`);
}

function needsConversion(value: unknown): value is string | object {
  return typeof value === 'string' || (typeof value === 'object' && value !== null);
}

/** Converts a date or an instant to milliseconds since the Unix epoch. Anything else is left for the caller to validate. */
export function toEpochMs(time: Time, label: string): number {
  if (typeof time !== 'object' || time === null) return time;
  const ms: unknown = isDate(time) ? time.getTime() : time.epochMilliseconds;
  if (Number.isFinite(ms)) return ms as number;
  throw invalidRequest(
    `${label} ${formatValue(time)}: expected a Date, a Temporal.Instant, a Temporal.ZonedDateTime or milliseconds since the Unix epoch`,
  );
}

/** Options whose durations are all numbers. */
export type InMs<Options> = {
  [Name in keyof Options]: Name extends `${string}Ms`
    ? Exclude<Options[Name], string | TemporalDuration>
    : Options[Name];
};

/** Applies `toMs` to every option whose name ends in `Ms`. */
export function withDurations<Options extends object>(options: Options): InMs<Options> {
  const converted = Object.entries(options)
    .filter(([name, value]) => name.endsWith('Ms') && needsConversion(value))
    .map(([name, value]) => [name, toMs(value as Duration, name)] as const);
  return (
    converted.length === 0 ? options : { ...options, ...Object.fromEntries(converted) }
  ) as InMs<Options>;
}
