/**
 * Injects random, temporary faults into a cluster. Except in over-budget runs, they stay within the
 * durability guarantees: disks keep flushed data, and a disk is lost only after the previous loss
 * has been re-replicated.
 */

import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { MachineStorage } from '../../../tools/testing/virtual/virtual-node.ts';
import { choose } from '../world.ts';
import { copyStorage } from './machine-storage.ts';
import type { Reduction } from './reduction.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SimNode } from './sim-node.ts';
import type { ClusterFaultKind, ClusterSwarm } from './swarm.ts';
import { tailDamageKinds } from './tail-damage.ts';
import { cutBridged } from './variants/bridged.ts';
import { slowCommits } from './variants/delayed.ts';
import { MetadataLagInjector } from './variants/skipping.ts';

/** More than any run writes. */
const unlimitedBytes = 2 ** 40;

export class ClusterFaults {
  readonly #cluster: SimCluster;
  readonly #swarm: ClusterSwarm;
  readonly #chosen: Reduction['faults'];
  readonly #forks: SeededRandom;
  readonly #lagInjector: MetadataLagInjector;
  /** Forked for each fault, so that omitting one does not change the others. */
  #random: SeededRandom;
  #isStopped = false;
  #votersLost = 0;
  /** Disk snapshots to restore later. */
  readonly #copies = new Map<SimNode, MachineStorage>();
  /** A disk was lost and its data may not be fully re-replicated yet. */
  #isRefilling = false;

  /** @param chosen - The 1-based numbers of the faults to inject, or undefined for all. */
  constructor(cluster: SimCluster, chosen: Reduction['faults']) {
    this.#cluster = cluster;
    this.#swarm = cluster.swarm;
    this.#chosen = chosen;
    this.#forks = cluster.world.random.fork('faults');
    this.#random = this.#forks;
    this.#lagInjector = new MetadataLagInjector(cluster);
  }

  /** Injects faults until `heal` is called. */
  async run(): Promise<void> {
    const { world } = this.#cluster;
    if (this.#swarm.faults.length === 0) return;
    for (let number = 1; ; number++) {
      this.#random = this.#forks.fork(String(number));
      await world.sleep(this.#upTo(2 * this.#swarm.faultEveryMs));
      if (this.#isStopped) return;
      world.reach('fault');
      if (this.#chosen?.includes(number) === false) continue;
      const kind = choose(this.#random, this.#swarm.faults);
      const node = choose(this.#random, this.#cluster.nodes);
      world.note(`fault ${number} ${kind} ${node.id}`);
      this.#inject(kind, node);
    }
  }

  /** Stops injecting, heals the network and disks, and brings every node back. */
  heal(): void {
    const { world, nodes } = this.#cluster;
    this.#isStopped = true;
    this.#lagInjector.stop();
    world.note('heal');
    world.network.healAll();
    for (const from of this.#hosts())
      for (const to of this.#hosts()) this.#cluster.rpc.release(from, to);
    for (const node of nodes) {
      for (const other of nodes) world.network.setDelay(node.id, other.id, this.#swarm);
      node.slowDown(0);
      node.disk.capacityBytes = unlimitedBytes;
      node.resume();
      node.start();
    }
  }

  #inject(kind: ClusterFaultKind, node: SimNode): void {
    const other = choose(this.#random, this.#cluster.nodes);
    switch (kind) {
      case 'kill':
        return this.#kill(node);
      case 'kill-leader':
        return this.#kill(this.#leader() ?? node);
      case 'power':
        return this.#losePower(node);
      case 'power-all':
        return this.#cluster.nodes.forEach((peer) => this.#losePower(peer));
      case 'pause':
        return this.#pause(node);
      case 'pause-leader':
        return this.#pause(this.#leader() ?? node);
      case 'cut-both':
        return this.#cut([
          [node.host, other.host],
          [other.host, node.host],
        ]);
      case 'cut-one-way':
        return this.#cut([[node.host, other.host]]);
      case 'isolate':
        return this.#isolate(node);
      case 'cut-off-leader':
        return this.#cutOff(this.#leader() ?? node);
      case 'bridged-cut':
        return cutBridged(this.#cluster, this.#leader() ?? node, this.#random);
      case 'lose-connection':
        this.#cluster.world.network.lose(node.id, other.id);
        return this.#cluster.rpc.disconnect(node.host, choose(this.#random, this.#hosts()));
      case 'restart':
        return node.restart();
      case 'restart-amid-delays':
        return this.#restartAmidDelays(this.#random.below(4) > 0 ? (this.#leader() ?? node) : node);
      case 'slow-disk':
        node.slowDown(this.#upTo(400));
        return this.#later(2_000, () => node.slowDown(0));
      case 'sick-disk':
        node.slowDown(60 + this.#upTo(200));
        return this.#later(8_000, () => node.slowDown(0));
      case 'flap':
        return void this.#flap(this.#cluster.brokers.at(-1) ?? node);
      case 'full-disk':
        return this.#fillDisk(node);
      case 'lose-disk':
        return this.#random.below(2) === 0
          ? this.#loseDisk(node)
          : this.#damageTails(this.#leader() ?? node);
      case 'lose-disks':
        return this.#cluster.nodes.forEach(
          (peer) => this.#random.below(3) > 0 && this.#loseDisk(peer),
        );
      case 'lose-cache':
        return this.#loseStorage(node, () => this.#loseAndKillOthers(node, () => node.losePower()));
      case 'old-disk':
        return this.#rollBackDisk(node);
      case 'jump-wall':
        return node.jumpWall(this.#upTo(20_000) - 10_000);
      case 'delay':
        return this.#delay([[node, other]]);
      case 'delay-controller':
        return this.#delayControllers(this.#leader() ?? node);
      case 'leave-broker':
        return void this.#lagInjector.lagBroker(this.#random);
      case 'leave-standby':
        return void this.#lagInjector.lagStandby(this.#random);
    }
  }

  /** Delays traffic between the node and the controllers, so that its responses arrive stale. */
  #delayControllers(node: SimNode): void {
    const voters = this.#cluster.nodes.filter((peer) => peer.isVoter);
    this.#delay(voters.flatMap((voter) => [[node, voter] as const, [voter, node] as const]));
  }

  /**
   * Restarts the node cleanly if the cluster is healthy. Each link gets its own delay, usually
   * short enough for a leadership transfer to succeed.
   */
  #restartAmidDelays(node: SimNode): void {
    const { nodes } = this.#cluster;
    const isHealthy = () =>
      this.#cluster.isFullyReplicated && nodes.every(({ state }) => state === 'up');
    if (isHealthy() && this.#random.below(2) === 0) slowCommits(this.#cluster, node, this.#random);
    else
      for (const from of nodes)
        for (const to of nodes)
          if (this.#random.below(3) === 0) this.#delay([[from, to]], this.#upTo(600));
    this.#later(200, () => {
      if (isHealthy()) node.restart();
    });
  }

  #delay(links: readonly (readonly [SimNode, SimNode])[], delayMs?: number): void {
    const { latencyMs, jitterMs } = this.#swarm;
    const set = (ms: number): void => {
      for (const [from, to] of links)
        this.#cluster.world.network.setDelay(from.id, to.id, { latencyMs: ms, jitterMs });
    };
    // Favour long delays: a round trip must outlast the controller's leadership transfer timeout.
    set(delayMs ?? 200 + Math.max(this.#upTo(1_300), this.#upTo(1_300)));
    this.#later(10_000, () => set(latencyMs));
  }

  #kill(node: SimNode): void {
    node.kill();
    this.#later(2_000, () => node.start());
  }

  #losePower(node: SimNode): void {
    node.losePower();
    this.#later(2_000, () => node.start());
  }

  #pause(node: SimNode): void {
    node.pause();
    this.#later(3_000, () => node.resume());
  }

  /** Makes the node miss three sessions in a row, as if it were starved of CPU. */
  async #flap(node: SimNode): Promise<void> {
    const { world } = this.#cluster;
    if (node.state !== 'up') return;
    for (let left = 3; left > 0 && !this.#isStopped; left--) {
      node.pause();
      await world.sleep(1.2 * this.#swarm.sessionMs);
      node.resume();
      await world.sleep(150);
    }
  }

  /** Leaves space for only a few more records. The key-value stores are unaffected. */
  #fillDisk({ disk }: SimNode): void {
    disk.capacityBytes = disk.usedBytes + this.#upTo(20_000);
    this.#later(4_000, () => {
      disk.capacityBytes = unlimitedBytes;
    });
  }

  /** Isolates the node from all other nodes, and half of the time from clients too. */
  #isolate({ host }: SimNode): void {
    const withClients = this.#random.below(2) === 0;
    const others = withClients ? this.#hosts() : this.#cluster.nodes.map((peer) => peer.host);
    const links = others.filter((other) => other !== host);
    this.#cut(links.flatMap((other) => [[host, other] as const, [other, host] as const]));
  }

  /**
   * Blocks traffic from the other brokers, and resets the connections so that the node notices at
   * once.
   */
  #cutOff(node: SimNode): void {
    const others = this.#cluster.brokers.filter((other) => other !== node);
    for (const other of others) this.#cluster.world.network.lose(node.id, other.id);
    this.#cut(others.map((other) => [other.host, node.host]));
  }

  #cut(links: readonly (readonly [string, string])[]): void {
    const { world, rpc } = this.#cluster;
    const ids = links.map(([from, to]) => [this.#idOf(from), this.#idOf(to)] as const);
    for (const [from, to] of links) rpc.hold(from, to);
    for (const [from, to] of ids)
      if (from !== undefined && to !== undefined) world.network.cut(from, to);
    this.#later(4_000, () => {
      for (const [from, to] of links) rpc.release(from, to);
      for (const [from, to] of ids)
        if (from !== undefined && to !== undefined) world.network.heal(from, to);
    });
  }

  /**
   * Snapshots the disk on the first call and restores it on the next. Skips voters, since Raft
   * cannot tolerate a rollback.
   */
  #rollBackDisk(node: SimNode): void {
    if (node.isVoter) return;
    const copy = this.#copies.get(node);
    if (copy === undefined) {
      this.#kill(node);
      this.#copies.set(node, copyStorage(node));
      return;
    }
    this.#loseStorage(node, () => {
      this.#copies.delete(node);
      this.#cluster.world.reach('disk rolled back');
      this.#loseAndKillOthers(node, () => node.loseDisk(copy));
    });
  }

  /**
   * Also kills all other brokers. The node that lost data may then return first, and must not be
   * elected.
   */
  #loseAndKillOthers(node: SimNode, lose: () => void): void {
    lose();
    for (const other of this.#cluster.brokers) if (other !== node) this.#kill(other);
  }

  #loseDisk(node: SimNode): void {
    this.#loseStorage(node, () => node.loseDisk());
  }

  /** All brokers die, and one of them loses the end of its logs, perhaps without noticing. */
  #damageTails(node: SimNode): void {
    if (this.#cluster.isFullyReplicated) this.#isRefilling = false;
    const { survivesLostDisk, crashMode, forgetsMs } = this.#swarm;
    // Reordered writes can make a second replica suspect, which is beyond the guarantee.
    if (!survivesLostDisk || this.#isRefilling || crashMode === 'random' || forgetsMs !== undefined)
      return this.#loseDisk(node);
    this.#isRefilling = true;
    this.#cluster.world.reach('log tails damaged');
    for (const other of this.#cluster.brokers) if (other !== node) this.#kill(other);
    this.#kill(node);
    node.damageLogTails(choose(this.#random, tailDamageKinds));
  }

  /**
   * Calls `lose` if the fault budget allows: one loss at a time, and never a majority of voters.
   */
  #loseStorage(node: SimNode, lose: () => void): void {
    const voters = this.#cluster.nodes.filter((peer) => peer.isVoter).length;
    if (this.#cluster.isFullyReplicated) this.#isRefilling = false;
    const isCovered = this.#swarm.survivesLostDisk && !this.#isRefilling;
    const hasFixedVoters = this.#swarm.voters === undefined && this.#swarm.forgetsMs === undefined;
    const isMajority = 2 * (this.#votersLost + 1) < voters && hasFixedVoters;
    const keepsVoters = !node.isVoter || isMajority;
    if (!keepsVoters || !(isCovered || this.#swarm.isOverBudget)) return;
    if (node.isVoter) this.#votersLost++;
    this.#isRefilling = true;
    this.#cluster.world.reach('disk-lost');
    lose();
    this.#later(2_000, () => node.start());
  }

  #leader(): SimNode | undefined {
    const leaders = this.#cluster
      .partitions()
      .flatMap(({ state }) => (state.leader === undefined ? [] : [state.leader]));
    return leaders.length === 0 ? undefined : this.#cluster.node(choose(this.#random, leaders));
  }

  #hosts(): readonly string[] {
    return [...this.#cluster.nodes.map((node) => node.host), ...this.#cluster.clientHosts];
  }

  #idOf(host: string): SimNode['id'] | undefined {
    return this.#cluster.nodes.find((node) => node.host === host)?.id;
  }

  #later(maxMs: number, action: () => void): void {
    this.#cluster.world.time.clock.after(this.#upTo(maxMs), action);
  }

  #upTo(ms: number): number {
    return 1 + this.#random.below(ms);
  }
}
