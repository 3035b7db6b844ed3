/** The console's model of the cluster, built by applying feed messages in order. */
import type {
  EventRow,
  FeedMessage,
  NodeRow,
  PartitionRow,
  StateMessage,
  TopicRow,
} from '../../messages.ts';

export interface ReplicaProgress {
  readonly logStart: number;
  readonly logEnd: number;
  readonly storedEnd: number;
  readonly watermark: number;
  /** The leader epoch if this replica leads, otherwise -1. */
  readonly leadingEpoch: number;
}

export interface PartitionView {
  /** Such as `orders/3`. Unlike topic handles, this stays valid across reconnects. */
  readonly key: string;
  readonly topic: TopicRow;
  row: PartitionRow;
  /**
   * By node ID. Former replicas are kept, because the feed would not resend unchanged offsets if
   * the partition were assigned to that node again.
   */
  readonly replicas: Map<number, ReplicaProgress>;
}

export interface ClusterState {
  /** The node that serves the feed, or 0 before the first hello. */
  node: number;
  clusterId: string;
  timestampMs: number;
  revision: number;
  isStale: boolean;
  controller: number | null;
  term: number;
  fork?: string | undefined;
  nodes: readonly NodeRow[];
  readonly topics: Map<number, TopicRow>;
  /** Keyed by `topicHandle/partition`. */
  readonly partitions: Map<string, PartitionView>;
  /** Sorted by topic name and partition, with internal topics last. */
  ordered: readonly PartitionView[];
  /** The most recent events, oldest first. */
  events: readonly EventRow[];
  /** Incremented whenever partitions are added or removed. */
  partitionSetVersion: number;
}

const maxEvents = 3_000;

export function emptyState(): ClusterState {
  return {
    node: 0,
    clusterId: '',
    timestampMs: 0,
    revision: 0,
    isStale: false,
    controller: null,
    term: 0,
    nodes: [],
    topics: new Map(),
    partitions: new Map(),
    ordered: [],
    events: [],
    partitionSetVersion: 0,
  };
}

export function applyMessage(state: ClusterState, message: FeedMessage): void {
  switch (message.kind) {
    case 'hello':
      state.node = message.node;
      // A node that has just started does not know its cluster yet.
      if (message.clusterId === '') return;
      // Revisions of different clusters are not comparable, so old events would sort above new
      // ones.
      if (state.clusterId !== '' && state.clusterId !== message.clusterId) state.events = [];
      state.clusterId = message.clusterId;
      return;
    case 'events':
      state.events = mergeEvents(state.events, message.events);
      return;
    case 'state':
      applyRows(state, message);
  }
}

function applyRows(state: ClusterState, message: StateMessage): void {
  const { timestampMs, revision, isStale, controller, term, fork, nodes } = message;
  Object.assign(state, { timestampMs, revision, isStale, controller, term, fork, nodes });
  let hasSetChanged = message.isFull || message.deletedTopics.length > 0;
  if (message.isFull) {
    state.topics.clear();
    state.partitions.clear();
  }
  for (const topic of message.topics) state.topics.set(topic.handle, topic);
  dropTopics(state, message.deletedTopics);
  for (const row of message.partitions)
    hasSetChanged = upsertPartition(state, row) || hasSetChanged;
  for (const [topic, partition, node, ...offsets] of message.replicas) {
    const [logStart, logEnd, storedEnd, watermark, leadingEpoch] = offsets;
    state.partitions
      .get(`${topic}/${partition}`)
      ?.replicas.set(node, { logStart, logEnd, storedEnd, watermark, leadingEpoch });
  }
  if (!hasSetChanged) return;
  state.partitionSetVersion++;
  state.ordered = [...state.partitions.values()].sort(byName);
}

function dropTopics({ topics, partitions }: ClusterState, gone: readonly number[]): void {
  if (gone.length === 0) return;
  for (const handle of gone) topics.delete(handle);
  for (const [key, { topic }] of partitions) if (!topics.has(topic.handle)) partitions.delete(key);
}

/** Returns true if the partition is new. */
function upsertPartition(state: ClusterState, row: PartitionRow): boolean {
  const id = `${row.topic}/${row.partition}`;
  const known = state.partitions.get(id);
  if (known !== undefined) {
    known.row = row;
    return false;
  }
  const topic = state.topics.get(row.topic);
  if (topic === undefined) return false;
  const key = `${topic.name}/${row.partition}`;
  state.partitions.set(id, { key, topic, row, replicas: new Map() });
  return true;
}

function byName(a: PartitionView, b: PartitionView): number {
  if (a.topic.isInternal !== b.topic.isInternal) return a.topic.isInternal ? 1 : -1;
  if (a.topic.name !== b.topic.name) return a.topic.name < b.topic.name ? -1 : 1;
  return a.row.partition - b.row.partition;
}

/**
 * Adds events, skipping duplicates. Standby controllers copy the journal with its sequence numbers
 * and times, so after a failover the same event arrives again with a different term.
 */
function mergeEvents(
  existing: readonly EventRow[],
  incoming: readonly EventRow[],
): readonly EventRow[] {
  const known = new Set(existing.map(eventKey));
  const fresh = incoming.filter((event) => !known.has(eventKey(event)));
  if (fresh.length === 0) return existing;
  return [...existing, ...fresh].sort(byRevision).slice(-maxEvents);
}

/** Orders by revision, because controller clocks can differ or jump backwards. */
function byRevision(a: EventRow, b: EventRow): number {
  return a.revision - b.revision || a.sequence - b.sequence;
}

function eventKey({ timestampMs, sequence, kind, subject }: EventRow): string {
  return `${timestampMs}/${sequence}/${kind}/${subject}`;
}
