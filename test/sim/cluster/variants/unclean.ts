/**
 * The `--unclean` variant repeatedly takes all eligible replicas down and elects a lagging one. The
 * others then return, usually with their disks, and lead again. Only records that the elected
 * replica lacked may be lost (see `LossTracker`).
 */
import { type Client, openClient } from '../../../../client/client.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../../world.ts';
import type { PlacedPartition, SimCluster } from '../sim-cluster.ts';
import type { SimNode } from '../sim-node.ts';
import type { ClusterSwarm, TopicPlan, UncleanPlan } from '../swarm.ts';

export function uncleanElections(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const brokers = Math.max(3, swarm.roles.filter((roles) => roles.includes('broker')).length);
  const losesDisks = random.below(4) === 0;
  // With min ISR 1, the new leader acknowledges `acks=all` writes before the others return.
  const acksAlone = swarm.rollsBackStorage !== true && random.below(2) === 0;
  const retains = random.below(4) === 0;
  const replicated = (topic: TopicPlan): TopicPlan => ({
    ...topic,
    replicationFactor: Math.max(2, topic.replicationFactor),
    config: {
      ...topic.config,
      ...(acksAlone ? { 'min.insync.replicas': '1' } : {}),
      ...(losesDisks ? { 'unclean.recovery': 'longest' } : {}),
    },
  });
  const { compacted } = swarm;
  return {
    ...swarm,
    unclean: { rounds: 1 + random.below(3), losesDisks },
    roles: ['controller', ...Array<'broker'>(brokers).fill('broker')],
    // Frequent faults would restart the brokers that are meant to stay down.
    faultEveryMs: 3 * swarm.faultEveryMs,
    topics: swarm.topics.map(replicated).map((topic) => (retains ? retaining(topic) : topic)),
    compacted: compacted && { ...compacted, topic: replicated(compacted.topic) },
    survivesLostDisk: swarm.survivesLostDisk && !acksAlone,
    // Committed offsets may be lost too, which the group checker does not model.
    groups: [],
    churn: undefined,
    voters: undefined,
    readers: swarm.readers.map((from) => (typeof from === 'number' ? 'nearest' : from)),
    // Retention advances each log start offset independently, and readers expect to start at 0.
    ...(retains
      ? { deletesRecords: true, readers: [], settings: { 'retention-check-ms': '200' } }
      : {}),
  };
}

function retaining(topic: TopicPlan): TopicPlan {
  return {
    ...topic,
    config: { ...topic.config, 'segment.bytes': '4096', 'retention.bytes': '8192' },
  };
}

export class UncleanOperator {
  readonly #cluster: SimCluster;
  readonly #plan: UncleanPlan;
  readonly #random: SeededRandom;
  readonly #client: Promise<Client>;

  constructor(cluster: SimCluster, plan: UncleanPlan) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#random = cluster.world.random.fork('unclean operator');
    this.#client = openClient(cluster.clientRuntime('unclean operator'), {
      brokers: cluster.addresses,
      connectTimeoutMs: 120_000,
    });
  }

  /** Returns when all brokers have been started again. */
  async run(): Promise<void> {
    const { brokers, world } = this.#cluster;
    for (let round = 0; round < this.#plan.rounds; round++) {
      await world.sleep(this.#random.below(1_500));
      const behind = choose(this.#random, brokers);
      behind.kill();
      await this.#waitOutSession();
      await this.#failOverTo(behind);
      // Sometimes elect again, possibly a replica of the history that was just abandoned.
      while (this.#random.below(3) === 0) await this.#failOverTo(choose(this.#random, brokers));
      for (const node of brokers) bringBack(node);
      await this.#waitOutSession();
      for (const partition of this.#cluster.partitions())
        void this.#elect(partition, { leader: choose(this.#random, partition.state.replicas) });
    }
  }

  /** Keeps forcing elections on halted partitions for the rest of the run. */
  async electWhereHalted(): Promise<void> {
    for (;;) {
      await this.#cluster.world.sleep(1_000);
      for (const partition of this.#cluster.partitions())
        if (this.#cluster.hasHalted(partition.state))
          void this.#elect(partition, { unclean: true });
    }
  }

  async #failOverTo(survivor: SimNode): Promise<void> {
    const { brokers, world } = this.#cluster;
    for (const node of brokers) if (node !== survivor) this.#takeDown(node);
    bringBack(survivor);
    await this.#waitOutSession();
    const waiting = this.#cluster.partitions().filter(({ state }) => state.leader === undefined);
    const named = this.#random.below(2) === 0 ? { leader: survivor.id } : {};
    await Promise.all(
      waiting.map((partition) => this.#elect(partition, { unclean: true, ...named })),
    );
    await world.sleep(this.#random.below(choose(this.#random, [20, 500, 2_500])));
  }

  /** Wipes, pauses or kills a broker. A paused one resumes believing that it still leads. */
  #takeDown(node: SimNode): void {
    if (this.#plan.losesDisks && this.#random.below(2) === 0) {
      node.loseDisk();
      node.start();
    } else if (this.#random.below(4) === 0) node.pause();
    else node.kill();
  }

  #waitOutSession(): Promise<void> {
    const { world, swarm } = this.#cluster;
    return world.sleep(swarm.sessionMs + this.#random.below(1_500));
  }

  async #elect(
    { topic, state }: PlacedPartition,
    options: { readonly unclean?: boolean; readonly leader?: number },
  ): Promise<void> {
    const { world } = this.#cluster;
    const target = { topic: topic.name, partition: state.partition };
    const action = `operator: elect ${Object.keys(options).join(' ')}`;
    try {
      await (await this.#client).admin.electLeader(target, { ...options, timeoutMs: 2_000 });
      world.reach(action);
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      world.note(`${action} rejected, ${code} ${message}`);
    }
  }
}

function bringBack(node: SimNode): void {
  node.resume();
  node.start();
}
