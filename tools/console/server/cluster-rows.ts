/**
 * Converts the metadata image and node telemetry into the rows that the web console displays, as a
 * snapshot or as a delta. Images share unchanged structure, so an idle cluster is cheap to diff
 * even with many partitions.
 */

import type { ClusterStatus } from '../../../broker/metrics/node-view.ts';
import type { NodeTelemetry } from '../../../broker/metrics/telemetry.ts';
import type { PartitionState } from '../../../proto/generated/highwater/metadata/v1/records.ts';
import type {
  ReadTelemetryResponse,
  TopicTelemetry,
} from '../../../proto/generated/highwater/peer/v1/telemetry.ts';
import { deltaBetween } from '../../../proto/metadata/delta.ts';
import { isUnderReplicated, partitionMinIsr } from '../../../proto/metadata/eligibility.ts';
import { emptyImage, type MetadataImage, type TopicImage } from '../../../proto/metadata/image.ts';
import { type NodeId, nodeId, partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { formatHostPort } from '../../../proto/model/network/host-port.ts';
import { type Steps } from '../../../proto/model/primitives/steps.ts';
import type {
  BrokerUsage,
  NodeRow,
  NodeStats,
  PartitionRow,
  ReplicaRow,
  StateMessage,
  TopicRow,
} from '../messages.ts';

/** The cluster at one moment, as the serving node knows it. */
export interface ClusterSample extends ClusterStatus {
  readonly timestampMs: number;
  /** Monotonic. */
  readonly nowMs: number;
  telemetry(node: NodeId): NodeTelemetry | undefined;
}

/** Assigns each topic a short numeric handle and remembers which rows have been sent. */
export class ClusterRows {
  readonly #handles = new Map<TopicId, number>();
  /** The last row sent for each replica, by topic handle and then by `partition/node`. */
  readonly #sentRows = new Map<number, Map<string, ReplicaRow>>();
  /** The `receivedAt` of each node's last processed telemetry. */
  readonly #processedAt = new Map<NodeId, number>();
  #image: MetadataImage | undefined;
  #nextHandle = 1;

  /** Returns the changes since the previous call, or everything on the first call. */
  *delta(sample: ClusterSample): Steps<StateMessage> {
    const before = this.#image;
    this.#image = sample.image;
    return {
      ...commonFields(sample),
      isFull: before === undefined,
      ...this.#changes(before ?? emptyImage, sample.image),
      replicas: yield* this.#changedReplicas(sample),
    };
  }

  /** Returns the full state as of the last delta, for a browser that joins late. */
  snapshot(sample: ClusterSample): StateMessage {
    return {
      ...commonFields(sample),
      isFull: true,
      ...this.#changes(emptyImage, this.#image ?? emptyImage),
      replicas: Array.from(this.#sentRows.values(), (rows) => [...rows.values()]).flat(),
    };
  }

  /** Removes the rows of hidden topics from a message. Returns the same message if none is hidden. */
  restrict(message: StateMessage, isVisible: (topic: string) => boolean): StateMessage {
    const hidden = new Set<number>();
    this.#image?.topics.forEach(({ topicId, name }) => {
      if (!isVisible(name)) hidden.add(this.#getHandle(topicId));
    });
    if (hidden.size === 0) return message;
    return {
      ...message,
      nodes: message.nodes.map(withoutPartitionNames),
      topics: message.topics.filter(({ handle }) => !hidden.has(handle)),
      partitions: message.partitions.filter(({ topic }) => !hidden.has(topic)),
      replicas: message.replicas.filter(([topic]) => !hidden.has(topic)),
    };
  }

  #changes(
    before: MetadataImage,
    after: MetadataImage,
  ): Pick<StateMessage, 'topics' | 'partitions' | 'deletedTopics'> {
    const { topics, deletedTopics } = deltaBetween(before, after);
    return {
      topics: topics.map(({ topic }) => this.#topicRow(topic)),
      partitions: topics.flatMap(({ topic, partitions }) =>
        partitions.map((change) =>
          partitionRow(this.#getHandle(topic.topicId), topic, change.after),
        ),
      ),
      deletedTopics: deletedTopics.map((topicId) => this.#forget(topicId)),
    };
  }

  #topicRow({ topicId, name, isInternal }: TopicImage): TopicRow {
    return { handle: this.#getHandle(topicId), name, isInternal };
  }

  #getHandle(topicId: TopicId): number {
    const known = this.#handles.get(topicId);
    if (known !== undefined) return known;
    this.#handles.set(topicId, this.#nextHandle);
    return this.#nextHandle++;
  }

  #forget(topicId: TopicId): number {
    const handle = this.#getHandle(topicId);
    this.#handles.delete(topicId);
    this.#sentRows.delete(handle);
    return handle;
  }

  *#changedReplicas(sample: ClusterSample): Steps<ReplicaRow[]> {
    const changed: ReplicaRow[] = [];
    for (const node of sample.image.brokers.keys()) {
      const telemetry = sample.telemetry(node);
      if (telemetry === undefined || this.#processedAt.get(node) === telemetry.receivedAt) continue;
      this.#processedAt.set(node, telemetry.receivedAt);
      for (const topic of telemetry.report.topics) {
        const known = sample.image.topics.get(topic.topicId);
        if (known !== undefined) this.#collectChanged(node, topic, known, changed);
        yield topic.partitions.length;
      }
    }
    return changed;
  }

  #collectChanged(
    node: NodeId,
    topic: TopicTelemetry,
    known: TopicImage,
    changed: ReplicaRow[],
  ): void {
    const handle = this.#getHandle(topic.topicId);
    const sent = this.#sentRows.getOrInsert(handle, new Map());
    topic.partitions.forEach((partition, column) => {
      // The browser would drop a row for an unknown partition, and unchanged rows are not resent.
      if (!known.partitions.has(partitionNumber(partition))) return;
      const key = `${partition}/${node}`;
      const row: ReplicaRow = [
        handle,
        partition,
        node,
        topic.logStarts[column] ?? 0,
        topic.logEnds[column] ?? 0,
        topic.storedEnds[column] ?? 0,
        topic.watermarks[column] ?? 0,
        (topic.leading[column] ?? 0) - 1,
      ];
      const previous = sent.get(key);
      if (previous?.every((value, index) => value === row[index]) === true) return;
      sent.set(key, row);
      changed.push(row);
    });
  }
}

function commonFields(sample: ClusterSample) {
  const { timestampMs, image, isStale, controller, term } = sample;
  // A node without a controller learns of a fork from the voters.
  const reports = image.voters.flatMap(
    ({ nodeId }) => sample.telemetry(nodeId)?.report.metadataFork ?? [],
  );
  const fork = sample.fork ?? (isStale ? reports[0] : undefined);
  return {
    kind: 'state' as const,
    timestampMs,
    revision: image.revision,
    isStale,
    controller: controller ?? null,
    term,
    ...(fork !== undefined && { fork }),
    nodes: nodeRows(sample),
  };
}

/** A change to the topic's min ISR also appears as a change to each affected partition. */
function partitionRow(handle: number, topic: TopicImage, state: PartitionState): PartitionRow {
  const { partition, leader, leaderEpoch, partitionEpoch, replicas, isr, elr, suspects } = state;
  return {
    topic: handle,
    partition,
    leader: leader ?? null,
    leaderEpoch,
    partitionEpoch,
    replicas,
    isr,
    minInsyncReplicas: partitionMinIsr(topic, state),
    isUnderReplicated: isUnderReplicated(state),
    elr,
    semiSync: state.semiSyncMembers,
    suspects,
  };
}

/** One row per broker or voter, sorted by node ID. */
function nodeRows(sample: ClusterSample): NodeRow[] {
  const { image, nowMs } = sample;
  return sortedNodeIds(image).map((id) => {
    const broker = image.brokers.get(id);
    const hosting = image.hosting.get(id);
    const telemetry = sample.telemetry(id);
    return {
      id,
      address: broker === undefined ? '' : formatHostPort(broker),
      rack: broker?.rack ?? '',
      state: broker?.state ?? 'controller',
      intent: broker?.intent ?? '',
      degradation: broker?.degradation,
      voter: voterStatus(sample, id),
      leaders: hosting?.leaders ?? 0,
      replicas: hosting?.replicas ?? 0,
      statsAgeMs:
        telemetry === undefined ? null : Math.max(0, Math.round(nowMs - telemetry.receivedAt)),
      http: telemetry?.report.http ?? '',
      stats: telemetry === undefined ? null : toNodeStats(telemetry.report),
    };
  });
}

function sortedNodeIds(image: MetadataImage): readonly NodeId[] {
  const ids = new Set<number>(image.brokers.keys());
  for (const voter of image.voters) ids.add(voter.nodeId);
  return [...ids].sort((a, b) => a - b).map((id) => nodeId(id));
}

function voterStatus({ image, controller }: ClusterSample, id: NodeId): NodeRow['voter'] {
  const voter = image.voters.find((candidate) => candidate.nodeId === id);
  if (voter === undefined) return null;
  if (voter.isLearner) return 'learner';
  return controller === id ? 'active' : 'voter';
}

function withoutPartitionNames(node: NodeRow): NodeRow {
  if (node.stats?.storage === undefined) return node;
  const storage = { ...node.stats.storage, haltedPartitions: [], damagedOffsets: [] };
  return { ...node, stats: { ...node.stats, storage } };
}

function toNodeStats(report: ReadTelemetryResponse): NodeStats {
  const { ready, residentBytes, loopDelayUs, traffic, storage, limits } = report;
  return {
    isReady: ready,
    coordinatorProblems: report.coordinatorProblems,
    ...(storage && { storage }),
    ...(limits && { limits }),
    ...(report.backup && {
      backup: {
        ageMs: report.backup.ageMs ?? null,
        isFailing: report.backup.isFailing,
        isCoordinator: report.backup.isCoordinator,
      },
    }),
    residentBytes,
    loopDelayUs,
    roundTripsMs: Object.fromEntries(
      report.roundTrips.map((each) => [each.peer, each.roundTripMs]),
    ),
    producedBytes: traffic?.producedBytes ?? 0,
    producedRecords: traffic?.producedRecords ?? 0,
    fetchedBytes: traffic?.fetchedBytes ?? 0,
    produceMs: traffic?.produceMs ?? [],
  };
}

/** Telemetry that is older than this is left out of the usage report. */
const maxUsageAgeMs = 5_000;

/** Returns each responding broker's disk use and traffic by topic. */
export function usageRows(sample: ClusterSample): BrokerUsage[] {
  return [...sample.image.brokers.keys()].flatMap((node) => {
    const telemetry = sample.telemetry(node);
    if (telemetry === undefined || sample.nowMs - telemetry.receivedAt > maxUsageAgeMs) return [];
    const { report, receivedAt } = telemetry;
    const topics = report.topics.map(({ topicId, sizes, remoteBytes, traffic }) => ({
      topic: sample.image.topics.get(topicId)?.name ?? topicId,
      sizeBytes: sizes.reduce((sum, size) => sum + size, 0),
      remoteBytes,
      recordsIn: traffic?.producedRecords ?? 0,
      bytesIn: traffic?.producedBytes ?? 0,
      bytesOut: traffic?.fetchedBytes ?? 0,
    }));
    return [{ node, sampledMs: receivedAt, diskFreeBytes: report.diskFreeBytes, topics }];
  });
}
