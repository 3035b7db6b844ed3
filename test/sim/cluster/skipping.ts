/**
 * Runs in which nodes learn of several elections at once. The controllers keep next to nothing of their log and of
 * the changes for brokers, leaders move all the time, and nodes are cut off from the controllers alone until that has
 * left them behind. A standby that comes back so is made the active one, if possible amid a round.
 *
 * Together with `delayed.ts` only standbys are cut off: a broker would be fenced, which may cost writes at `leader`.
 */
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import type { ClusterFaultKind, ClusterSwarm } from './cluster-swarm.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SimNode } from './sim-node.ts';

const cutMsMax = 8_000;
/** For each of its two steps; both are far less than a session of `delayed.ts`. */
const takeOverMsMax = 1_500;

export function skippingChanges(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const isCombined = swarm.isOnlyDelayed !== true && random.below(3) === 0;
  const voter = isCombined ? 'broker,controller' : 'controller';
  const drawn = swarm.roles.filter((roles) => roles.includes('broker')).length;
  const brokers = Math.max(3, drawn) - (isCombined ? 2 : 0);
  const cuts: readonly ClusterFaultKind[] =
    swarm.isOnlyDelayed === true ? ['leave-standby'] : ['leave-standby', 'leave-broker'];
  // About every other fault is one of them.
  const times = Math.ceil((swarm.faults.length + 1) / cuts.length);
  return {
    ...swarm,
    skipsChanges: true,
    roles: [voter, voter, voter, ...Array<'broker'>(brokers).fill('broker')],
    faults: [...swarm.faults, ...Array.from({ length: times }, () => cuts).flat()],
    faultEveryMs: Math.max(500, swarm.faultEveryMs),
    snapshots: { everyBytes: 100 + random.below(300), trailingBytes: 0, chunkBytes: 65_536 },
    metadataHistoryBytes: 400,
    // A single replica has no elections, and of two the successor is always the leader before the last.
    topics: swarm.topics.map((topic) => ({
      ...topic,
      partitions: Math.min(3, topic.partitions),
      replicationFactor: Math.max(3, topic.replicationFactor),
    })),
    operatorEveryMs: 100,
    readers: swarm.readers.map((from) => (typeof from === 'number' ? 'nearest' : from)),
  };
}

/** Leaves nodes behind, of either kind one at a time: the others have to go on electing. */
export class LeftBehind {
  readonly #cluster: SimCluster;
  readonly #away = new Set<SimNode>();
  /** Called after every event: a round may be over within a millisecond. */
  readonly #looks = new Set<() => void>();
  #isOver = false;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    cluster.world.watch({
      name: 'left-behind',
      check: () => {
        for (const look of this.#looks) look();
      },
    });
  }

  /** It goes on with the other brokers and the clients. */
  async broker(random: SeededRandom): Promise<void> {
    const node = this.#choose(this.#brokers, random);
    if (node !== undefined) await this.#cutOff(node, random);
  }

  /** It takes over as soon as it has caught up. */
  async standby(random: SeededRandom): Promise<void> {
    const standbys = this.#voters.filter((voter) => voter !== this.#cluster.activeController);
    const node = this.#choose(standbys, random);
    if (node === undefined) return;
    await this.#cutOff(node, random);
    const active = this.#cluster.activeController;
    if (active !== undefined && !this.#isOver) await this.#takeOver(node, active, random);
  }

  /** Whoever is cut off comes back. */
  stop(): void {
    this.#isOver = true;
  }

  /** Those that are nothing else. */
  get #brokers(): readonly SimNode[] {
    return this.#cluster.nodes.filter(({ isVoter }) => !isVoter);
  }

  get #voters(): readonly SimNode[] {
    return this.#cluster.nodes.filter(({ isVoter }) => isVoter);
  }

  #choose(nodes: readonly SimNode[], random: SeededRandom): SimNode | undefined {
    // A run that was made smaller may have none.
    if (nodes.length === 0 || nodes.some((node) => this.#away.has(node))) return undefined;
    return nodes[random.below(nodes.length)];
  }

  async #cutOff(node: SimNode, random: SeededRandom): Promise<void> {
    const { network } = this.#cluster.world;
    const others = this.#voters.filter((voter) => voter !== node);
    this.#away.add(node);
    for (const { id } of others) network.cutBoth(node.id, id);
    await this.#until(this.#hasMovedOn(2 + random.below(2), node.isVoter), cutMsMax);
    for (const { id } of others) {
      // What the cut has held would tell it change by change.
      network.lose(node.id, id);
      network.heal(node.id, id);
      network.heal(id, node.id);
    }
    this.#away.delete(node);
  }

  /**
   * Meanwhile the active one hears no broker, or it would decide the round itself. The standby hears one of them
   * long before the others, and has to know whether that answer is enough.
   */
  async #takeOver(standby: SimNode, active: SimNode, random: SeededRandom): Promise<void> {
    const { world, image, swarm } = this.#cluster;
    const late = [...this.#brokers];
    late.splice(random.below(this.#cluster.brokers.length), 1);
    for (const { id } of late) world.network.cut(id, standby.id);
    for (const { id } of this.#brokers) world.network.cut(id, active.id);
    const hasCaughtUp = () => (standby.running?.controller?.image.revision ?? 0) >= image.revision;
    await this.#until(hasCaughtUp, takeOverMsMax);
    if (active === this.#cluster.activeController && !this.#isOver) {
      // It may be refused, as that of an operator.
      active.running?.controller?.quorum.transferTo(standby.id).catch(() => undefined);
      await this.#until(() => active !== this.#cluster.activeController, takeOverMsMax);
    }
    for (const { id } of this.#brokers) world.network.heal(id, active.id);
    await world.sleep(swarm.sessionMs / 5);
    for (const { id } of late) world.network.heal(id, standby.id);
  }

  /** Tells whether a partition is so many leader epochs further than now. */
  #hasMovedOn(epochs: number, isAmidRound: boolean): () => boolean {
    const { topics } = this.#cluster.image;
    return () =>
      this.#cluster.partitions().some(({ topic, state }) => {
        const before = topics.get(topic.topicId)?.partitions.get(state.partition);
        if (before === undefined || (isAmidRound && state.leader !== undefined)) return false;
        return state.leaderEpoch >= before.leaderEpoch + epochs;
      });
  }

  #until(holds: () => boolean, msMax: number): Promise<void> {
    const { time } = this.#cluster.world;
    const deadlineMs = time.now() + msMax;
    return new Promise((resolve) => {
      const look = (): void => {
        if (!this.#isOver && time.now() < deadlineMs && !holds()) return;
        this.#looks.delete(look);
        resolve();
      };
      this.#looks.add(look);
    });
  }
}
