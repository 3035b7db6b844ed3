/**
 * Rolls a group at random between eager, cooperative, KIP-848 and native members, on a real coordinator
 * that fails over now and then. No member times out, so the checks can be exact
 * (rules old-generations-cannot-commit, one-owner-per-partition and type-change-fences-no-member).
 */
import { deepStrictEqual, ok } from 'node:assert';
import type { ClassicView } from '../../../../broker/coordinator/group/classic-groups.ts';
import { reportedPartitions } from '../../../../broker/coordinator/group/core/classic.ts';
import {
  decodeAssignment,
  encodeAssignment,
} from '../../../../broker/coordinator/group/core/consumer-protocol.ts';
import { groupType } from '../../../../broker/coordinator/group/core/group-state.ts';
import type { GroupCoordinator } from '../../../../broker/coordinator/group/group-coordinator.ts';
import {
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
  producerId,
} from '../../../../proto/model/ids.ts';
import { producerEpoch } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { encodeCooperativeSubscription } from '../../../support/consumer-protocol.ts';
import { commitRequest, loadCoordinator, orCode } from './coordinator-fixture.ts';
import { classicJoin, joinRequest, topicIdFor } from './group-builders.ts';

const partitions = [0, 1, 2, 3];
const timeouts = { sessionTimeoutMs: 600_000, rebalanceTimeoutMs: 600_000 };
const transaction = { producerId: producerId(1), producerEpoch: producerEpoch(0) };
const toKey = (partition: number) => partitionKey(topicIdFor('a'), partition);
const toNumbers = (keys: Iterable<PartitionKey>) =>
  Array.from(keys, (key) => parsePartitionKey(key).partition);

abstract class Consumer {
  readonly id: { readonly memberId: string; readonly instanceId: string };
  generation = 0;
  owned: readonly number[] = [];
  /** Whether the coordinator may have moved the member to a generation that it has not heard of. */
  isUnsure = false;
  isWaiting = false;

  constructor(id: Consumer['id']) {
    this.id = id;
  }

  abstract step(coordinator: GroupCoordinator): Promise<void>;
}

class ClassicConsumer extends Consumer {
  readonly #protocol: string;
  #next: 'join' | 'heartbeat' | ClassicView = 'join';
  #isNew = true;
  /** The member keeps its other partitions until it rejoins. */
  #assigned: readonly number[] = [];

  constructor(id: Consumer['id'], protocol: string) {
    super(id);
    this.#protocol = protocol;
  }

  async step(coordinator: GroupCoordinator): Promise<void> {
    if (this.#next === 'join') return this.#join(coordinator);
    const sender = { ...this.id, generation: this.generation };
    if (this.#next === 'heartbeat') {
      if ((await orCode(coordinator.classic.heartbeat('g', sender))) === 'REBALANCE_IN_PROGRESS')
        this.#next = 'join';
      return;
    }
    const view = await orCode(
      coordinator.classic.sync('g', { ...sender, assignments: assign(this.#next) }),
    );
    this.#next = 'join';
    if (typeof view === 'string') return;
    const assigned = decodeAssignment(view.assignment)?.[0]?.partitions ?? [];
    if (this.owned.every((partition) => assigned.includes(partition))) this.#next = 'heartbeat';
    this.#assigned = assigned;
    this.owned = [...new Set([...this.owned, ...assigned])];
  }

  async #join(coordinator: GroupCoordinator): Promise<void> {
    this.owned = this.#protocol === 'range' ? [] : this.#assigned;
    const metadata = encodeCooperativeSubscription(['a'], [{ topic: 'a', partitions: this.owned }]);
    const request = {
      ...this.id,
      ...timeouts,
      isNew: this.#isNew,
      protocols: [{ name: this.#protocol, metadata }],
    };
    this.#isNew = false;
    this.isUnsure = true;
    const view = await orCode(coordinator.classic.join('g', classicJoin('', request)));
    if (typeof view === 'string') return;
    this.isUnsure = false;
    this.generation = view.generation;
    this.#next = view;
  }
}

/** Like older cooperative assignors, this ignores claims that carry a member epoch as their generation. */
function assign({ members }: ClassicView): Map<string, Buffer> {
  const ownerOf = (partition: number) =>
    members.find(
      (member) =>
        !member.downgraded && reportedPartitions(member)[0]?.partitions.includes(partition),
    );
  return new Map(
    members.map((member, index) => {
      const share = partitions.filter(
        (at) => at % members.length === index && (ownerOf(at) ?? member) === member,
      );
      return [member.memberId, encodeAssignment([{ topic: 'a', partitions: share }])];
    }),
  );
}

class PollingConsumer extends Consumer {
  #assigned: readonly number[] = [];

  async step(coordinator: GroupCoordinator): Promise<void> {
    this.owned = this.#assigned;
    this.isUnsure = true;
    const owned = new Set(this.owned.map(toKey));
    const result = await orCode(
      coordinator.poll('g', {
        ...this.id,
        ...timeouts,
        clientId: '',
        clientHost: '',
        topics: ['a'],
        epoch: this.generation,
        owned,
      }),
    );
    if (typeof result === 'string') return;
    this.isUnsure = false;
    this.generation = result.epoch;
    this.#assigned = toNumbers(result.assigned ?? []);
    this.owned = [...new Set([...this.owned, ...this.#assigned])];
  }
}

class NativeConsumer extends Consumer {
  #coordinator: GroupCoordinator | undefined;
  #latest = { generation: 0, partitions: new Set<PartitionKey>() };

  async step(coordinator: GroupCoordinator): Promise<void> {
    if (this.#coordinator === coordinator) {
      this.generation = this.#latest.generation;
      this.owned = toNumbers(this.#latest.partitions);
      coordinator.reportOwned('g', { ...this.id, ...this.#latest });
      return;
    }
    this.#coordinator = coordinator;
    coordinator.join('g', joinRequest('', ['a'], { ...this.id, ...timeouts }), {
      assign: (generation, assigned) => {
        this.#latest = { generation, partitions: new Set(assigned.keys()) };
      },
      end: () => undefined,
    });
  }
}

type Claim = Consumer['id'] & { readonly generation: number; readonly partition: number };

class MigrationRun {
  readonly #random: SeededRandom;
  readonly #protocol: string;
  readonly #slots = new Map<number, Consumer>();
  /** The latest claim of each member to each partition. */
  readonly #claims = new Map<string, Claim>();
  #loaded: Awaited<ReturnType<typeof loadCoordinator>>;
  #started = 0;

  constructor(seed: number, loaded: Awaited<ReturnType<typeof loadCoordinator>>) {
    this.#random = new SeededRandom(seed);
    this.#protocol = seed % 2 === 0 ? 'range' : 'cooperative-sticky';
    this.#loaded = loaded;
  }

  get type(): string | undefined {
    return Array.from(this.#loaded.coordinator.peekAll(), groupType)[0];
  }

  async act(): Promise<void> {
    const slot = this.#random.below(3);
    if (!this.#slots.has(slot) || this.#random.below(10) === 0) await this.#restart(slot);
    this.#step(slot);
    await this.#loaded.time.advance(1);
    if (this.#random.below(25) === 0) {
      this.#loaded.coordinator.close();
      this.#loaded = await loadCoordinator(this.#loaded.log.batches);
    }
    await this.#respond();
    await this.#checkCommits();
  }

  async converge(): Promise<void> {
    for (let round = 0; round < 16; round++) {
      for (const slot of this.#slots.keys()) this.#step(slot);
      await this.#respond();
    }
    const members = [...this.#slots.values()];
    deepStrictEqual(
      members.flatMap(({ owned }) => owned).sort((a, b) => a - b),
      partitions,
      'a partition has no owner',
    );
    deepStrictEqual(
      this.type === 'classic',
      members.every((member) => member instanceof ClassicConsumer),
    );
  }

  /** Slot 0 is static, and its next process replaces it unless both use KIP-848. */
  async #restart(slot: number): Promise<void> {
    const { coordinator, settle } = this.#loaded;
    const old = this.#slots.get(slot);
    const id = { memberId: `m${this.#started++}`, instanceId: slot === 0 ? 'static' : '' };
    const Modern = [PollingConsumer, NativeConsumer][this.#random.below(7)];
    this.#slots.set(slot, Modern ? new Modern(id) : new ClassicConsumer(id, this.#protocol));
    const isReplaced = slot === 0 && (Modern !== PollingConsumer || old instanceof ClassicConsumer);
    if (old !== undefined && !isReplaced) await settle(coordinator.removeMembers('g', [old.id]));
  }

  #step(slot: number): void {
    const member = this.#slots.get(slot);
    if (member === undefined || member.isWaiting) return;
    member.isWaiting = true;
    void member.step(this.#loaded.coordinator).then(() => {
      member.isWaiting = false;
    });
  }

  async #respond(): Promise<void> {
    await this.#loaded.runFor(200);
    await this.#loaded.time.advance(1);
    const owned = [...this.#slots.values()].flatMap((member) => member.owned);
    ok(
      new Set(owned).size === owned.length,
      `rule one-owner-per-partition: a partition has two owners: ${owned.join()}`,
    );
  }

  /** The owner of a random partition can commit it in a transaction, and its former owners cannot. */
  async #checkCommits(): Promise<void> {
    const partition = this.#random.below(partitions.length);
    const owner = this.#slots.values().find(({ owned }) => owned.includes(partition));
    if (owner === undefined) return;
    const current = { ...owner.id, generation: owner.generation, partition };
    this.#claims.set(`${current.memberId}/${partition}`, current);
    const claims = [...this.#claims.values()].filter((claim) => claim.partition === partition);
    await this.#loaded.settle(
      Promise.all(
        claims.map(async (claim) => {
          const { isUnsure } = owner;
          const offsets = commitRequest('', 0, 1).offsets.map((entry) => ({
            ...entry,
            partition: toKey(partition),
          }));
          const [code] = await this.#loaded.coordinator.commit('g', {
            ...claim,
            transaction,
            offsets,
          });
          if (claim !== current)
            ok(
              code !== undefined,
              `rule old-generations-cannot-commit: former owner ${claim.memberId} committed`,
            );
          else
            ok(
              code === undefined || isUnsure,
              `rule type-change-fences-no-member: owner ${claim.memberId} got ${code}`,
            );
        }),
      ),
    );
  }
}

/** Throws on a violation, and returns how often the group changed its type. */
export async function runMigration(seed: number): Promise<number> {
  const run = new MigrationRun(seed, await loadCoordinator());
  let conversions = 0;
  for (let step = 1; step <= 120; step++) {
    const before = run.type;
    await run.act();
    if (run.type !== before) conversions++;
    if (step % 40 === 0) await run.converge();
  }
  return conversions;
}
