/**
 * The metadata image and the heard figures as rows for a browser, as a whole or as what changed since
 * the rows before. Images share what did not change, so a quiet cluster of many partitions costs little.
 */
import type {
  NodeRow,
  PartitionRow,
  ReplicaRow,
  StateMessage,
  TopicRow,
} from '../../../proto/console/messages.ts';
import type { PartitionState } from '../../../proto/generated/highwater/metadata/v1/records.ts';
import type { TopicTelemetry } from '../../../proto/generated/highwater/peer/v1/telemetry.ts';
import { deltaBetween } from '../../../proto/metadata/delta.ts';
import { emptyImage, type MetadataImage, type TopicImage } from '../../../proto/metadata/image.ts';
import { isUnderReplicated, minimumOf } from '../../../proto/metadata/partition-fault.ts';
import { type NodeId, partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { nodeRows } from './node-rows.ts';
import type { HeardTelemetry } from './peer-telemetry.ts';

/** The cluster at one moment, as the serving node knows it. */
export interface ClusterMoment {
  readonly wallMs: number;
  /** Monotonic. */
  readonly nowMs: number;
  readonly image: MetadataImage;
  readonly isStale: boolean;
  readonly controller: NodeId | undefined;
  readonly term: number;
  heard(node: NodeId): HeardTelemetry | undefined;
}

/** Gives rows their handles and remembers what was told. */
export class ClusterRows {
  readonly #handles = new Map<TopicId, number>();
  /** The last row told of each replica, by topic handle, then by partition and node. */
  readonly #told = new Map<number, Map<string, ReplicaRow>>();
  readonly #toldAt = new Map<NodeId, number>();
  #image: MetadataImage | undefined;
  #nextHandle = 1;

  /** What changed since the last call; everything at the first. */
  delta(moment: ClusterMoment): StateMessage {
    const before = this.#image;
    this.#image = moment.image;
    return {
      ...head(moment),
      isFull: before === undefined,
      ...this.#changes(before ?? emptyImage, moment.image),
      replicas: this.#changedReplicas(moment),
    };
  }

  /** Everything as it was told last, for a browser that comes later. */
  whole(moment: ClusterMoment): StateMessage {
    return {
      ...head(moment),
      isFull: true,
      ...this.#changes(emptyImage, this.#image ?? emptyImage),
      replicas: Array.from(this.#told.values(), (rows) => [...rows.values()]).flat(),
    };
  }

  #changes(
    before: MetadataImage,
    after: MetadataImage,
  ): Pick<StateMessage, 'topics' | 'partitions' | 'goneTopics'> {
    const { topics, deletedTopics } = deltaBetween(before, after);
    return {
      topics: topics.map(({ topic }) => this.#topicRow(topic)),
      partitions: topics.flatMap(({ topic, partitions }) =>
        partitions.map((change) =>
          partitionRow(this.#handleOf(topic.topicId), topic, change.after),
        ),
      ),
      goneTopics: deletedTopics.map((topicId) => this.#forget(topicId)),
    };
  }

  #topicRow({ topicId, name, isInternal }: TopicImage): TopicRow {
    return { handle: this.#handleOf(topicId), name, isInternal };
  }

  #handleOf(topicId: TopicId): number {
    const known = this.#handles.get(topicId);
    if (known !== undefined) return known;
    this.#handles.set(topicId, this.#nextHandle);
    return this.#nextHandle++;
  }

  #forget(topicId: TopicId): number {
    const handle = this.#handleOf(topicId);
    this.#handles.delete(topicId);
    this.#told.delete(handle);
    return handle;
  }

  #changedReplicas(moment: ClusterMoment): ReplicaRow[] {
    const changed: ReplicaRow[] = [];
    for (const node of moment.image.brokers.keys()) {
      const heard = moment.heard(node);
      if (heard === undefined || this.#toldAt.get(node) === heard.heardAt) continue;
      this.#toldAt.set(node, heard.heardAt);
      for (const topic of heard.figures.topics) {
        const known = moment.image.topics.get(topic.topicId);
        if (known !== undefined) this.#compare(node, topic, known, changed);
      }
    }
    return changed;
  }

  #compare(node: NodeId, topic: TopicTelemetry, known: TopicImage, changed: ReplicaRow[]): void {
    const handle = this.#handleOf(topic.topicId);
    const told = this.#told.get(handle) ?? new Map<string, ReplicaRow>();
    this.#told.set(handle, told);
    topic.partitions.forEach((partition, at) => {
      // The page has no place for it yet, and what was told once is not told again.
      if (!known.partitions.has(partitionNumber(partition))) return;
      const key = `${partition}/${node}`;
      const row: ReplicaRow = [
        handle,
        partition,
        node,
        topic.logStarts[at] ?? 0,
        topic.logEnds[at] ?? 0,
        topic.storedEnds[at] ?? 0,
        topic.watermarks[at] ?? 0,
        (topic.leading[at] ?? 0) - 1,
      ];
      const was = told.get(key);
      if (was?.every((value, index) => value === row[index]) === true) return;
      told.set(key, row);
      changed.push(row);
    });
  }
}

function head(moment: ClusterMoment): {
  readonly kind: 'state';
  readonly wallMs: number;
  readonly revision: number;
  readonly isStale: boolean;
  readonly controller: number | null;
  readonly term: number;
  readonly nodes: readonly NodeRow[];
} {
  const { wallMs, image, isStale, controller, term } = moment;
  return {
    kind: 'state',
    wallMs,
    revision: image.revision,
    isStale,
    controller: controller ?? null,
    term,
    nodes: nodeRows(moment),
  };
}

/** A change of the topic's minimum is a change of each partition that it concerns. */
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
    minInsyncReplicas: minimumOf(topic, state),
    isUnderReplicated: isUnderReplicated(state),
    elr,
    semiSync: state.semiSyncMembers,
    suspects,
  };
}
