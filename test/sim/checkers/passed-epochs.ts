/** Checks nothing: it counts the snapshots that take a running node past a leader epoch, and what comes of them. */
import { deltaBetween } from '../../../proto/metadata/delta.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import type { Checker, World } from '../world.ts';

interface Passed {
  readonly topicId: TopicId;
  readonly after: PartitionState;
}

export class PassedEpochs implements Checker {
  readonly name = 'passed-epochs';
  readonly #world: World;
  readonly #nodes: readonly SimNode[];
  /** By the role of a process. */
  readonly #images = new WeakMap<object, MetadataImage>();
  /** What the last such snapshot has told a controller that was not active since. */
  readonly #standbys = new WeakMap<object, readonly Passed[]>();

  constructor(world: World, nodes: readonly SimNode[]) {
    this.#world = world;
    this.#nodes = nodes;
  }

  check(): void {
    for (const { running } of this.#nodes) {
      if (running?.broker !== undefined) this.#look('broker', running.broker);
      const controller = running?.controller;
      if (controller === undefined) continue;
      const passed = this.#look('controller', controller);
      if (passed.length > 0) this.#standbys.set(controller, passed);
      if (controller.quorum.isActive) this.#noteActive(controller);
    }
  }

  #look(role: string, holder: { readonly image: MetadataImage }): readonly Passed[] {
    const { image } = holder;
    const older = this.#images.get(holder);
    if (older === image) return [];
    this.#images.set(holder, image);
    // No change replaces both, and a snapshot shares nothing with the image before it.
    if (older === undefined || older.voters === image.voters || older.topicIds === image.topicIds)
      return [];
    const passed = deltaBetween(older, image).topics.flatMap(({ topic: { topicId }, partitions }) =>
      partitions
        .filter(({ before, after }) => after.leaderEpoch > (before?.leaderEpoch ?? Infinity) + 1)
        .map(({ after }) => ({ topicId, after })),
    );
    if (passed.length > 0) this.#world.reach(`epochs passed: by a ${role}`);
    return passed;
  }

  #noteActive(controller: { readonly image: MetadataImage }): void {
    const passed = this.#standbys.get(controller);
    if (passed === undefined) return;
    this.#standbys.delete(controller);
    this.#world.reach('epochs passed: the controller becomes active');
    const isStillOpen = ({ topicId, after }: Passed): boolean => {
      const state = controller.image.topics.get(topicId)?.partitions.get(after.partition);
      return state?.leaderEpoch === after.leaderEpoch && state.leader === undefined;
    };
    if (passed.some(isStillOpen)) this.#world.reach('epochs passed: and has to decide that round');
  }
}
