/**
 * Topic name rules (rule invalid-topic-names). File paths use topic IDs, never names, so the restrictions only keep
 * names safe for tools, logs and metrics.
 */
import { limits } from '../model/limits/limits.ts';

const validName = /^[a-zA-Z0-9._-]+$/;
const dot = 0x2e;
const underscore = 0x5f;

/** Describes valid names, for error messages. */
export const topicNameExpected = `1 to ${limits.maxTopicNameBytes} letters, digits, dots, underscores and dashes, and not . or ..`;

export function isTopicName(name: string): boolean {
  return (
    name.length <= limits.maxTopicNameBytes && validName.test(name) && name !== '.' && name !== '..'
  );
}

/** Replaces dots with underscores, as metrics do. Names with the same result collide. */
export function normalizeTopicName(name: string): string {
  if (!name.includes('.')) return name;
  // `replaceAll` takes seconds on a hostile request whose names consist only of dots.
  const bytes = Buffer.from(name);
  for (let i = 0; i < bytes.length; i++) if (bytes[i] === dot) bytes[i] = underscore;
  return bytes.toString();
}

/** The name under which Kafka clients see the groups topic. */
export const kafkaOffsetsTopic = '__consumer_offsets';

/** The coordinators' topics, and those that Kafka's tools assume to be internal. */
const reservedNames = new Set([
  '__groups',
  '__transactions',
  '__queues',
  '__locks',
  kafkaOffsetsTopic,
  '__transaction_state',
  '__share_group_state',
  '__cluster_metadata',
]);

/**
 * Whether the name is, or collides with, that of an internal topic. Other names may start with two
 * underscores, as Debezium's heartbeat topics do.
 */
export function isReservedTopicName(name: string): boolean {
  return /^[._]{2}/.test(name) && reservedNames.has(normalizeTopicName(name));
}

/** The internal topic that stores consumer group state. */
export const groupsTopic = '__groups';
export const groupsTopicPartitions = 16;
/** The internal topic that stores the state of transactions. */
export const transactionsTopic = '__transactions';
export const transactionsTopicPartitions = 16;
/** The internal topic that stores the holders and waiters of locks. */
export const locksTopic = '__locks';
/** The internal topic that stores the delivery state of queues. */
export const queuesTopic = '__queues';

export const systemTopics = [groupsTopic, transactionsTopic, locksTopic, queuesTopic];

/** Whether brokers create this topic for internal use. */
export function isSystemTopic(name: string): boolean {
  return systemTopics.includes(name);
}
