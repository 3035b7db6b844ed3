/**
 * The Raft safety properties, checked after every action: election safety, leader completeness,
 * state machine safety, durability of commits on a majority, and linearizable reads.
 */
import type { LogEntry } from '../../../../controller/raft/core/log.ts';
import { logIndex } from '../../../../proto/model/offset.ts';
import type { CoreCluster } from './core-cluster.ts';

/** A broken invariant of the quorum. */
class Violation extends Error {
  override readonly name = 'Violation';
}

/** Remembers past leaders and commits, and checks the cluster against them. */
export class QuorumChecks {
  readonly #cluster: CoreCluster;
  readonly #leaders = new Map<number, number>();
  /**
   * Committed entries in order, each with the highest term at the time its commit was first seen.
   */
  readonly #committed: { readonly entry: LogEntry; readonly knownTerm: number }[] = [];
  /** The commit index at the time of each read request, by request ID. */
  readonly #commitAtRequest = new Map<number, number>();
  reads = 0;

  constructor(cluster: CoreCluster) {
    this.#cluster = cluster;
  }

  get terms(): number {
    return this.#leaders.size;
  }

  get committed(): number {
    return this.#committed.length;
  }

  get configurations(): number {
    return this.#committed.filter(({ entry }) => entry.body.kind === 'config').length;
  }

  /** Requests a read, which is checked when it is served. */
  read(number: number): void {
    const id = this.#cluster.request(number, (id) => ({ kind: 'read', id }));
    this.#commitAtRequest.set(id, this.committed);
  }

  check(): void {
    for (const { id, index } of this.#cluster.served.splice(0)) this.#onServed(id, index);
    for (const [number, { state, isDown }] of this.#cluster.members) {
      if (isDown) continue;
      if (state.role.kind === 'leader') this.#onLeader(number, state.hard.term);
      for (let index = 1; index <= state.commitIndex; index++) this.#onCommitted(number, index);
    }
  }

  #onServed(id: number, index: number): void {
    this.reads++;
    const committed = this.#commitAtRequest.get(id) ?? Number.POSITIVE_INFINITY;
    if (index < committed)
      throw new Violation(`fresh-read: read ${id} is served at ${index}, asked at ${committed}`);
  }

  /** Election safety, and leader completeness when a leader is first seen. */
  #onLeader(number: number, term: number): void {
    const before = this.#leaders.get(term);
    if (before === number) return;
    if (before !== undefined) {
      throw new Violation(`election-safety: ${before} and ${number} lead term ${term}`);
    }
    this.#leaders.set(term, number);
    for (const { entry, knownTerm } of this.#committed) {
      // Late votes can elect a leader of an old term, which need not have entries committed since.
      if (knownTerm >= term || this.#entry(number, entry.index)?.term === entry.term) continue;
      throw new Violation(
        `leader-completeness: ${number} leads term ${term} without committed ${entry.index}`,
      );
    }
  }

  /** State machine safety, and durability at the moment when an entry is first committed. */
  #onCommitted(number: number, index: number): void {
    const entry = this.#entry(number, index);
    const known = this.#committed[index - 1]?.entry;
    if (entry === undefined) throw new Violation(`committed-log: ${number} lacks its ${index}`);
    if (known !== undefined) {
      if (known.term === entry.term) return;
      throw new Violation(
        `committed-log: ${index} is of term ${entry.term} at ${number}, of ${known.term} elsewhere`,
      );
    }
    const terms = [...this.#cluster.members.values()].map(({ state }) => state.hard.term);
    this.#committed.push({ entry, knownTerm: Math.max(...terms) });
    // Several configurations may follow each other within one action: one of them committed it.
    const configurations = this.#cluster.members.get(number)?.state.configurations ?? [];
    const isDurable = configurations.some(({ voters }) => {
      const holders = voters.filter(({ nodeId }) => this.#hasOnDisk(nodeId, entry));
      return 2 * holders.length > voters.length;
    });
    if (!isDurable) throw new Violation(`durable-commit: ${index} is on too few disks`);
  }

  #hasOnDisk(number: number, { index, term }: LogEntry): boolean {
    const log = this.#cluster.members.get(number)?.disk.log;
    return log !== undefined && log.lastIndex >= index && log.termAt(index) === term;
  }

  #entry(number: number, index: number): LogEntry | undefined {
    return this.#cluster.members.get(number)?.state.log.entryAt(logIndex(index));
  }
}
