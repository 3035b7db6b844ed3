/** What a user may choose of a producer. */
import { type Acks, acksLevels } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type CompressionName, compressionNames } from '../../proto/records/compression-id.ts';
import { type Session, validateSession } from '../session.ts';
import { rejectUnknownOptions, validateChoice, validateOptions } from '../validation.ts';
import type { Partitioner } from './written-topic.ts';

export interface ProducerOptions {
  /** Level of a send that names none; `all` by default. */
  readonly acks?: Acks;
  /** `none` by default. Codecs other than gzip are optional packages. */
  readonly compression?: CompressionName;
  /** True by default: retries neither lose nor double a record. False: what may be written is not retried. */
  readonly idempotent?: boolean;
  /** Memory for records that are not acknowledged; 64 MiB by default. Under load an eighth more is kept for reuse. */
  readonly bufferBytesMax?: number;
  /** A batch that has reached this size is closed; 1 MiB by default. */
  readonly batchBytesTarget?: number;
  /** From `send` to the outcome, all attempts together; 120 s by default. */
  readonly deliveryTimeoutMs?: number;
  /** How long a leader may wait for the level in one attempt; 30 s by default. */
  readonly requestTimeoutMs?: number;
  /** Silence after which a leader that owes answers is examined, and a missing producer id is told; 2 s by default. */
  readonly silenceMs?: number;
  /** How long `close` waits for what is under way; 10 s by default. */
  readonly closeTimeoutMs?: number;
  /** Instead of murmur2 by key and sticky without one. */
  readonly partitioner?: Partitioner;
  /** What is written counts for reads of this session; the client's own by default. */
  readonly session?: Session;
  /**
   * Told each time that records were refused and are sent again, or cannot be sent: why a send takes long.
   * What it throws, or rejects with, becomes a warning of the process (`HIGHWATER_ON_RETRY_FAILED`), the first time.
   */
  readonly onRetry?: (retry: ProducerRetry) => unknown;
}

/** Records of one partition are sent again, because of this. */
export interface ProducerRetry {
  readonly topic: string;
  readonly partition: number;
  readonly error: HighwaterError;
}

const MiB = 1024 * 1024;
const defaults: ProducerSettings = {
  acks: 'all',
  compression: 'none',
  idempotent: true,
  bufferBytesMax: 64 * MiB,
  batchBytesTarget: MiB,
  deliveryTimeoutMs: 120_000,
  requestTimeoutMs: 30_000,
  silenceMs: 2_000,
  closeTimeoutMs: 10_000,
};
const sweepMsMax = 250;

/** The options with a value each. */
export type ProducerSettings = Required<
  Omit<ProducerOptions, 'partitioner' | 'session' | 'onRetry'>
>;

/** The defaults overlaid with what was given. Throws INVALID_CONFIG for what cannot be meant. */
export function producerSettings(options: ProducerOptions): ProducerSettings {
  const others = { partitioner: true, session: true, onRetry: true };
  rejectUnknownOptions(
    validateOptions(options, 'producer'),
    { ...defaults, ...others },
    'producer',
  );
  validateSession(options.session);
  const given = Object.entries(options).filter(([, value]) => value !== undefined);
  const settings: ProducerSettings = { ...defaults, ...Object.fromEntries(given) };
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
  return settings;
}

/** How often deadlines and silence are looked at. */
export function sweepMsOf({ deliveryTimeoutMs, silenceMs }: ProducerSettings): number {
  return Math.max(1, Math.min(sweepMsMax, deliveryTimeoutMs / 4, silenceMs / 4));
}

/** How long a producer id may take before that is told: a busy cluster takes its time, and has a controller. */
export function identityMsOf({ deliveryTimeoutMs, silenceMs }: ProducerSettings): number {
  return Math.min(silenceMs, deliveryTimeoutMs / 2);
}
