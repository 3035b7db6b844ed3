/** Where the producers of the two protocols must be treated differently. Each listener names its policy. */

import type { Acks } from '../../../proto/model/acks.ts';
import type { TopicSettings } from '../../../proto/model/settings/topic-settings.ts';

export interface ProducePolicy {
  /** The level at which a write is acknowledged. */
  acksFor(requested: Acks, settings: TopicSettings): Acks;
  /** Whether a busy log holds up the connection's writes, instead of failing them with OVERLOADED. */
  readonly waitsForBusyLog: boolean;
  /**
   * Set if a producer that a partition has forgotten may continue its sequence; see `RetryOrder`. An
   * `overlapping` one may write to a new leader while earlier batches are in flight to the old one.
   */
  readonly resumes?: 'sequential' | 'overlapping';
}

/** Highwater's client asks for any level, retries OVERLOADED, and starts a new epoch if it was forgotten. */
export const highwaterPolicy: ProducePolicy = {
  acksFor: (requested) => requested,
  waitsForBusyLog: false,
};

/**
 * Kafka's producers can do none of that:
 *
 * - They cannot ask for `semi-sync`, so the topic's `kafka.acks.one` says what acks=1 means.
 * - Kafka has no OVERLOADED, and they lose the records if they use acks=0 or no retries.
 * - They continue their sequence, so a retry of a forgotten batch is written twice.
 */
export const kafkaPolicy: ProducePolicy = {
  acksFor: (requested, { kafkaAcksOne }) => (requested === 'leader' && kafkaAcksOne) || requested,
  waitsForBusyLog: true,
  resumes: 'overlapping',
};

/**
 * For older clients, such as kafkajs, with one batch in flight or one broker at a time. kafkajs must not
 * be made to retry needlessly, because it then partitions its records anew.
 */
export const sequentialKafkaPolicy: ProducePolicy = { ...kafkaPolicy, resumes: 'sequential' };
