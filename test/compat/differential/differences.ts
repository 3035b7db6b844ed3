/**
 * Every accepted difference from Apache Kafka that a Kafka client can see. The differential test
 * fails at any other, and `npm run docs` generates docs/reference/kafka-differences.md from these.
 */
import type { Observation } from './sequence.ts';

/** One value on which the brokers disagree. The other properties describe Kafka's step. */
export interface Mismatch extends Observation {
  /** The value's path in the step's view. */
  readonly field: string;
  readonly kafka: unknown;
  readonly highwater: unknown;
}

/** The texts are Markdown, with links relative to `docs/reference`. */
export interface Difference {
  readonly kafka: string;
  readonly highwater: string;
  readonly reason: string;
  /** Recognizes this difference and no other. Absent if no sequence reaches it. */
  readonly matches?: (mismatch: Mismatch) => boolean;
  /** The brokers' states differ afterwards, so the rest of the sequence cannot be compared. */
  readonly endsSequence?: true;
}

const cluster: Difference[] = [
  {
    kafka: 'Has JMX and client telemetry.',
    highwater: 'Has neither.',
    reason: 'Brokers serve [Prometheus metrics](../operations/monitor.md).',
  },
  {
    kafka: 'Has Kerberos, delegation tokens and Streams groups (KIP-1071).',
    highwater: 'Does not [advertise](kafka-apis.md) them.',
    reason: 'They are not implemented. Kafka Streams uses classic groups by default.',
  },
];

const topics: Difference[] = [
  {
    kafka: 'Creates a missing topic when a client asks for it.',
    highwater: '`highwater server` does so only with `auto-create-topics=on`.',
    reason: 'A misspelled name should fail.',
  },
  {
    kafka: 'The default replication factor and `min.insync.replicas` are 1.',
    highwater: 'They are 3 and 2, given three brokers.',
    reason: 'A topic with default settings should survive the loss of a broker.',
  },
];

const records: Difference[] = [
  {
    kafka: 'Acknowledges records that are only in the page cache.',
    highwater: 'Flushes them first, by default.',
    reason: 'Acknowledged records should survive a power failure.',
  },
  {
    kafka: 'The size of a batch is limited only by settings.',
    highwater: 'A batch has [at most 10 MiB](limits.md).',
    reason: 'Replication and reads work within a fixed memory budget.',
  },
];

const groups: Difference[] = [
  {
    kafka: 'An empty classic group waits 3 s for more members, by default.',
    highwater: 'It waits about 500 ms.',
    reason: 'Consumers start sooner.',
  },
];

const offsets: Difference[] = [
  {
    kafka: '`__consumer_offsets` can be fetched.',
    highwater: 'Lag monitors must use OffsetFetch.',
    reason: 'Groups are stored in another format.',
  },
  {
    kafka:
      'A group with no offsets that never had a member exists until the next periodic cleanup.',
    highwater: 'It does not exist.',
    reason: 'There is nothing to store.',
    matches: ({ tags, highwater }) =>
      tags.includes('blank group') &&
      (highwater === 'GROUP_ID_NOT_FOUND' || highwater === undefined),
  },
];

const transactions: Difference[] = [];

const shareGroups: Difference[] = [];

export const differencesByArea = {
  'Cluster and tools': cluster,
  'Topics and settings': topics,
  'Producing and fetching': records,
  'Consumer groups': groups,
  'Committed offsets': offsets,
  Transactions: transactions,
  'Share groups': shareGroups,
};

export const differences = Object.values(differencesByArea).flat();
