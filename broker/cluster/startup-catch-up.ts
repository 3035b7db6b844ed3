/**
 * Keeps a starting broker unready until each replica that was out of sync has joined its ISR once,
 * so that a rolling restart driven by `/readyz` does not stop the next node too early.
 *
 * Two kinds of replica are not waited for: those whose election may need nodes that start later,
 * and those that a reassignment is adding, or is removing and no longer needs.
 */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import {
  canElectFromIsr,
  isLeaving,
  needsOutgoingReplicas,
} from '../../proto/metadata/eligibility.ts';
import { type MetadataImage, partitionsOn, type TopicImage } from '../../proto/metadata/image.ts';
import type { NodeId, TopicIdPartition } from '../../proto/model/ids.ts';

export class StartupCatchUp {
  readonly #self: NodeId;
  #behind: readonly TopicIdPartition[];
  /** How many of those partitions have a leader or are about to elect one. */
  #blockingCount = 0;

  /** `image` must contain the broker's registration. */
  constructor(self: NodeId, image: MetadataImage) {
    this.#self = self;
    this.#behind = Array.from(partitionsOn(image, self), ({ topic, partition }) => ({
      topicId: topic.topicId,
      partition: partition.partition,
    }));
    this.onImage(image);
  }

  onImage({ topics }: MetadataImage): void {
    this.#blockingCount = 0;
    this.#behind = this.#behind.filter(({ topicId, partition }) => {
      const topic = topics.get(topicId);
      const state = topic?.partitions.get(partition);
      if (topic === undefined || state === undefined) return false;
      if (!isBehind(topic, state, this.#self)) return false;
      if (state.leader !== undefined || canElectFromIsr(state)) this.#blockingCount++;
      return true;
    });
  }

  /** The reasons why the broker is not ready; empty once it has caught up. */
  reasons(): string[] {
    const count = this.#blockingCount;
    return count === 0 ? [] : [`catching up: ${count} of its replicas are not in sync yet`];
  }
}

function isBehind(topic: TopicImage, state: PartitionState, self: NodeId): boolean {
  const { replicas, isr, adding } = state;
  const isReassigning =
    adding.includes(self) || (isLeaving(state, self) && !needsOutgoingReplicas(topic, state));
  return replicas.includes(self) && !isr.includes(self) && !isReassigning;
}
