/** Coverage only: counts the metadata snapshots that make a running node skip a leader epoch. */
import { deltaBetween } from '../../../proto/metadata/delta.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import type { Checker, World } from '../world.ts';

interface SkippedPartition {
  readonly topicId: TopicId;
  readonly after: PartitionState;
}

export class SkippedEpochCounter implements Checker {
  readonly name = 'skipped-epochs';
  readonly #world: World;
  readonly #nodes: readonly SimNode[];
  /** The last image seen for each broker or controller instance. */
  readonly #images = new WeakMap<object, MetadataImage>();
  /** Partitions whose epochs a standby skipped, kept until that controller becomes active. */
  readonly #standbys = new WeakMap<object, readonly SkippedPartition[]>();

  constructor(world: World, nodes: readonly SimNode[]) {
    this.#world = world;
    this.#nodes = nodes;
  }

  check(): void {
    for (const { running } of this.#nodes) {
      if (running?.broker !== undefined) this.#findSkipped('broker', running.broker);
      const controller = running?.controller;
      if (controller === undefined) continue;
      const skipped = this.#findSkipped('controller', controller);
      if (skipped.length > 0) this.#standbys.set(controller, skipped);
      if (controller.quorum.isActive) this.#noteActive(controller);
    }
  }

  #findSkipped(
    role: string,
    holder: { readonly image: MetadataImage },
  ): readonly SkippedPartition[] {
    const { image } = holder;
    const older = this.#images.get(holder);
    if (older === image) return [];
    this.#images.set(holder, image);
    // Detect a snapshot: it shares nothing with the previous image, and no delta replaces both.
    if (older === undefined || older.voters === image.voters || older.topicIds === image.topicIds)
      return [];
    const skipped = deltaBetween(older, image).topics.flatMap(
      ({ topic: { topicId }, partitions }) =>
        partitions
          .filter(({ before, after }) => after.leaderEpoch > (before?.leaderEpoch ?? Infinity) + 1)
          .map(({ after }) => ({ topicId, after })),
    );
    if (skipped.length > 0) this.#world.reach(`epochs skipped: by a ${role}`);
    return skipped;
  }

  #noteActive(controller: { readonly image: MetadataImage }): void {
    const skipped = this.#standbys.get(controller);
    if (skipped === undefined) return;
    this.#standbys.delete(controller);
    this.#world.reach('epochs skipped: the controller becomes active');
    const isStillOpen = ({ topicId, after }: SkippedPartition): boolean => {
      const state = controller.image.topics.get(topicId)?.partitions.get(after.partition);
      return state?.leaderEpoch === after.leaderEpoch && state.leader === undefined;
    };
    if (skipped.some(isStillOpen))
      this.#world.reach('epochs skipped: the controller inherits the election');
  }
}
