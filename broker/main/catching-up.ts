/**
 * The replicas that a broker found out of sync at its start, until each has been let in once. Whoever restarts one
 * node after the other by `/readyz` must not take the next one away before that.
 *
 * Not waited for: a partition whose election may need the nodes that are started after this one; and a replica
 * that is only moving here or away, which nobody counts on. One that a move has to keep is counted on.
 */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import { electsFromInSync, isLeaving, needsLeaving } from '../../proto/metadata/eligibility.ts';
import { type MetadataImage, partitionsOn, type TopicImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { LogKey } from '../log/log-key.ts';
import { keyOfHosted } from '../partitions/partition-facts.ts';

export class CatchingUp {
  readonly #self: NodeId;
  #behind: readonly LogKey[];

  /** With the image at the broker's registration, or a later one. */
  constructor(self: NodeId, image: MetadataImage) {
    this.#self = self;
    this.#behind = Array.from(partitionsOn(image, self), keyOfHosted);
    this.follow(image);
  }

  follow({ topics }: MetadataImage): void {
    this.#behind = this.#behind.filter(({ topicId, partition }) => {
      const topic = topics.get(topicId);
      const state = topic?.partitions.get(partition);
      return topic !== undefined && state !== undefined && isAwaited(topic, state, this.#self);
    });
  }

  /** Why the broker is not ready; empty once all are in. */
  reasons(): string[] {
    const { length } = this.#behind;
    return length === 0 ? [] : [`catching up: ${length} of its replicas are not in sync yet`];
  }
}

function isAwaited(topic: TopicImage, state: PartitionState, self: NodeId): boolean {
  const { leader, replicas, isr, adding } = state;
  const isMoving = adding.includes(self) || (isLeaving(state, self) && !needsLeaving(topic, state));
  const isLed = leader !== undefined || electsFromInSync(state);
  return isLed && replicas.includes(self) && !isr.includes(self) && !isMoving;
}
