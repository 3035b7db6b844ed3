/**
 * Tells retention and compaction which records of this broker's replicas a queue may still need.
 *
 * Every broker polls the queues' coordinators itself, because a follower with a full disk hears nothing
 * from its leader. A stored start offset rises only over finished records, so an old one is safe
 * unless an operator has just moved the queue back. An unknown one counts as 0.
 *
 * Queues times partitions can be far more than a node can hold, so nothing here enumerates those pairs.
 * The work is bounded by the share partitions that are stored, which state quotas limit.
 */

import { brokerMethods } from '../../proto/link/methods.ts';
import {
  type MetadataImage,
  type QueueImage,
  type TopicImage,
  topicNamed,
} from '../../proto/metadata/image.ts';
import { queuesTopic } from '../../proto/metadata/topic-name.ts';
import type { TopicIdPartition } from '../../proto/model/ids.ts';
import type { TopicSettings } from '../../proto/model/settings/topic-settings.ts';
import { topicState } from '../../proto/model/settings/topic-state.ts';
import { type Clock, DeadlineTimer } from '../../proto/runtime/clock.ts';
import type { BrokerCalls } from '../cluster/broker-calls.ts';
import { coordinatorPartition, type MetadataSource } from '../cluster/metadata-source.ts';
import type { QueueHold } from '../storage/core/log-policies.ts';
import { shareKey } from './core/share-store.ts';
import type { ShareLeader } from './share-leader.ts';
import { queueCallTimeoutMs } from './share-session.ts';

interface QueueHoldsOptions {
  readonly clock: Clock;
  readonly metadata: MetadataSource;
  readonly retentionCheckMs: number;
  replicas(): Iterable<TopicIdPartition>;
  shareLeaders(): readonly ShareLeader[];
}

/** A queue for which a topic keeps records longer than its settings ask. */
export interface HoldingQueue {
  readonly queue: string;
  readonly topic: string;
  readonly isProgressUnknown: boolean;
}

/** The result of a poll. */
interface Progress {
  /** By share key. */
  readonly starts: Map<string, number>;
  /** The queues whose coordinator did not respond. */
  readonly unreachable: QueueImage[];
  /** The names of the topics on this broker that wait for queues. */
  readonly topics: ReadonlySet<string>;
}

const maxPollIntervalMs = 10_000;
const queuesPerCall = 1_000;
/** Any backlog delays compaction a little, which is not worth reporting. */
const reportedCompactionDelayMs = 3_600_000;

export class QueueHolds {
  readonly #options: QueueHoldsOptions;
  readonly #queuesByTopic = new WeakMap<MetadataImage['queues'], Map<string, QueueImage[]>>();
  #progress: Progress = { starts: new Map(), unreachable: [], topics: new Set() };

  constructor(options: QueueHoldsOptions) {
    this.#options = options;
  }

  /** Polls for as long as the broker runs and the cluster has queues. */
  start(calls: BrokerCalls): void {
    const { clock, metadata, retentionCheckMs } = this.#options;
    let isPolling = false;
    const schedule = (): void => {
      if (metadata.isClosed) timer.cancel();
      else if (!isPolling && metadata.image.queues.size > 0)
        timer.arm(clock.now() + Math.min(retentionCheckMs, maxPollIntervalMs));
    };
    const timer = new DeadlineTimer(clock, () => {
      isPolling = true;
      void this.#poll(calls).finally(() => {
        isPolling = false;
        schedule();
      });
    });
    metadata.watch(schedule);
    schedule();
  }

  /** Returns undefined if no queue lists the partition's topic. */
  holdOn({ topicId, partition }: TopicIdPartition): QueueHold | undefined {
    const topic = this.#options.metadata.image.topics.get(topicId);
    if (topic === undefined) return undefined;
    // The queues of a topic that is being restored may not exist yet.
    const starts = topicState(topic.settings.guardLock).kind === 'restoring' ? [0] : [];
    for (const { queueId } of this.#queuesOn(topic)) {
      const key = shareKey({ queueId, topicId, partition });
      starts.push(this.#progress.starts.get(key) ?? 0);
      if (!this.#progress.starts.has(key)) break;
    }
    if (starts.length === 0) return undefined;
    return { from: Math.min(...starts), extensionMs: topic.settings.queueExtensionMs };
  }

  /** Lists, for the cluster's health, the queues with overdue records on this leader or with unknown progress. */
  holdingQueues(): HoldingQueue[] {
    const { clock, metadata } = this.#options;
    const found = new Map<string, HoldingQueue>();
    const add = ({ name: queue }: QueueImage, topic: string, isProgressUnknown: boolean): void => {
      if (metadata.image.queues.get(queue)?.settings.topics.includes(topic))
        found.set(`${topic}/${queue}`, { queue, topic, isProgressUnknown });
    };
    for (const queue of this.#progress.unreachable)
      for (const topic of queue.settings.topics)
        if (this.#progress.topics.has(topic)) add(queue, topic, true);
    for (const leader of this.#options.shareLeaders()) {
      const topic = metadata.image.topics.get(leader.id.topicId);
      const ageMs = clock.wall() - (leader.stats()?.oldestTimestampMs ?? Infinity);
      if (topic !== undefined && isHeldAtAge(topic.settings, ageMs))
        add(leader.queue, topic.name, false);
    }
    return [...found.values()];
  }

  async #poll(calls: BrokerCalls): Promise<void> {
    const stateTopic = topicNamed(this.#options.metadata.image, queuesTopic);
    if (stateTopic === undefined) return;
    const starts = new Map<string, number>();
    const unreachable: QueueImage[] = [];
    const topics = this.#hostedTopics();
    const queues = new Set(topics.flatMap((topic) => this.#queuesOn(topic)));
    const byPartition = Map.groupBy(queues, ({ queueId }) =>
      coordinatorPartition(queueId, stateTopic),
    );
    const polls = Array.from(byPartition, async ([partition, rest]) => {
      while (rest.length > 0) {
        const page = rest.splice(0, queuesPerCall);
        const response = await calls
          .toLeader(
            { topicId: stateTopic.topicId, partition },
            brokerMethods.findShares,
            { queueIds: page.map(({ queueId }) => queueId) },
            { timeoutMs: queueCallTimeoutMs },
          )
          .catch(() => undefined);
        if (response === undefined) unreachable.push(...page);
        for (const { share, position } of response?.shares ?? [])
          if (position !== undefined) starts.set(share, position.startOffset);
      }
    });
    await Promise.all(polls);
    this.#progress = { starts, unreachable, topics: new Set(topics.map(({ name }) => name)) };
  }

  /** The topics that have a replica here, and wait for a queue. */
  #hostedTopics(): TopicImage[] {
    const { topics } = this.#options.metadata.image;
    const ids = new Set(Array.from(this.#options.replicas(), ({ topicId }) => topicId));
    return [...ids]
      .flatMap((topicId) => topics.get(topicId) ?? [])
      .filter((topic) => this.#queuesOn(topic).length > 0);
  }

  /** The queues that a topic waits for. */
  #queuesOn({ name, settings }: TopicImage): readonly QueueImage[] {
    if (settings.queueExtensionMs === 0) return [];
    const { queues } = this.#options.metadata.image;
    const byTopic = this.#queuesByTopic.getOrInsertComputed(queues, () =>
      indexByTopic(queues.values()),
    );
    return byTopic.get(name) ?? [];
  }
}

function indexByTopic(queues: Iterable<QueueImage>): Map<string, QueueImage[]> {
  const byTopic = new Map<string, QueueImage[]>();
  for (const queue of queues)
    for (const topic of queue.settings.topics) {
      if (!byTopic.has(topic)) byTopic.set(topic, []);
      byTopic.get(topic)?.push(queue);
    }
  return byTopic;
}

/** Whether an unfinished record of this age delays retention or compaction. */
function isHeldAtAge(settings: TopicSettings, ageMs: number): boolean {
  const {
    deletes,
    compacts,
    retentionMs = Infinity,
    minCompactionLagMs,
    queueExtensionMs,
  } = settings;
  if (queueExtensionMs === 0) return false;
  const compactionDelayMs = ageMs - minCompactionLagMs;
  return (
    (deletes && ageMs > retentionMs) || (compacts && compactionDelayMs > reportedCompactionDelayMs)
  );
}
