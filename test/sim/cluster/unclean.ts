/**
 * Runs in which all who may be elected are away, again and again, and an operator goes on with a replica that is
 * behind. The others come back, mostly with their disks, and lead again. What the elected one lacked is lost
 * (`checkers/losses.ts`); everything else holds as ever.
 */
import { type Client, openClient } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import type { ClusterSwarm, TopicPlan, UncleanPlan } from './cluster-swarm.ts';
import type { PlacedPartition, SimCluster } from './sim-cluster.ts';
import type { SimNode } from './sim-node.ts';

export function uncleanElections(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const brokers = Math.max(3, swarm.roles.filter((roles) => roles.includes('broker')).length);
  const losesDisks = random.below(4) === 0;
  // Then the elected one acknowledges at `all` before anybody is back.
  const goesOnAlone = swarm.goesBack !== true && random.below(2) === 0;
  const retains = random.below(4) === 0;
  const replicated = (topic: TopicPlan): TopicPlan => ({
    ...topic,
    replicationFactor: Math.max(2, topic.replicationFactor),
    config: {
      ...topic.config,
      ...(goesOnAlone ? { 'min.insync.replicas': '1' } : {}),
      ...(losesDisks ? { 'unclean.recovery': 'longest' } : {}),
    },
  });
  const { compacted } = swarm;
  return {
    ...swarm,
    unclean: { rounds: 1 + random.below(3), losesDisks },
    roles: ['controller', ...Array<'broker'>(brokers).fill('broker')],
    // They would bring back most of those who are to be away.
    faultEveryMs: 3 * swarm.faultEveryMs,
    topics: swarm.topics.map(replicated).map((topic) => (retains ? retaining(topic) : topic)),
    compacted: compacted && { ...compacted, topic: replicated(compacted.topic) },
    survivesLostDisk: swarm.survivesLostDisk && !goesOnAlone,
    // What a group has committed may be lost too, and its checker knows nothing of that.
    groups: [],
    churn: undefined,
    voters: undefined,
    readers: swarm.readers.map((from) => (typeof from === 'number' ? 'nearest' : from)),
    // Each replica then moves its start by itself. Readers expect every record from the first one on.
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
      const behind = this.#one(brokers);
      behind.kill();
      await this.#waitOutSession();
      await this.#goOnWith(behind);
      // Perhaps with one of the history that was just given up.
      while (this.#random.below(3) === 0) await this.#goOnWith(this.#one(brokers));
      for (const node of brokers) bringBack(node);
      await this.#waitOutSession();
      for (const one of this.#cluster.partitions())
        void this.#elect(one, { leader: this.#one(one.state.replicas) });
    }
  }

  /** For the rest of the run: no partition waits for ever. */
  async electWhereHalted(): Promise<void> {
    for (;;) {
      await this.#cluster.world.sleep(1_000);
      for (const one of this.#cluster.partitions())
        if (this.#cluster.hasHalted(one.state)) void this.#elect(one, { unclean: true });
    }
  }

  async #goOnWith(survivor: SimNode): Promise<void> {
    const { brokers, world } = this.#cluster;
    for (const node of brokers) if (node !== survivor) this.#takeAway(node);
    bringBack(survivor);
    await this.#waitOutSession();
    const waiting = this.#cluster.partitions().filter(({ state }) => state.leader === undefined);
    const named = this.#random.below(2) === 0 ? { leader: survivor.id } : {};
    await Promise.all(waiting.map((one) => this.#elect(one, { unclean: true, ...named })));
    await world.sleep(this.#random.below(this.#one([20, 500, 2_500])));
  }

  /** One that stands still goes on as the leader that it was, when it wakes. */
  #takeAway(node: SimNode): void {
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
    how: { readonly unclean?: boolean; readonly leader?: number },
  ): Promise<void> {
    const { world } = this.#cluster;
    const target = { topic: topic.name, partition: state.partition };
    const what = `operator: elect ${Object.keys(how).join(' ')}`;
    try {
      await (await this.#client).admin.elect(target, { ...how, timeoutMs: 2_000 });
      world.reach(what);
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      world.note(`${what} refused, ${code} ${message}`);
    }
  }

  #one<Value>(values: readonly Value[]): Value {
    const value = values[this.#random.below(values.length)];
    if (value === undefined) throw new Error('there is always something to choose');
    return value;
  }
}

function bringBack(node: SimNode): void {
  node.resume();
  node.start();
}
