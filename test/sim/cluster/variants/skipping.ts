/**
 * The `--skipping` variant makes nodes learn of several elections from one snapshot. Controllers
 * keep almost no history, leaders change constantly, and nodes are cut off from the controllers
 * until they fall behind. A returning standby is made active, if possible during an election.
 *
 * With `--delayed` only standbys are cut off, since fencing a broker may lose `acks=leader` writes.
 */
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { SimNode } from '../sim-node.ts';
import type { ClusterFaultKind, ClusterSwarm } from '../swarm.ts';

const maxCutMs = 8_000;
/** Limit for each of the two takeover steps, far below the session timeout of `--delayed`. */
const maxTakeoverMs = 1_500;

export function skippingChanges(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const isCombined = swarm.isOnlyDelayed !== true && random.below(3) === 0;
  const voter = isCombined ? 'broker,controller' : 'controller';
  const drawn = swarm.roles.filter((roles) => roles.includes('broker')).length;
  const brokers = Math.max(3, drawn) - (isCombined ? 2 : 0);
  const cuts: readonly ClusterFaultKind[] =
    swarm.isOnlyDelayed === true ? ['leave-standby'] : ['leave-standby', 'leave-broker'];
  // Make about half of all faults these cuts.
  const times = Math.ceil((swarm.faults.length + 1) / cuts.length);
  return {
    ...swarm,
    skipsChanges: true,
    roles: [voter, voter, voter, ...Array<'broker'>(brokers).fill('broker')],
    faults: [...swarm.faults, ...Array.from({ length: times }, () => cuts).flat()],
    faultEveryMs: Math.max(500, swarm.faultEveryMs),
    snapshots: { everyBytes: 100 + random.below(300), trailingBytes: 0, chunkBytes: 65_536 },
    metadataHistoryBytes: 400,
    // One replica has no elections, and two can only alternate.
    topics: swarm.topics.map((topic) => ({
      ...topic,
      partitions: Math.min(3, topic.partitions),
      replicationFactor: Math.max(3, topic.replicationFactor),
    })),
    operatorEveryMs: 100,
    readers: swarm.readers.map((from) => (typeof from === 'number' ? 'nearest' : from)),
  };
}

/**
 * Makes nodes miss metadata changes: at most one broker and one standby at a time, so that
 * elections continue.
 */
export class MetadataLagInjector {
  readonly #cluster: SimCluster;
  readonly #isolated = new Set<SimNode>();
  /** Polled after every event, since an election can finish within a millisecond. */
  readonly #waiters = new Set<() => void>();
  #isStopped = false;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    cluster.world.watch({
      name: 'left-behind',
      check: () => {
        for (const poll of this.#waiters) poll();
      },
    });
  }

  /** Cuts a broker off from the controllers only. */
  async lagBroker(random: SeededRandom): Promise<void> {
    const node = this.#choose(this.#brokers, random);
    if (node !== undefined) await this.#cutOff(node, random);
  }

  /** Cuts a standby controller off, then makes it active as soon as it has caught up. */
  async lagStandby(random: SeededRandom): Promise<void> {
    const standbys = this.#voters.filter((voter) => voter !== this.#cluster.activeController);
    const node = this.#choose(standbys, random);
    if (node === undefined) return;
    await this.#cutOff(node, random);
    const active = this.#cluster.activeController;
    if (active !== undefined && !this.#isStopped) await this.#takeOver(node, active, random);
  }

  /** Ends all cuts. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Nodes with only the broker role. */
  get #brokers(): readonly SimNode[] {
    return this.#cluster.nodes.filter(({ isVoter }) => !isVoter);
  }

  get #voters(): readonly SimNode[] {
    return this.#cluster.nodes.filter(({ isVoter }) => isVoter);
  }

  #choose(nodes: readonly SimNode[], random: SeededRandom): SimNode | undefined {
    // A shrunk run may have no such nodes.
    if (nodes.length === 0 || nodes.some((node) => this.#isolated.has(node))) return undefined;
    return nodes[random.below(nodes.length)];
  }

  async #cutOff(node: SimNode, random: SeededRandom): Promise<void> {
    const { network } = this.#cluster.world;
    const others = this.#voters.filter((voter) => voter !== node);
    this.#isolated.add(node);
    for (const { id } of others) network.cutBoth(node.id, id);
    await this.#until(this.#hasMovedOn(2 + random.below(2), node.isVoter), maxCutMs);
    for (const { id } of others) {
      // Drop the buffered messages, which would deliver the changes one by one.
      network.lose(node.id, id);
      network.heal(node.id, id);
      network.heal(id, node.id);
    }
    this.#isolated.delete(node);
  }

  /**
   * Makes the standby active. The old controller is cut off from the brokers so that it cannot
   * finish the election itself. The standby gets one election report well before the others and
   * must decide whether that is enough.
   */
  async #takeOver(standby: SimNode, active: SimNode, random: SeededRandom): Promise<void> {
    const { world, image, swarm } = this.#cluster;
    const late = [...this.#brokers];
    late.splice(random.below(this.#cluster.brokers.length), 1);
    for (const { id } of late) world.network.cut(id, standby.id);
    for (const { id } of this.#brokers) world.network.cut(id, active.id);
    const hasCaughtUp = () => (standby.running?.controller?.image.revision ?? 0) >= image.revision;
    await this.#until(hasCaughtUp, maxTakeoverMs);
    if (active === this.#cluster.activeController && !this.#isStopped) {
      // The transfer may be rejected, like an operator's.
      active.running?.controller?.quorum.transferTo(standby.id).catch(() => undefined);
      await this.#until(() => active !== this.#cluster.activeController, maxTakeoverMs);
    }
    for (const { id } of this.#brokers) world.network.heal(id, active.id);
    await world.sleep(swarm.sessionMs / 5);
    for (const { id } of late) world.network.heal(id, standby.id);
  }

  /** Returns a predicate that holds once some partition has advanced by `epochs` leader epochs. */
  #hasMovedOn(epochs: number, duringElection: boolean): () => boolean {
    const { topics } = this.#cluster.image;
    return () =>
      this.#cluster.partitions().some(({ topic, state }) => {
        const before = topics.get(topic.topicId)?.partitions.get(state.partition);
        if (before === undefined || (duringElection && state.leader !== undefined)) return false;
        return state.leaderEpoch >= before.leaderEpoch + epochs;
      });
  }

  #until(holds: () => boolean, maxMs: number): Promise<void> {
    const { time } = this.#cluster.world;
    const deadlineMs = time.now() + maxMs;
    return new Promise((resolve) => {
      const poll = (): void => {
        if (!this.#isStopped && time.now() < deadlineMs && !holds()) return;
        this.#waiters.delete(poll);
        resolve();
      };
      this.#waiters.add(poll);
    });
  }
}
