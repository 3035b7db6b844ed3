/**
 * A seeded randomized test of one group. Members join and time out, and assignments, ownership
 * reports and commits are delayed arbitrarily. It checks that no partition is consumed by two
 * members, and that no committed offset moves backwards.
 */
import {
  emptyGroup,
  type GroupRecord,
  type GroupState,
  replay,
} from '../../../../../broker/coordinator/group/core/group-state.ts';
import {
  currentAssignment,
  decideJoin,
  decideOwned,
  decideRemoval,
} from '../../../../../broker/coordinator/group/core/membership.ts';
import { type Commit, decideCommit } from '../../../../../broker/coordinator/group/core/offsets.ts';
import { decideTransactionEnd } from '../../../../../broker/coordinator/group/core/pending-offsets.ts';
import { topicCatalog } from '../../../../../broker/coordinator/group/subscriptions.ts';
import { type PartitionKey, producerId } from '../../../../../proto/model/ids.ts';
import { leaderEpoch, offset, producerEpoch } from '../../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../../tools/testing/virtual/seeded-random.ts';
import { Violation } from '../../../replication/scenarios/violation.ts';
import { imageWithTopics, joinRequest } from '../group-builders.ts';

/** A message from a member. Messages on one stream arrive in order. */
type MemberMessage =
  | { readonly kind: 'commit'; readonly commit: Commit }
  | {
      readonly kind: 'owned';
      readonly generation: number;
      readonly partitions: ReadonlySet<PartitionKey>;
    };

interface Actor {
  readonly assignments: {
    readonly generation: number;
    readonly partitions: readonly PartitionKey[];
  }[];
  readonly sent: MemberMessage[];
  generation: number;
  /** The member's position in each partition that it consumes. */
  readonly positions: Map<PartitionKey, number>;
}

const catalog = topicCatalog(imageWithTopics({ a: 3, b: 2 }));
const names = ['m1', 'm2', 'm3'];

/** Runs one seed. Throws a `Violation` if an invariant breaks. */
export function runCommitSimulation(seed: number, options: { readonly steps: number }): void {
  const simulation = new CommitSimulation(new SeededRandom(seed));
  for (let taken = 0; taken < options.steps; taken++) simulation.act();
}

class CommitSimulation {
  readonly #random: SeededRandom;
  readonly #actors = new Map<string, Actor>();
  /** In-flight commits of removed members. */
  readonly #inFlight = new Map<string, MemberMessage[]>();
  #group: GroupState = emptyGroup('g');

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  act(): void {
    const name = names[this.#random.below(names.length)] ?? '';
    const drawn = this.#random.below(40);
    const actor = this.#actors.get(name);
    if (drawn < 5) this.#join(name);
    else if (drawn < 6) this.#leave(name);
    else if (drawn < 7) this.#resetOffsets();
    else if (actor === undefined) this.#commitAfterEviction(name);
    else if (drawn < 18) receiveAssignment(actor, this.#group);
    else if (drawn < 26) this.#sendOwned(actor);
    else if (drawn < 32) this.#sendCommit(name, actor);
    else this.#deliver(name, actor);
    this.#check();
  }

  #join(name: string): void {
    if (this.#group.members.has(name)) return;
    const sent = this.#inFlight.get(name) ?? [];
    this.#actors.set(name, { assignments: [], sent, generation: 0, positions: new Map() });
    const topics = this.#random.below(2) === 0 ? ['a'] : ['a', 'b'];
    const decision = decideJoin(this.#group, joinRequest(name, topics), catalog);
    if (decision.kind === 'decided') this.#apply(decision.records);
  }

  /** Expires the session. Commits already sent may still arrive after the member rejoins. */
  #leave(name: string): void {
    const sent = this.#actors.get(name)?.sent ?? [];
    const commits = sent.filter(({ kind }) => kind === 'commit');
    this.#inFlight.set(name, commits);
    this.#actors.delete(name);
    this.#apply(decideRemoval(this.#group, [name], catalog).records);
  }

  /** Tries to reset all offsets from outside while the group has members. */
  #resetOffsets(): void {
    const hasMembers = this.#group.members.size > 0;
    const keys = [...this.#group.offsets.keys()];
    const commit = { memberId: '', generation: -1, offsets: keys.map((key) => entry(key, 0)) };
    if (hasMembers) this.#commit(commit);
  }

  /** An evicted member commits a transaction as librdkafka does: with its generation, but no ID. */
  #commitAfterEviction(name: string): void {
    const transaction = { producerId: producerId(1), producerEpoch: producerEpoch(0) };
    for (const message of this.#inFlight.get(name) ?? [])
      if (message.kind === 'commit') this.#commit({ ...message.commit, memberId: '', transaction });
  }

  #sendOwned({ sent, generation, positions }: Actor): void {
    sent.push({ kind: 'owned', generation, partitions: new Set(positions.keys()) });
  }

  /** Consumes one record from each owned partition, and commits. */
  #sendCommit(memberId: string, { sent, generation, positions }: Actor): void {
    const offsets: Commit['offsets'][number][] = [];
    for (const [key, at] of positions) {
      positions.set(key, at + 1);
      offsets.push(entry(key, at + 1));
    }
    sent.push({ kind: 'commit', commit: { memberId, generation, offsets } });
  }

  #deliver(memberId: string, { sent }: Actor): void {
    const message = sent.shift();
    if (message?.kind === 'commit') this.#commit(message.commit);
    if (message?.kind !== 'owned') return;
    this.#apply(decideOwned(this.#group, { ...message, memberId }).records);
  }

  #commit(commit: Commit): void {
    const before = new Map(this.#group.offsets);
    this.#apply(decideCommit(this.#group, commit).records);
    if (commit.transaction !== undefined)
      this.#apply(decideTransactionEnd(this.#group, commit.transaction.producerId, true));
    for (const [key, { offset: at }] of before) {
      const after = this.#group.offsets.get(key)?.offset ?? 0;
      if (after < at)
        throw new Violation(
          `rule commits-are-fenced: the commit of ${key} goes back from ${at} to ${after}`,
        );
    }
  }

  #apply(records: readonly GroupRecord[]): void {
    const groups = new Map([['g', this.#group]]);
    for (const record of records) replay(groups, record, 0);
    this.#group = groups.get('g') ?? this.#group;
    for (const record of records) {
      if (record.kind !== 'member') continue;
      const partitions = [...currentAssignment(record.member).keys()];
      const { generation } = this.#group;
      this.#actors.get(record.member.memberId)?.assignments.push({ generation, partitions });
    }
  }

  /** Each partition has at most one holder, and only that member consumes it. */
  #check(): void {
    const holders = new Map<PartitionKey, string>();
    for (const { memberId, held } of this.#group.members.values()) {
      for (const key of held.keys()) {
        if (holders.has(key)) throw new Violation(`rule consumer-groups: ${key} is held twice`);
        holders.set(key, memberId);
      }
    }
    for (const [name, { positions }] of this.#actors) {
      for (const key of positions.keys()) {
        if (holders.get(key) === name) continue;
        throw new Violation(`rule consumer-groups: ${key} is handled by ${name}, and not held`);
      }
    }
  }
}

/**
 * Applies the next assignment, once the member's own commits have arrived. New partitions start at
 * the group's committed offset.
 */
function receiveAssignment(actor: Actor, group: GroupState): void {
  if (actor.sent.some(({ kind }) => kind === 'commit')) return;
  const message = actor.assignments.shift();
  if (message === undefined) return;
  actor.generation = message.generation;
  for (const key of actor.positions.keys()) {
    if (!message.partitions.includes(key)) actor.positions.delete(key);
  }
  for (const key of message.partitions) {
    if (!actor.positions.has(key)) actor.positions.set(key, group.offsets.get(key)?.offset ?? 0);
  }
}

function entry(partition: PartitionKey, at: number): Commit['offsets'][number] {
  return {
    partition,
    offset: offset(at),
    leaderEpoch: leaderEpoch(1),
    metadata: '',
    committedAtMs: 0,
  };
}
