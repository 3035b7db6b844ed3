/**
 * Injects random, temporary faults into a quorum. All stay within Raft's fault model: disks keep
 * flushed data, and corruption leaves an intact copy of every committed entry.
 */

import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { choose, type World } from '../world.ts';
import { corruptRow } from './damage.ts';
import type { Machine } from './machine.ts';
import type { Member } from './member.ts';
import type { FaultKind, QuorumSwarm } from './swarm.ts';

export class QuorumFaults {
  readonly #world: World;
  readonly #members: readonly Member[];
  readonly #swarm: QuorumSwarm;
  readonly #random: SeededRandom;
  #isStopped = false;
  #damaged: Member | undefined;

  constructor(world: World, members: readonly Member[], swarm: QuorumSwarm) {
    this.#world = world;
    this.#members = members;
    this.#swarm = swarm;
    this.#random = world.random.fork('faults');
  }

  /** Injects faults until `heal` is called. */
  async run(): Promise<void> {
    if (this.#swarm.faults.length === 0) return;
    for (;;) {
      await this.#world.sleep(this.#upTo(2 * this.#swarm.faultEveryMs));
      if (this.#isStopped) return;
      const kind = choose(this.#random, this.#swarm.faults);
      this.#world.note(`fault ${kind}`);
      this.#inject(kind);
    }
  }

  /** Stops injecting, heals the network and brings every machine back. */
  heal(): void {
    this.#isStopped = true;
    this.#world.note('heal');
    this.#world.network.healAll();
    for (const { machine } of this.#members) {
      machine.resume();
      machine.start();
    }
  }

  #inject(kind: FaultKind): void {
    const member = choose(this.#random, this.#members);
    const { machine } = member;
    const other = choose(this.#random, this.#members).machine;
    switch (kind) {
      case 'kill':
        machine.kill();
        return this.#later(600, () => machine.start());
      case 'power':
        machine.losePower();
        return this.#later(600, () => machine.start());
      case 'pause':
        machine.pause();
        return this.#later(500, () => machine.resume());
      case 'cut-one-way':
        this.#world.network.cut(machine.nodeId, other.nodeId);
        return this.#later(800, () => this.#world.network.heal(machine.nodeId, other.nodeId));
      case 'cut-both':
        return this.#partitionFrom(machine, [other]);
      case 'isolate':
        return this.#partitionFrom(
          machine,
          this.#members.map((peer) => peer.machine),
        );
      case 'lose-connection':
        return this.#world.network.lose(machine.nodeId, other.nodeId);
      case 'transfer':
        return this.#recordOutcome(this.#leader()?.transferTo(machine.nodeId), kind);
      case 'change-voters':
        return this.#changeVoters(member);
      case 'damage':
        return this.#damage(member);
    }
  }

  #partitionFrom(machine: Machine, others: readonly Machine[]): void {
    const cut = others.filter((other) => other !== machine).map(({ nodeId }) => nodeId);
    for (const nodeId of cut) this.#world.network.cutBoth(machine.nodeId, nodeId);
    this.#later(800, () => {
      for (const nodeId of cut) {
        this.#world.network.heal(machine.nodeId, nodeId);
        this.#world.network.heal(nodeId, machine.nodeId);
      }
    });
  }

  /** Adds a member that does not vote, or removes one that does. */
  #changeVoters(member: Member): void {
    const leader = this.#leader();
    if (leader === undefined) return;
    const { voters } = leader.status;
    const isVoter = voters.some(({ id }) => id === member.id);
    // Two voters cannot tolerate a corrupt log, so runs with corruption keep at least three.
    const isSmall = voters.length <= 3 && this.#swarm.faults.includes('damage');
    if (isVoter && isSmall) return;
    if (isVoter) this.#recordOutcome(leader.removeVoter(member.id), 'remove-voter');
    else this.#recordOutcome(leader.addVoter(member.voter), 'add-voter');
  }

  /** Kills one member or all, and corrupts one row of each, at most once per run. */
  #damage(member: Member): void {
    if (this.#damaged !== undefined || this.#swarm.initialVoters < 3) return;
    this.#damaged = member;
    if (this.#random.below(2) === 0) return this.#damageAll(member);
    this.#corrupt(member, 'quorum-log', (rows) => this.#random.below(Math.max(1, rows.length)));
  }

  /** Corrupts a different committed entry on every member, or on `first` perhaps its snapshot. */
  #damageAll(first: Member): void {
    this.#world.reach('damage-scattered');
    const covered = this.#random.below(2) === 0 ? (first.quorum?.state.snapshot?.index ?? 0) : 0;
    const taken = new Set<number>();
    for (const member of this.#members) {
      const committed = member.quorum?.state.commitIndex ?? 0;
      if (member === first && covered > 0) this.#corrupt(member, 'quorum-snapshot', () => 0);
      else
        this.#corrupt(member, 'quorum-log', (rows) => {
          const free = rows.filter((at) => at > covered && at <= committed && !taken.has(at));
          const index = free.length === 0 ? -1 : choose(this.#random, free);
          taken.add(index);
          return rows.indexOf(index);
        });
    }
  }

  #corrupt(
    { machine }: Member,
    ...row: [table: string, pick: (indexes: number[]) => number]
  ): void {
    machine.kill();
    void corruptRow(machine.storage.mount(this.#world.time.clock), ...row).then(() => {
      this.#world.reach('damage-done');
      this.#later(300, () => machine.start());
    });
  }

  #leader() {
    const leaders = this.#members.filter(
      (member) => member.isRunning && member.quorum?.state.role.kind === 'leader',
    );
    return leaders.length === 0 ? undefined : choose(this.#random, leaders).quorum;
  }

  #recordOutcome(request: Promise<void> | undefined, action: string): void {
    request?.then(
      () => this.#world.reach(`${action} done`),
      (error: unknown) => this.#world.note(`${action} rejected: ${String(error)}`),
    );
  }

  #later(maxMs: number, action: () => void): void {
    this.#world.time.clock.after(this.#upTo(maxMs), action);
  }

  #upTo(ms: number): number {
    return 1 + this.#random.below(ms);
  }
}
