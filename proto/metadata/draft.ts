/**
 * A mutable copy-on-write view of an image, used while one change is replayed. The base image is
 * never modified, so a draft can simply be dropped if the change turns out to be invalid.
 */
import type { PartitionState } from '../generated/highwater/metadata/v1/records.ts';
import type { NodeId, TopicId } from '../model/ids.ts';
import type { Revision } from '../model/offset.ts';
import type { Hosting, MetadataImage, TopicImage } from './image.ts';
import { type Owner, PersistentMap } from './persistent-map.ts';
import { normalizeTopicName } from './topic-name.ts';

export type ImageDraft = { -readonly [Field in keyof MetadataImage]: MetadataImage[Field] } & {
  readonly owner: Owner;
  /** Caches the most recently used topic, since the records of a change are grouped by topic. */
  latest: TopicImage | undefined;
};

/** Starts the draft for the change at `revision`. */
export function openDraft(image: MetadataImage, revision: Revision): ImageDraft {
  return { ...image, revision, owner: { purpose: 'one change' }, latest: undefined };
}

/** Returns the finished image. The draft must not be used afterwards. */
export function sealDraft(draft: ImageDraft): MetadataImage {
  const { owner: _owner, latest: _latest, ...image } = draft;
  return Object.freeze(image);
}

/** Stores a partition, updates the indexes and counts, and returns the updated topic. */
export function putPartition(
  draft: ImageDraft,
  topic: TopicImage,
  before: PartitionState | undefined,
  state: PartitionState,
): TopicImage {
  const after = compact(state);
  const partitions = topic.partitions.set(after.partition, after, draft.owner);
  updateIndexes(draft, topic.topicId, before, after);
  // If this draft owns the map, it was updated in place.
  if (partitions === topic.partitions) return topic;
  const { topicId, name, isInternal, config, settings, tierEpoch } = topic;
  const fields = { topicId, name, isInternal, config, settings, partitions };
  // A change that was made at level 1 forgets the tier epoch. Old logs still hold such changes, and
  // all nodes must agree on the topic's archive.
  const keepsEpoch = tierEpoch !== undefined && draft.featureLevel > 1;
  const next = keepsEpoch ? { ...fields, tierEpoch } : fields;
  putTopic(draft, next);
  return next;
}

export function getDraftTopic(draft: ImageDraft, topicId: TopicId): TopicImage | undefined {
  if (draft.latest?.topicId === topicId) return draft.latest;
  draft.latest = draft.topics.get(topicId);
  return draft.latest;
}

/** Stores a topic without updating the indexes, so its partitions must already be indexed. */
export function putTopic(draft: ImageDraft, topic: TopicImage): void {
  draft.topics = draft.topics.set(topic.topicId, topic, draft.owner);
  draft.latest = topic;
}

/** Removes a topic and all its partitions. */
export function dropTopic(draft: ImageDraft, topic: TopicImage): void {
  for (const partition of topic.partitions.values()) {
    updateIndexes(draft, topic.topicId, partition, undefined);
  }
  draft.topics = draft.topics.delete(topic.topicId, draft.owner);
  draft.latest = undefined;
  draft.topicIds = draft.topicIds.delete(normalizeTopicName(topic.name), draft.owner);
}

function updateIndexes(
  draft: ImageDraft,
  topicId: TopicId,
  before: PartitionState | undefined,
  after: PartitionState | undefined,
): void {
  if (before === undefined) draft.partitionCount++;
  if (after === undefined) draft.partitionCount--;
  if (before !== undefined && before.leader === undefined) draft.leaderlessCount--;
  if (after !== undefined && after.leader === undefined) draft.leaderlessCount++;
  const hasSameFirstTwo =
    before?.replicas[0] === after?.replicas[0] && before?.replicas[1] === after?.replicas[1];
  // A broker is indexed only while it has replicas, so decrement before removing replicas and
  // increment after adding them.
  if (!hasSameFirstTwo) countPreference(draft, before, -1);
  for (const node of before?.replicas ?? []) {
    if (after?.replicas.includes(node) !== true)
      adjustHosting(draft, node, { topicId, replicas: -1 });
  }
  for (const node of after?.replicas ?? []) {
    if (before?.replicas.includes(node) !== true)
      adjustHosting(draft, node, { topicId, replicas: 1 });
  }
  if (!hasSameFirstTwo) countPreference(draft, after, 1);
  if (before?.leader === after?.leader) return;
  if (before?.leader !== undefined) adjustHosting(draft, before.leader, { topicId, leaders: -1 });
  if (after?.leader !== undefined) adjustHosting(draft, after.leader, { topicId, leaders: 1 });
}

interface HostingDelta {
  readonly topicId: TopicId;
  readonly replicas?: number;
  readonly leaders?: number;
}

function adjustHosting(draft: ImageDraft, node: NodeId, delta: HostingDelta): void {
  const hosting = draft.hosting.get(node) ?? emptyHosting;
  const replicas = hosting.replicas + (delta.replicas ?? 0);
  const leaders = hosting.leaders + (delta.leaders ?? 0);
  const { preferred, secondReplicas } = hosting;
  let { topics } = hosting;
  if (delta.replicas !== undefined)
    topics = addToCount(draft, topics, delta.topicId, delta.replicas);
  draft.hosting =
    replicas === 0 && leaders === 0
      ? draft.hosting.delete(node, draft.owner)
      : draft.hosting.set(
          node,
          { replicas, leaders, preferred, topics, secondReplicas },
          draft.owner,
        );
}

function countPreference(draft: ImageDraft, state: PartitionState | undefined, by: 1 | -1): void {
  const first = state?.replicas[0];
  const second = state?.replicas[1];
  if (first === undefined) return;
  const hosting = draft.hosting.get(first) ?? emptyHosting;
  const { replicas, leaders, topics } = hosting;
  const preferred = hosting.preferred + by;
  const secondReplicas =
    second === undefined
      ? hosting.secondReplicas
      : addToCount(draft, hosting.secondReplicas, second, by);
  draft.hosting = draft.hosting.set(
    first,
    { replicas, leaders, preferred, topics, secondReplicas },
    draft.owner,
  );
}

function addToCount<Key extends TopicId | NodeId>(
  { owner }: ImageDraft,
  counts: PersistentMap<Key, number>,
  key: Key,
  by: number,
): PersistentMap<Key, number> {
  const count = (counts.get(key) ?? 0) + by;
  return count === 0 ? counts.delete(key, owner) : counts.set(key, count, owner);
}

const emptyHosting: Hosting = {
  replicas: 0,
  leaders: 0,
  preferred: 0,
  topics: PersistentMap.empty<TopicId, number>(),
  secondReplicas: PersistentMap.empty<NodeId, number>(),
};

/**
 * Interns the node lists. Always uses the same field order, so that property reads stay
 * monomorphic.
 */
function compact(state: PartitionState): PartitionState {
  return {
    partition: state.partition,
    leader: state.leader,
    leaderEpoch: state.leaderEpoch,
    partitionEpoch: state.partitionEpoch,
    replicas: internNodeList(state.replicas),
    isr: internNodeList(state.isr),
    elr: internNodeList(state.elr),
    lastKnownElr: internNodeList(state.lastKnownElr),
    semiSyncMembers: internNodeList(state.semiSyncMembers),
    semiSyncReplicas: state.semiSyncReplicas,
    adding: internNodeList(state.adding),
    removing: internNodeList(state.removing),
    suspects: internNodeList(state.suspects),
    unconfirmed: internNodeList(state.unconfirmed),
    uncleanEpoch: state.uncleanEpoch,
    successor: state.successor,
    electionCause: state.electionCause,
    formerReplicas: internNodeList(state.formerReplicas),
    isRepair: state.isRepair,
    rackGoal: state.rackGoal,
    needsVerification: state.needsVerification,
  };
}

/** Must be a power of two. On a collision, the newer list replaces the older one. */
const internTableSize = 4096;
const internTable: (readonly NodeId[] | undefined)[] = Array.from({ length: internTableSize });
const emptyNodeList: readonly NodeId[] = Object.freeze([]);

/**
 * Returns an equal list seen earlier, or else `nodes`. With 100,000 partitions, duplicate replica
 * lists would take most of an image's memory. The cache affects only object identity.
 */
function internNodeList(nodes: readonly NodeId[]): readonly NodeId[] {
  if (nodes.length === 0) return emptyNodeList;
  let hash = 0x811c9dc5;
  for (let i = 0; i < nodes.length; i++) hash = Math.imul(hash ^ (nodes[i] as NodeId), 0x01000193);
  const slot = (hash ^ (hash >>> 15)) & (internTableSize - 1);
  const known = internTable[slot];
  if (known !== undefined && isEqual(known, nodes)) return known;
  internTable[slot] = nodes;
  return nodes;
}

function isEqual(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}
