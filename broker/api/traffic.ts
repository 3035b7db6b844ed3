/**
 * Client traffic statistics since start-up, read by `/metrics` and the web console. They are
 * updated per message, never per record, to keep the data path fast.
 */

import type { MetadataImage } from '../../proto/metadata/image.ts';
import { LatencyHistogram } from '../../proto/model/cluster/latency-buckets.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import type { MemoryBudget } from '../../proto/runtime/memory-budget.ts';
import { PrincipalUsage } from './principal-usage.ts';

export interface TopicTraffic {
  producedBytes: number;
  producedRecords: number;
  fetchedBytes: number;
  /** Counted by offset, so it includes records that compaction has removed. */
  fetchedRecords: number;
}

export const noTraffic: Readonly<TopicTraffic> = {
  producedBytes: 0,
  producedRecords: 0,
  fetchedBytes: 0,
  fetchedRecords: 0,
};

export class TrafficStats {
  readonly locks = { grants: 0, expirations: 0, refusedWrites: 0 };
  readonly quotas = { delayedMs: { produce: 0, fetch: 0, request: 0 }, refusals: 0 };
  readonly principals = new PrincipalUsage();
  producedBytes = 0;
  producedRecords = 0;
  /** Bytes sent to consumers. Excludes replication. */
  fetchedBytes = 0;
  /** Latency of produce requests, unary and streamed. */
  readonly produceMs = new LatencyHistogram();
  /** Latency of unary requests, by method. */
  readonly requestMs = new Map<string, LatencyHistogram>();
  kafkaConnections = 0;
  readonly fetchSessions = {
    /** ID 0 marks the last request of a client that uses no sessions. */
    open: new Set<{ readonly id: number; readonly size: number }>(),
    cachedBytes: 0,
    evictions: 0,
  };
  /** Reads the memory pool of large Kafka requests. The listener supplies it. */
  largeRequestBytes = () => ({ reserved: 0, waiting: 0 });
  /** Kafka connections that this broker closed, by reason. */
  readonly kafkaDisconnects = new Map<string, number>();
  readonly #topics = new Map<TopicId, TopicTraffic>();
  #unsentReads: MemoryBudget | undefined;

  /** Bytes read from disk for consumers and still waiting to be sent. */
  get unsentBytes(): number {
    return this.#unsentReads?.used ?? 0;
  }

  trackUnsentReads(budget: MemoryBudget): void {
    this.#unsentReads = budget;
  }

  /** The topics that clients have used on this node. May include deleted ones. */
  get topics(): ReadonlyMap<TopicId, Readonly<TopicTraffic>> {
    return this.#topics;
  }

  recordProduce(topicId: TopicId, bytes: number, records: number): void {
    this.producedBytes += bytes;
    this.producedRecords += records;
    const topic = this.#topic(topicId);
    topic.producedBytes += bytes;
    topic.producedRecords += records;
  }

  recordFetch(topicId: TopicId, bytes: number, records: number): void {
    this.fetchedBytes += bytes;
    const topic = this.#topic(topicId);
    topic.fetchedBytes += bytes;
    topic.fetchedRecords += records;
  }

  /** Forgets deleted topics once there are more entries than topics, so most calls do no work. */
  prune({ topics }: MetadataImage): void {
    if (this.#topics.size <= topics.size) return;
    for (const topicId of this.#topics.keys())
      if (!topics.has(topicId)) this.#topics.delete(topicId);
  }

  #topic(topicId: TopicId): TopicTraffic {
    let topic = this.#topics.get(topicId);
    if (topic === undefined) {
      topic = { ...noTraffic };
      this.#topics.set(topicId, topic);
    }
    return topic;
  }
}
