import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  emptyGroup,
  type GroupState,
  groupPhase,
  replay,
} from '../../../../../broker/coordinator/group/core/group-state.ts';
import {
  currentAssignment,
  type Decided,
  decideJoin,
  decideOwned,
  decideRebalance,
  decideRemoval,
  type Rejection,
} from '../../../../../broker/coordinator/group/core/membership.ts';
import { decideCommit } from '../../../../../broker/coordinator/group/core/offsets.ts';
import { createDraft, reconcile } from '../../../../../broker/coordinator/group/core/reconcile.ts';
import { topicCatalog } from '../../../../../broker/coordinator/group/subscriptions.ts';
import { type PartitionKey, partitionKey } from '../../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../../proto/model/offset.ts';
import { imageWithTopics, joinRequest, topicIdFor } from '../group-builders.ts';

/** A member's own view. Assignments reach it late or never. */
interface Actor {
  readonly assignments: { generation: number; partitions: Map<PartitionKey, number> }[];
  generation: number;
  held: Map<PartitionKey, number>;
  /** Believes that it is a member. */
  isAlive: boolean;
}

class GroupModel {
  group: GroupState = emptyGroup('g');
  readonly actors = new Map<string, Actor>();
  image = imageWithTopics({ a: 5, b: 3 });
  /** The highest accepted offset per partition. */
  readonly committed = new Map<PartitionKey, number>();
  /** While set, joins and leaves do not rebalance. Cleared by a failover. */
  deferRebalance = false;

  apply(decision: Decided | Rejection): void {
    if (decision.kind === 'rejected') throw new Error(decision.message);
    const groups = new Map([['g', this.group]]);
    for (const record of decision.records) replay(groups, record, 0);
    this.group = groups.get('g') ?? this.group;
    for (const record of decision.records) {
      if (record.kind !== 'member') continue;
      const { generation } = this.group;
      const member = this.group.members.get(record.member.memberId);
      if (member === undefined) continue;
      const assignments = { generation, partitions: currentAssignment(member) };
      this.actors.get(member.memberId)?.assignments.push(assignments);
    }
    this.check();
  }

  /** No partition has two holders, either in the group state or in the members' views. */
  check(): void {
    const holders = new Map<PartitionKey, string>();
    for (const member of this.group.members.values()) {
      for (const key of member.held.keys()) {
        expect(holders.get(key), `${key} is held once`).toBeUndefined();
        holders.set(key, member.memberId);
      }
    }
    for (const [name, actor] of this.actors) {
      if (!actor.isAlive || !this.group.members.has(name)) continue;
      for (const key of actor.held.keys())
        expect(holders.get(key), `${key} is held by ${name} as it believes`).toBe(name);
    }
  }

  join(name: string, topics: readonly string[]): void {
    const actor = this.actors.get(name);
    if (actor?.isAlive !== true)
      this.actors.set(name, { assignments: [], generation: 0, held: new Map(), isAlive: true });
    this.apply(decideJoin(this.group, joinRequest(name, topics), topicCatalog(this.image), this));
  }

  /** Applies the member's next pending assignment. */
  receive(actor: Actor): void {
    const message = actor.assignments.shift();
    if (message === undefined) return;
    actor.generation = message.generation;
    actor.held = new Map(message.partitions);
  }

  own(name: string, actor: Actor): void {
    const owned = {
      memberId: name,
      generation: actor.generation,
      partitions: new Set(actor.held.keys()),
    };
    this.apply(decideOwned(this.group, owned));
    // `decideOwned` only looks at released partitions. A full reconcile must find nothing more.
    if (this.deferRebalance) return;
    expect(reconcile(this.group, createDraft(this.group), topicCatalog(this.image))).toEqual([]);
  }

  commit(name: string, actor: Actor): void {
    const offsets = Array.from(actor.held.keys(), (partition) => ({
      partition,
      offset: offset((this.committed.get(partition) ?? 0) + 1),
      leaderEpoch: leaderEpoch(1),
      metadata: '',
      committedAtMs: 0,
    }));
    const { generation } = actor;
    const decision = decideCommit(this.group, { memberId: name, generation, offsets });
    decision.errors.forEach((error, index) => {
      const item = offsets[index];
      if (item === undefined) return;
      const assignedGeneration = this.group.members
        .get(name)
        ?.held.get(item.partition)?.assignedGeneration;
      const mayCommit = assignedGeneration !== undefined && actor.generation >= assignedGeneration;
      expect(error === undefined).toBe(mayCommit);
      if (error === undefined) this.committed.set(item.partition, item.offset);
    });
    this.apply({ kind: 'decided', records: decision.records });
  }

  /** Lets all live members apply and acknowledge their assignments until the group converges. */
  settle(): void {
    for (let round = 0; round < 20; round++) {
      for (const [name, actor] of this.actors) {
        if (!actor.isAlive || !this.group.members.has(name)) continue;
        while (actor.assignments.length > 0) this.receive(actor);
        this.own(name, actor);
      }
    }
  }

  /** Keeps only the persistent state, and rebalances as a new coordinator does. */
  failOver(): void {
    this.group = structuredClone(this.group);
    this.deferRebalance = false;
    this.apply(decideRebalance(this.group, topicCatalog(this.image)));
  }
}

const names = ['m1', 'm2', 'm3', 'm4', 'm5'];
const name = fc.constantFrom(...names);
const step = fc.oneof(
  fc.record({ kind: fc.constant('join' as const), name, both: fc.boolean() }),
  fc.record({ kind: fc.constant('leave' as const), name }),
  fc.record({ kind: fc.constant('expire' as const), name }),
  fc.record({ kind: fc.constant('receive' as const), name }),
  fc.record({ kind: fc.constant('own' as const), name }),
  fc.record({ kind: fc.constant('commit' as const), name }),
  fc.record({ kind: fc.constant('crowd' as const), name }),
  fc.record({ kind: fc.constant('grow' as const), name }),
  fc.record({ kind: fc.constant('fail-over' as const), name }),
);

describe('group reconciliation', () => {
  it('never assigns a partition twice, fences commits and converges under random operations', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const model = new GroupModel();
        for (const item of steps) {
          const actor = model.actors.get(item.name);
          const isMember = model.group.members.has(item.name);
          if (item.kind === 'join') model.join(item.name, item.both ? ['a', 'b'] : ['a']);
          if (item.kind === 'grow') {
            model.image = imageWithTopics({ a: 7, b: 3 });
            model.apply(decideRebalance(model.group, topicCatalog(model.image)));
          }
          if (item.kind === 'crowd') model.deferRebalance = true;
          if (item.kind === 'fail-over') model.failOver();
          if (actor === undefined) continue;
          if (item.kind === 'leave' || item.kind === 'expire') {
            // A leaving member drops its partitions. An expired one does not know yet.
            if (item.kind === 'leave') Object.assign(actor, { isAlive: false, held: new Map() });
            model.apply(decideRemoval(model.group, [item.name], topicCatalog(model.image), model));
            if (item.kind === 'expire') actor.isAlive = false;
          }
          if (item.kind === 'receive' && isMember) model.receive(actor);
          if (item.kind === 'own' && isMember && actor.isAlive) model.own(item.name, actor);
          if (item.kind === 'commit') model.commit(item.name, actor);
          model.check();
        }
        if (model.deferRebalance) model.failOver();
        model.settle();
        expectAllAssigned(model);
      }),
      { numRuns: 300 },
    );
  });

  function expectAllAssigned({ group, image }: GroupModel): void {
    if (group.members.size === 0) return;
    expect(groupPhase(group)).toBe('stable');
    const held = new Set<PartitionKey>();
    for (const member of group.members.values())
      for (const key of member.held.keys()) held.add(key);
    const subscribed = new Set<string>();
    for (const { subscription } of group.members.values())
      for (const topic of subscription.topics) subscribed.add(topic);
    for (const topic of image.topics.values()) {
      if (!subscribed.has(topic.name)) continue;
      for (const partition of topic.partitions.keys())
        expect(held.has(partitionKey(topicIdFor(topic.name), partition))).toBe(true);
    }
  }
});
