/** Causes unclean elections, and records when leaders changed, which is what may excuse a missing output. */
import type { Client } from '../../../client/client.ts';
import { emptyImage, topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic, queuesTopic } from '../../../proto/metadata/topic-name.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { type Checker, choose } from '../world.ts';

export class Elections implements Checker {
  readonly name = 'elections';
  /** The wall-clock time of each unclean election, and whether a recovery point has its partition. */
  readonly unclean: { readonly atMs: number; readonly isBackedUp: boolean }[] = [];
  readonly ledgerEpochs: { readonly atMs: number; readonly epoch: number }[] = [];
  readonly #cluster: SimCluster;
  #image = emptyImage;
  #isStopped = false;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  check(): void {
    const [before, { image, world }] = [this.#image, this.#cluster];
    if (this.#isStopped || image.revision <= before.revision) return;
    this.#image = image;
    const atMs = world.time.clock.wall();
    for (const { before: old, after: topic } of image.topics.changesSince(before.topics))
      for (const state of topic?.partitions.values() ?? []) {
        if (
          topic === undefined ||
          state.uncleanEpoch === old?.partitions.get(state.partition)?.uncleanEpoch
        )
          continue;
        this.unclean.push({
          atMs,
          isBackedUp: !topic.isInternal || [groupsTopic, queuesTopic].includes(topic.name),
        });
      }
    const epoch = topicNamed(image, 'ledger')?.partitions.values()[0]?.leaderEpoch ?? 0;
    if (epoch !== this.ledgerEpochs.at(-1)?.epoch) this.ledgerEpochs.push({ atMs, epoch });
  }

  /** Lets one broker fall behind, kills the others, elects it, and brings them back. */
  async electLaggards({ admin }: Client, random: SeededRandom): Promise<void> {
    const { brokers, world, swarm } = this.#cluster;
    const step = async (action: () => unknown): Promise<void> => {
      if (!this.#isStopped) await action();
      await world.sleep(swarm.sessionMs + random.below(1_000));
    };
    const elect = () =>
      Promise.allSettled(
        this.#cluster
          .partitions()
          .filter(({ state }) => state.leader === undefined)
          .map(({ topic, state }) =>
            admin.electLeader(
              { topic: topic.name, partition: state.partition },
              { unclean: true, timeoutMs: 1_000 },
            ),
          ),
      );
    while (!this.#isStopped) {
      const laggard = choose(random, brokers);
      await step(() => undefined);
      await step(() => laggard.kill());
      await step(() => {
        for (const node of brokers) node.kill();
        laggard.start();
      });
      await step(() =>
        elect().then(() => brokers.forEach((node) => this.#isStopped || node.start())),
      );
      await step(() => undefined);
    }
  }

  stop(): void {
    this.#isStopped = true;
  }
}
