/** Collects the figures that each broker knows only for itself: sizes, traffic and disk use. */

import { adminService, type TopicLogs } from '../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { awaitTopic } from '../context/topic-lookup.ts';
import { isDenial } from '../errors.ts';
import { withJson } from '../json.ts';
import { addressOf, type TopicView } from '../metadata/cluster-view.ts';
import {
  rejectUnknownOptions,
  validateNodeId,
  validateOptions,
  withDurations,
} from '../validation.ts';
import type { SettingInfo } from './topic-admin.ts';

/** Options for {@link Admin.topicStats}. */
export interface TopicStatsOptions extends RequestOptions {
  /**
   * The topic to report.
   *
   * @defaultValue All topics, including internal ones.
   */
  readonly topic?: string;
}

/** A partition as reported by its leader. The figures are undefined if no leader reported them. */
export interface PartitionStats {
  /** Partition number. */
  readonly partition: number;
  /** The first offset that can be read. */
  readonly logStartOffset: bigint | undefined;
  /** The offset after the last committed record. */
  readonly highWatermark: bigint | undefined;
  /** The size of the log on the leader's disk. */
  readonly sizeBytes: number | undefined;
  /** The part in remote storage, if the topic is tiered. */
  readonly remote?: {
    /** The size of the uploaded records, including those that are still on the brokers too. */
    readonly sizeBytes: number;
    /** Records below this offset are read from the bucket. */
    readonly localStart: bigint;
    /** The offset after the last uploaded record. */
    readonly uploadedEnd: bigint;
    /** How long the oldest committed record has been waiting for its upload. */
    readonly uploadLagMs: number;
  };
}

/**
 * An entry returned by {@link Admin.topicStats}. The traffic counters add up what each responding
 * broker has counted since it started, so they drop when a broker stops.
 */
export interface TopicStats {
  /** Topic name. */
  readonly name: string;
  /** The size of one copy of the topic. Undefined if that of any partition is unknown. */
  readonly sizeBytes: number | undefined;
  /** The size of all replicas on the responding brokers. */
  readonly diskBytes: number;
  /** The size in remote storage, as far as the leaders reported it. Absent unless the topic is tiered. */
  readonly remoteBytes?: number;
  /** The number of retained offsets, including compacted ones. Undefined if any are unknown. */
  readonly records: number | undefined;
  /** Bytes accepted from producers. */
  readonly producedBytes: number;
  /** Records accepted from producers. */
  readonly producedRecords: number;
  /** Bytes sent to consumers. */
  readonly fetchedBytes: number;
  /** Records sent to consumers, counted by offset. */
  readonly fetchedRecords: number;
  /** The partitions, indexed by partition number. */
  readonly partitions: readonly PartitionStats[];
}

/** The result of {@link Admin.describeBroker}. */
export interface BrokerDetails {
  /** Node ID. */
  readonly nodeId: number;
  /** The total size of the broker's replicas. */
  readonly logBytes: number;
  /** Free space on the disk of the data directory. */
  readonly diskFreeBytes: number;
  /** Whether the broker rejects writes for lack of space. */
  readonly isDiskFull: boolean;
  /** The node's settings. The locations of keys, certificates and tokens read `(hidden)`. */
  readonly settings: readonly SettingInfo[];
}

const statsTimeoutMs = 2_000;

export async function fetchBrokerDetails(
  { calls, metadata }: ClientContext,
  nodeId: number,
  options?: RequestOptions,
): Promise<BrokerDetails> {
  const id = validateNodeId(nodeId);
  const response = await calls.call(adminService.describeBroker, {}, options, () => {
    const { brokers } = metadata.view;
    const broker = brokers.get(id);
    if (broker !== undefined) return addressOf(broker);
    const message = `broker ${nodeId} is not registered; the brokers are ${[...brokers.keys()].join(', ')}`;
    throw new HighwaterError('UNKNOWN_BROKER', message);
  });
  return { nodeId, ...response };
}

export async function fetchTopicStats(
  context: ClientContext,
  options: TopicStatsOptions = {},
): Promise<TopicStats[]> {
  rejectUnknownOptions(
    validateOptions(options, 'topicStats'),
    { topic: true, timeoutMs: true, signal: true },
    'topicStats',
  );
  const {
    topic,
    signal,
    timeoutMs = context.calls.withDistance(statsTimeoutMs),
  } = withDurations(options);
  if (topic !== undefined) await awaitTopic(context, topic, { signal, timeoutMs });
  const { topicsById } = context.metadata.view;
  const reports = await fetchLogReports(context, options);
  return [...topicsById.values()]
    .filter(({ name }) => topic === undefined || name === topic)
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map((view) => combineReports(view, reports.get(view.topicId) ?? new Map()));
}

/** Asks every unfenced broker about its replicas. Returns the responses by topic and broker. */
export async function fetchLogReports(
  { calls, metadata }: Pick<ClientContext, 'calls' | 'metadata'>,
  options: TopicStatsOptions = {},
): Promise<ReadonlyMap<TopicId, ReadonlyMap<number, TopicLogs>>> {
  const { topic, timeoutMs = calls.withDistance(statsTimeoutMs) } = withDurations(options);
  const { brokers } = metadata.view;
  const reports = new Map<TopicId, Map<number, TopicLogs>>();
  const queries = [...brokers.values()]
    .filter(({ fenced }) => !fenced)
    .map(async (broker) => {
      const response = await calls
        .call(adminService.describeLogs, { topic: topic ?? '' }, { ...options, timeoutMs }, () =>
          addressOf(broker),
        )
        .catch(ignoreUnavailable);
      for (const logs of response?.topics ?? []) {
        const byNode = reports.get(logs.topicId) ?? new Map<number, TopicLogs>();
        reports.set(logs.topicId, byNode.set(broker.nodeId, logs));
      }
    });
  await Promise.all(queries);
  return reports;
}

/** Turns a broker's failure to report into undefined. Denials and cancellations still throw. */
export function ignoreUnavailable(caught: unknown): undefined {
  const error = HighwaterError.from(caught);
  if (isDenial(error) || error.code === 'CANCELLED' || error.code === 'CLOSED') throw error;
  return undefined;
}

function combineReports(topic: TopicView, byNode: ReadonlyMap<number, TopicLogs>): TopicStats {
  const reports = [...byNode.values()];
  const led = new Map(
    [...byNode]
      .flatMap(([nodeId, { logs }]) =>
        logs.filter(({ partition }) => topic.partitions[partition]?.leader === nodeId),
      )
      .map((log) => [Number(log.partition), log]),
  );
  const logs = [...led.values()];
  const hasSizes = logs.length === topic.partitions.length;
  const hasOffsets = hasSizes && logs.every(({ highWatermark }) => highWatermark !== undefined);
  const remotes = logs.flatMap(({ remote }) => remote ?? []);
  return {
    name: topic.name,
    sizeBytes: hasSizes ? sum(logs, (log) => log.sizeBytes) : undefined,
    diskBytes: sum(reports, (report) => sum(report.logs, (log) => log.sizeBytes)),
    ...(remotes.length > 0 && { remoteBytes: sum(remotes, (remote) => remote.sizeBytes) }),
    records: hasOffsets
      ? sum(logs, (log) => (log.highWatermark ?? 0) - log.logStartOffset)
      : undefined,
    producedBytes: sum(reports, (report) => report.producedBytes),
    producedRecords: sum(reports, (report) => report.producedRecords),
    fetchedBytes: sum(reports, (report) => report.fetchedBytes),
    fetchedRecords: sum(reports, (report) => report.fetchedRecords),
    partitions: topic.partitions.map((_, partition) => {
      const log = led.get(partition);
      return withJson({
        partition,
        logStartOffset: log && BigInt(log.logStartOffset),
        highWatermark: log?.highWatermark === undefined ? undefined : BigInt(log.highWatermark),
        sizeBytes: log?.sizeBytes,
        ...(log?.remote && {
          remote: withJson({
            ...log.remote,
            localStart: BigInt(log.remote.localStart),
            uploadedEnd: BigInt(log.remote.uploadedEnd),
          }),
        }),
      });
    }),
  };
}

function sum<Item>(items: readonly Item[], value: (item: Item) => number): number {
  return items.reduce((total, item) => total + value(item), 0);
}
