/**
 * The replicas that a broker found out of sync at its start, until each has been let in once. Whoever restarts one
 * node after the other by `/readyz` must not take the next one away before that.
 *
 * Not waited for: a partition for as long as its election may need the nodes that are started after this one; and a
 * replica that is only moving here or away, which nobody counts on. One that a move has to keep is counted on.
 */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import { electsFromInSync, isLeaving, needsLeaving } from '../../proto/metadata/eligibility.ts';
import { type MetadataImage, partitionsOn, type TopicImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { LogKey } from '../storage/log-key.ts';
import { toLogKey } from './partition-metadata.ts';

export class CatchingUp {
  readonly #self: NodeId;
  #behind: readonly LogKey[];
  /** How many of them have a leader, or are about to. */
  #ledCount = 0;

  /** With the image at the broker's registration, or a later one. */
  constructor(self: NodeId, image: MetadataImage) {
    this.#self = self;
    this.#behind = Array.from(partitionsOn(image, self), toLogKey);
    this.follow(image);
  }

  follow({ topics }: MetadataImage): void {
    this.#ledCount = 0;
    this.#behind = this.#behind.filter(({ topicId, partition }) => {
      const topic = topics.get(topicId);
      const state = topic?.partitions.get(partition);
      if (topic === undefined || state === undefined) return false;
      if (!isBehind(topic, state, this.#self)) return false;
      if (state.leader !== undefined || electsFromInSync(state)) this.#ledCount++;
      return true;
    });
  }

  /** Why the broker is not ready; empty once all are in. */
  reasons(): string[] {
    const count = this.#ledCount;
    return count === 0 ? [] : [`catching up: ${count} of its replicas are not in sync yet`];
  }
}

function isBehind(topic: TopicImage, state: PartitionState, self: NodeId): boolean {
  const { replicas, isr, adding } = state;
  const isMoving = adding.includes(self) || (isLeaving(state, self) && !needsLeaving(topic, state));
  return replicas.includes(self) && !isr.includes(self) && !isMoving;
}
