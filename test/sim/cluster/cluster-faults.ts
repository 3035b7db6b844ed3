/**
 * The one who breaks a cluster: every now and then one fault, drawn from the kinds of this run, each
 * of which ends by itself. What it breaks stays within what the promises cover: disks keep what was
 * flushed, and another disk is lost only once everything that the last one held is there again.
 */
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { cutBridged } from './bridged.ts';
import type { ClusterFaultKind, ClusterSwarm } from './cluster-swarm.ts';
import { slowCommits } from './delayed.ts';
import { copyStorage, type MachineStorage } from './machine-storage.ts';
import type { Reduction } from './reduction.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SimNode } from './sim-node.ts';
import { LeftBehind } from './skipping.ts';
import { tailDamageKinds } from './tail-damage.ts';

/** More than any run writes. */
const roomyBytes = 2 ** 40;

export class ClusterFaults {
  readonly #cluster: SimCluster;
  readonly #swarm: ClusterSwarm;
  readonly #chosen: Reduction['faults'];
  readonly #forks: SeededRandom;
  readonly #leftBehind: LeftBehind;
  /** Of the present fault alone: leaving one out changes no other. */
  #random: SeededRandom;
  #isOver = false;
  #votersLost = 0;
  /** Of storage, to be put back later. */
  readonly #copies = new Map<SimNode, MachineStorage>();
  /** A disk was lost, and what it held may not be elsewhere again. */
  #isRefilling = false;

  /** `chosen`: those that happen, counted from 1; undefined: all. */
  constructor(cluster: SimCluster, chosen: Reduction['faults']) {
    this.#cluster = cluster;
    this.#swarm = cluster.swarm;
    this.#chosen = chosen;
    this.#forks = cluster.world.random.fork('faults');
    this.#random = this.#forks;
    this.#leftBehind = new LeftBehind(cluster);
  }

  /** Runs until it is healed. */
  async run(): Promise<void> {
    const { world } = this.#cluster;
    if (this.#swarm.faults.length === 0) return;
    for (let number = 1; ; number++) {
      this.#random = this.#forks.fork(String(number));
      await world.sleep(this.#upTo(2 * this.#swarm.faultEveryMs));
      if (this.#isOver) return;
      world.reach('fault');
      if (this.#chosen?.includes(number) === false) continue;
      const kind = this.#one(this.#swarm.faults);
      const node = this.#one(this.#cluster.nodes);
      world.note(`fault ${number} ${kind} ${node.id}`);
      this.#inject(kind, node);
    }
  }

  /** No more faults; everything that is broken works again. */
  heal(): void {
    const { world, nodes } = this.#cluster;
    this.#isOver = true;
    this.#leftBehind.stop();
    world.note('heal');
    world.network.healAll();
    for (const from of this.#hosts())
      for (const to of this.#hosts()) this.#cluster.rpc.release(from, to);
    for (const node of nodes) {
      for (const other of nodes) world.network.setDelay(node.id, other.id, this.#swarm);
      node.slowDown(0);
      node.disk.capacityBytes = roomyBytes;
      node.resume();
      node.start();
    }
  }

  #inject(kind: ClusterFaultKind, node: SimNode): void {
    const other = this.#one(this.#cluster.nodes);
    switch (kind) {
      case 'kill':
        return this.#kill(node);
      case 'kill-leader':
        return this.#kill(this.#leader() ?? node);
      case 'power':
        return this.#losePower(node);
      case 'power-all':
        return this.#cluster.nodes.forEach((one) => this.#losePower(one));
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
        return this.#cluster.rpc.disconnect(node.host, this.#one(this.#hosts()));
      case 'restart':
        return node.restart();
      case 'restart-amid-delays':
        return this.#restartAmidDelays(this.#random.below(4) > 0 ? (this.#leader() ?? node) : node);
      case 'slow-disk':
        node.slowDown(this.#upTo(400));
        return this.#later(2_000, () => node.slowDown(0));
      case 'full-disk':
        return this.#fillDisk(node);
      case 'lose-disk':
        return this.#random.below(2) === 0
          ? this.#loseDisk(node)
          : this.#damageTails(this.#leader() ?? node);
      case 'lose-disks':
        return this.#cluster.nodes.forEach(
          (one) => this.#random.below(3) > 0 && this.#loseDisk(one),
        );
      case 'lose-cache':
        return this.#loseStorage(node, () => this.#loseAmongDead(node, () => node.losePower()));
      case 'old-disk':
        return this.#goBack(node);
      case 'jump-wall':
        return node.jumpWall(this.#upTo(20_000) - 10_000);
      case 'delay':
        return this.#delay([[node, other]]);
      case 'delay-controller':
        return this.#delayControllers(this.#leader() ?? node);
      case 'leave-broker':
        return void this.#leftBehind.broker(this.#random);
      case 'leave-standby':
        return void this.#leftBehind.standby(this.#random);
    }
  }

  /** It hears late what is asked of it, and its answers come when more has been decided. */
  #delayControllers(node: SimNode): void {
    const voters = this.#cluster.nodes.filter((one) => one.isVoter);
    this.#delay(voters.flatMap((voter) => [[node, voter] as const, [voter, node] as const]));
  }

  /** While all others are well. Each way has a delay of its own, mostly one that a hand-over can bear. */
  #restartAmidDelays(node: SimNode): void {
    const { nodes } = this.#cluster;
    const isWell = () => this.#cluster.isWhole && nodes.every(({ state }) => state === 'up');
    if (isWell() && this.#random.below(2) === 0) slowCommits(this.#cluster, node, this.#random);
    else
      for (const from of nodes)
        for (const to of nodes)
          if (this.#random.below(3) === 0) this.#delay([[from, to]], this.#upTo(600));
    this.#later(200, () => {
      if (isWell()) node.restart();
    });
  }

  #delay(ways: readonly (readonly [SimNode, SimNode])[], lateMs?: number): void {
    const { latencyMs, jitterMs } = this.#swarm;
    const set = (ms: number): void => {
      for (const [from, to] of ways)
        this.#cluster.world.network.setDelay(from.id, to.id, { latencyMs: ms, jitterMs });
    };
    // Mostly long ones: a round trip has to outlast the controller's patience with a move.
    set(lateMs ?? 200 + Math.max(this.#upTo(1_300), this.#upTo(1_300)));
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

  /** There is room for a few records more; the stores have their own. */
  #fillDisk({ disk }: SimNode): void {
    disk.capacityBytes = disk.usedBytes + this.#upTo(20_000);
    this.#later(4_000, () => {
      disk.capacityBytes = roomyBytes;
    });
  }

  /** With or without the clients. */
  #isolate({ host }: SimNode): void {
    const withClients = this.#random.below(2) === 0;
    const others = withClients ? this.#hosts() : this.#cluster.nodes.map((one) => one.host);
    const ways = others.filter((other) => other !== host);
    this.#cut(ways.flatMap((other) => [[host, other] as const, [other, host] as const]));
  }

  /** From the other brokers alone. Its connections break, so that it knows before the cut is over. */
  #cutOff(node: SimNode): void {
    const others = this.#cluster.brokers.filter((other) => other !== node);
    for (const other of others) this.#cluster.world.network.lose(node.id, other.id);
    this.#cut(others.map((other) => [other.host, node.host]));
  }

  #cut(ways: readonly (readonly [string, string])[]): void {
    const { world, rpc } = this.#cluster;
    const ids = ways.map(([from, to]) => [this.#idOf(from), this.#idOf(to)] as const);
    for (const [from, to] of ways) rpc.hold(from, to);
    for (const [from, to] of ids)
      if (from !== undefined && to !== undefined) world.network.cut(from, to);
    this.#later(4_000, () => {
      for (const [from, to] of ways) rpc.release(from, to);
      for (const [from, to] of ids)
        if (from !== undefined && to !== undefined) world.network.heal(from, to);
    });
  }

  /** A copy is made the first time; a voter never goes back, which no quorum bears. */
  #goBack(node: SimNode): void {
    if (node.isVoter) return;
    const copy = this.#copies.get(node);
    if (copy === undefined) {
      this.#kill(node);
      this.#copies.set(node, copyStorage(node));
      return;
    }
    this.#loseStorage(node, () => {
      this.#copies.delete(node);
      this.#cluster.world.reach('earlier disk put back');
      this.#loseAmongDead(node, () => node.loseDisk(copy));
    });
  }

  /** All others die too: who comes back first may be the one that has less, and must not lead with it. */
  #loseAmongDead(node: SimNode, lose: () => void): void {
    lose();
    for (const other of this.#cluster.brokers) if (other !== node) this.#kill(other);
  }

  /** Within the budget: one at a time, refilled before the next, and a majority of voters keep theirs. */
  #loseDisk(node: SimNode): void {
    this.#loseStorage(node, () => node.loseDisk());
  }

  /** All brokers die, and one of them loses the end of its logs, perhaps without noticing. */
  #damageTails(node: SimNode): void {
    if (this.#cluster.isWhole) this.#isRefilling = false;
    const { survivesLostDisk, crashMode, forgetsMs } = this.#swarm;
    // Reordered writes can make a second replica suspect, which is beyond the guarantee.
    if (!survivesLostDisk || this.#isRefilling || crashMode === 'random' || forgetsMs !== undefined)
      return this.#loseDisk(node);
    this.#isRefilling = true;
    this.#cluster.world.reach('log tails damaged');
    for (const other of this.#cluster.brokers) if (other !== node) this.#kill(other);
    this.#kill(node);
    node.damageLogTails(this.#one(tailDamageKinds));
  }

  #loseStorage(node: SimNode, lose: () => void): void {
    const voters = this.#cluster.nodes.filter((one) => one.isVoter).length;
    if (this.#cluster.isWhole) this.#isRefilling = false;
    const isCovered = this.#swarm.survivesLostDisk && !this.#isRefilling;
    const staysAsItIs = this.#swarm.voters === undefined && this.#swarm.forgetsMs === undefined;
    const isMajority = 2 * (this.#votersLost + 1) < voters && staysAsItIs;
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
    return leaders.length === 0 ? undefined : this.#cluster.node(this.#one(leaders));
  }

  #hosts(): readonly string[] {
    return [...this.#cluster.nodes.map((node) => node.host), ...this.#cluster.clientHosts];
  }

  #idOf(host: string): SimNode['id'] | undefined {
    return this.#cluster.nodes.find((node) => node.host === host)?.id;
  }

  #later(msMax: number, action: () => void): void {
    this.#cluster.world.time.clock.after(this.#upTo(msMax), action);
  }

  #upTo(ms: number): number {
    return 1 + this.#random.below(ms);
  }

  #one<Value>(values: readonly Value[]): Value {
    const value = values[this.#random.below(values.length)];
    if (value === undefined) throw new Error('there is always something to choose');
    return value;
  }
}
