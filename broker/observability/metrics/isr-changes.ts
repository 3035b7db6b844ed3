/**
 * Replicas that left in-sync sets, and that joined them, as the metadata has it committed. One node counts each
 * change, so that the sum over all nodes is that of the cluster: who leads after it, else who is first in the set,
 * else the least of the active brokers. Who led before has mostly died then, and counts only where none is left.
 */
import type { PartitionState } from '../../../proto/generated/highwater/metadata/v1/records.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { NodeId } from '../../../proto/model/ids.ts';

export class IsrChanges {
  shrinks = 0;
  expands = 0;
  readonly #self: NodeId;
  #image: MetadataImage | undefined;

  constructor(self: NodeId) {
    this.#self = self;
  }

  /** Counts what has changed since the image before. */
  follow(image: MetadataImage): void {
    const earlier = this.#image;
    this.#image = image;
    if (earlier === undefined) return;
    for (const topic of image.topics.changesSince(earlier.topics)) {
      if (topic.before === undefined || topic.after === undefined) continue;
      for (const { before, after } of topic.after.partitions.changesSince(topic.before.partitions))
        if (before !== undefined && after !== undefined) this.#count(image, before, after);
    }
  }

  #count(image: MetadataImage, before: PartitionState, after: PartitionState): void {
    const counter = after.leader ?? after.isr[0] ?? leastActive(image) ?? before.leader;
    if (counter !== this.#self) return;
    this.shrinks += before.isr.filter((node) => !after.isr.includes(node)).length;
    this.expands += after.isr.filter((node) => !before.isr.includes(node)).length;
  }
}

function leastActive({ brokers }: MetadataImage): NodeId | undefined {
  let least: NodeId | undefined;
  for (const { nodeId, state } of brokers.values())
    if (state === 'active' && (least === undefined || nodeId < least)) least = nodeId;
  return least;
}
