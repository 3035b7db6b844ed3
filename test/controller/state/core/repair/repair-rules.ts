/** The rules of automatic repair as short histories, for the unit tests and the mutants. */
import { deepStrictEqual as equal, match } from 'node:assert';
import { decideIntent } from '../../../../../controller/state/core/brokers/intents.ts';
import { decided, type Outcome } from '../../../../../controller/state/core/decision.ts';
import { decideReassignment } from '../../../../../controller/state/core/reassignment.ts';
import { DiskBudget } from '../../../../../controller/state/core/repair/disk-budget.ts';
import {
  decideRepairs,
  surveyRepairs,
} from '../../../../../controller/state/core/repair/repair.ts';
import { describeRepairs } from '../../../../../controller/state/core/repair/repair-status.ts';
import {
  advanceRepairClock,
  createRepairTracker,
  trackRepairs,
} from '../../../../../controller/state/core/repair/repair-tracker.ts';
import { deltaBetween } from '../../../../../proto/metadata/delta.ts';
import { rackSpread } from '../../../../../proto/metadata/racks.ts';
import { record } from '../../../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../../../proto/model/ids.ts';
import { runToEnd } from '../../../../../proto/model/primitives/steps.ts';
import { DecisionWorld } from '../../decision-world.ts';

const delayMs = 1_000;

interface Setup {
  readonly brokers?: number;
  /** One letter per broker. */
  readonly racks?: string;
  readonly machines?: string;
  readonly assignment?: readonly (readonly number[])[];
  readonly afterMs?: number;
}

/** A cluster with one topic `t`, by default on brokers 1, 2 and 3. Broker 3 has just been fenced. */
class RepairWorld extends DecisionWorld {
  partitionBytes = 100;
  readonly spareBytes = new Map<number, number>();
  readonly #tracker;

  constructor({
    brokers = 4,
    racks,
    machines,
    assignment = [[1, 2, 3]],
    afterMs = delayMs,
  }: Setup = {}) {
    const ids = Array.from({ length: (racks ?? machines)?.length ?? brokers }, (_, i) => i + 1);
    super(ids);
    this.#tracker = createRepairTracker(afterMs);
    for (const id of ids)
      this.restart(id, 2, { rack: racks?.[id - 1] ?? '', machine: machines?.[id - 1] });
    this.createTopic('t', { assignment: assignment.map((replicas) => replicas.map(nodeId)) });
    this.fence(3);
  }

  override commit<Response>(outcome: Outcome<Response>): Response {
    const before = this.image;
    const response = super.commit(outcome);
    trackRepairs(this.#tracker, deltaBetween(before, this.image), this.image);
    return response;
  }

  /** The brokers that replicas are being copied to, in partition order. */
  get adding(): number[] {
    return this.topic('t')
      .partitions.values()
      .flatMap(({ adding }) => adding);
  }

  get spread(): string {
    return rackSpread(this.image.brokers, this.partition('t'));
  }

  fence(id: number): void {
    this.heartbeat(id, { diskFailing: true });
  }

  reassign(...replicas: number[]): void {
    const request = { topic: 't', partition: partitionNumber(0), replicas: replicas.map(nodeId) };
    this.commit(decideReassignment(this.image, request));
  }

  /** Lets time pass and runs a round. Checks the targets, and the reasons that operators see. */
  expectAfter(ms: number, adding: readonly number[], reason = /^/, afterSurvey?: () => void): void {
    advanceRepairClock(this.#tracker, this.image, ms);
    const survey = runToEnd(
      surveyRepairs(this.#tracker, this.image, this.#disks(), this.maintenance.transfers),
    );
    afterSurvey?.();
    const progress = this.commit(
      decideRepairs(this.#tracker, this.image, survey, this.maintenance.transfers),
    );
    equal(this.adding, adding);
    match(JSON.stringify(describeRepairs(this.#tracker, this.image, progress)), reason);
  }

  #disks(): DiskBudget {
    const { topicId, partitions } = this.topic('t');
    const reports = this.image.brokers
      .values()
      .filter(({ state }) => state === 'active')
      .map(({ nodeId: node }) => {
        const held = partitions.values().filter(({ isr }) => isr.includes(node));
        const sizes = new Map(held.map(({ partition }) => [partition, this.partitionBytes]));
        const spareBytes = this.spareBytes.get(node) ?? 1e15;
        const logBytes = held.length * this.partitionBytes;
        return [node, { spareBytes, logBytes, sizes: new Map([[topicId, sizes]]) }] as const;
      });
    return runToEnd(DiskBudget.create(this.image, new Map(reports)));
  }
}

/** Rack c, which is broker 3, has been lost. Its replica has been rebuilt on broker 4, in rack a. */
function afterRackOutage(setup: Setup = {}): RepairWorld {
  const world = new RepairWorld({ racks: 'abcab', ...setup });
  world.expectAfter(delayMs, [4]);
  world.propose(world.proposal('t', [1, 2, 4]));
  return world;
}

const times = <Item>(length: number, item: Item): Item[] => Array.from({ length }, () => item);

export const repairRules: Readonly<Record<string, () => void>> = {
  'waits for the delay, and drops the lost replica only once the new one is in sync'() {
    const world = new RepairWorld();
    world.expectAfter(delayMs - 1, [], /has 1000 ms to return/);
    world.expectAfter(1, [4], /rebuilding/);
    equal(world.partition('t').replicas, [1, 2, 4, 3]);
    world.propose(world.proposal('t', [1, 2, 4]));
    equal(world.partition('t').replicas, [1, 2, 4]);
    equal(world.partition('t').isRepair, undefined);
  },
  'starts nothing for a broker that has returned since the survey'() {
    const world = new RepairWorld();
    world.expectAfter(delayMs, [], /^/, () => world.heartbeat(3));
  },
  'keeps a reassignment that began after the survey'() {
    const world = new RepairWorld();
    world.expectAfter(delayMs, [4], /^/, () => world.reassign(4, 2, 1));
    equal(world.partition('t').isRepair, undefined);
  },
  'can be turned off'() {
    new RepairWorld({ afterMs: 0 }).expectAfter(1e9, [], /is off/);
  },
  'counts from zero after the broker was back for as long, but not after a start that failed'() {
    const world = new RepairWorld();
    world.expectAfter(delayMs - 1, []);
    world.heartbeat(3);
    world.expectAfter(delayMs, []);
    world.fence(3);
    world.expectAfter(delayMs - 1, []);
    world.commit(world.register(3, 3));
    world.expectAfter(1, [4]);
  },
  'adds up outages between which the broker was back only briefly'() {
    const world = new RepairWorld();
    world.expectAfter(600, []);
    world.restart(3, 3);
    world.expectAfter(100, []);
    world.fence(3);
    world.expectAfter(499, []);
    world.expectAfter(1, [4]);
  },
  'rebuilds the replicas of a broker that keeps restarting, even while it is in sync'() {
    const world = new RepairWorld();
    world.heartbeat(3);
    const degradation = { cause: 'restarting', isOnProbation: false, probationMs: 1 } as const;
    world.commit(
      decided(0, [record('brokerDegradationChanged', { nodeId: nodeId(3), degradation })]),
    );
    world.expectAfter(delayMs - 1, [], /has 1000 ms/);
    world.expectAfter(1, [4], /rebuilding/);
    world.propose(world.proposal('t', [1, 2, 3]));
    world.expectAfter(0, [4]);
  },
  'returns a replica to its rack once that has been back for a while, adding before it removes'() {
    const world = afterRackOutage();
    world.expectAfter(delayMs, []);
    world.heartbeat(3);
    world.expectAfter(delayMs / 10 - 1, []);
    world.expectAfter(1, [3]);
    world.expectAfter(0, [3]);
    equal([world.spread, world.partition('t').isr], ['displaced', [1, 2, 4]]);
    world.propose(world.proposal('t', [1, 2, 3, 4]));
    equal(world.spread, 'best');
  },
  'returns no replica while another is out of sync, or the rack has no room'() {
    const world = afterRackOutage();
    world.heartbeat(3);
    world.propose(world.proposal('t', [1, 4]));
    world.expectAfter(delayMs, []);
    world.propose(world.proposal('t', [1, 2, 4]));
    world.spareBytes.set(3, 0);
    world.expectAfter(0, []);
    world.spareBytes.clear();
    world.expectAfter(0, [3]);
  },
  'returns again after a cancellation, but not after an operator has confirmed the replicas'() {
    const world = afterRackOutage();
    world.heartbeat(3);
    world.expectAfter(delayMs, [3]);
    world.reassign();
    world.expectAfter(delayMs - 1, []);
    world.expectAfter(1, [3]);
    world.reassign();
    world.reassign(1, 2, 4);
    world.expectAfter(2 * delayMs, []);
    equal(world.spread, 'improvable');
  },
  'does not spread a partition further than an operator assigned it'() {
    const world = new RepairWorld({ racks: 'aaba' });
    world.expectAfter(delayMs, [4]);
    world.propose(world.proposal('t', [1, 2, 4]));
    world.heartbeat(3);
    world.expectAfter(delayMs, [3]);
    world.restart(5, 2, { rack: 'c' });
    world.propose(world.proposal('t', [1, 2, 3, 4]));
    world.expectAfter(delayMs, []);
    equal(world.spread, 'improvable');
  },
  'returns to a new rack what the removal of the old one displaced'() {
    const world = new RepairWorld({ racks: 'abcab' });
    world.commit(decideIntent(world.image, nodeId(3), 'remove'));
    world.settle();
    world.propose(world.proposal('t', [1, 2, 4]));
    world.expectAfter(0, []);
    equal(world.spread, 'best');
    world.restart(6, 2, { rack: 'd' });
    world.expectAfter(0, [6]);
  },
  'gives a new partition a rack goal only if its placement had to skip a rack'() {
    const world = new RepairWorld({ racks: 'abcab' });
    world.createTopic('u', { replicationFactor: 3 });
    world.createTopic('v', {
      replicationFactor: 3,
      config: new Map([['min.insync.replicas', '3']]),
    });
    equal([world.partition('u').rackGoal, world.partition('v').rackGoal], [undefined, 0]);
  },
  'leaves a drained broker alone, and counts from the end of the drain'() {
    const world = new RepairWorld();
    world.commit(decideIntent(world.image, nodeId(3), 'drain'));
    world.expectAfter(1e9, [], /is drained/);
    world.commit(decideIntent(world.image, nodeId(3), 'serve'));
    world.expectAfter(delayMs - 1, []);
    world.expectAfter(1, [4]);
  },
  'does not count the time in which over a third of the machines are down'() {
    const world = new RepairWorld();
    world.fence(2);
    world.expectAfter(1e9, []);
    world.heartbeat(2);
    world.expectAfter(delayMs - 1, []);
    world.expectAfter(1, [4]);
  },
  'starts nothing while over a third of the machines are down, even for a lost broker'() {
    const world = new RepairWorld();
    world.spareBytes.set(4, 0);
    world.expectAfter(delayMs, []);
    world.spareBytes.clear();
    world.fence(2);
    world.expectAfter(0, [], /more than a third/);
  },
  'repairs a second failure although the first broker was never removed'() {
    const world = new RepairWorld({ brokers: 5 });
    world.expectAfter(delayMs, [4]);
    world.propose(world.proposal('t', [1, 2, 4]));
    world.fence(2);
    world.expectAfter(delayMs, [5]);
  },
  'rebuilds two lost replicas of a partition in turn'() {
    const world = new RepairWorld({ brokers: 6 });
    world.fence(2);
    world.expectAfter(delayMs, [4]);
    world.propose(world.proposal('t', [1, 4]));
    world.expectAfter(0, [5]);
    world.propose(world.proposal('t', [1, 4, 5]));
    equal(world.partition('t').replicas, [1, 4, 5]);
  },
  'leaves a leaderless partition alone'() {
    new RepairWorld({ assignment: [[3, 1, 2]] }).expectAfter(delayMs, [], /no leader/);
  },
  "neither replaces nor cancels an operator's reassignment"() {
    const world = new RepairWorld({ brokers: 6 });
    world.reassign(1, 2, 3, 6);
    world.expectAfter(delayMs, [6], /a reassignment has not finished/);
    world.fence(6);
    world.expectAfter(delayMs, [6]);
  },
  'waits another delay after an operator cancels it'() {
    const world = new RepairWorld();
    world.expectAfter(delayMs, [4]);
    world.reassign();
    world.expectAfter(delayMs - 1, [], /was cancelled/);
    world.expectAfter(1, [4]);
  },
  'is cancelled once the old replica is back in sync, and not before'() {
    const world = new RepairWorld();
    world.expectAfter(delayMs, [4]);
    world.heartbeat(3);
    world.expectAfter(0, [4]);
    world.propose(world.proposal('t', [1, 2, 3]));
    world.expectAfter(0, []);
    equal(world.partition('t').replicas, [1, 2, 3]);
  },
  'chooses another target when the first is lost too, also below min ISR'() {
    for (const [machines, ...kept] of [
      ['abcdefg', 1, 2],
      ['aacdefg', 1],
    ] as const) {
      const world = new RepairWorld({ machines, assignment: [[...kept, 3]] });
      world.expectAfter(delayMs, [4]);
      world.fence(4);
      world.expectAfter(delayMs - 1, [4], /chosen for the copy is down/);
      world.expectAfter(1, []);
      world.expectAfter(0, [5]);
      world.propose(world.proposal('t', [...kept, 5]));
      equal(world.partition('t').replicas, [...kept, 5]);
    }
  },
  'never puts two replicas on a machine, but uses another shard of the lost one'() {
    new RepairWorld({ machines: 'abcab' }).expectAfter(delayMs, [], /add a broker/);
    new RepairWorld({ machines: 'abcabc' }).expectAfter(delayMs, [6]);
  },
  'waits for a broker that keeps the racks apart, unless that one is lost too'() {
    new RepairWorld({ racks: 'abcabc' }).expectAfter(delayMs, [6]);
    const world = new RepairWorld({ racks: 'abcabc' });
    world.expectAfter(1, []);
    world.fence(6);
    world.expectAfter(delayMs - 1, [], /rack rules/);
    world.expectAfter(1, [4]);
  },
  'copies to neither a drained nor a degraded broker'() {
    const world = new RepairWorld({ brokers: 6 });
    world.commit(decideIntent(world.image, nodeId(4), 'drain'));
    const degradation = { cause: 'slow-disk', isOnProbation: false, probationMs: 1 } as const;
    world.commit(
      decided(0, [record('brokerDegradationChanged', { nodeId: nodeId(5), degradation })]),
    );
    world.expectAfter(delayMs, [6]);
  },
  'starts only what fits on a machine, counting the copies that are running'() {
    const world = new RepairWorld({ machines: 'abcdd', assignment: times(4, [1, 2, 3]) });
    world.spareBytes.set(4, 320).set(5, 320);
    world.expectAfter(delayMs, [4, 5], /beyond 85%/);
    world.expectAfter(0, [4, 5]);
  },
  'gives up a copy whose target fills, and does not retry at once'() {
    const world = new RepairWorld();
    world.expectAfter(delayMs, [4]);
    world.spareBytes.set(4, 0);
    world.expectAfter(0, []);
    world.spareBytes.clear();
    world.expectAfter(0, []);
  },
  'copies 10 large or 100 small partitions at a time'() {
    const world = new RepairWorld({ assignment: times(120, [1, 2, 3]) });
    world.partitionBytes = 1e9;
    world.expectAfter(delayMs, times(10, 4), /"replicas":120,"state":"rebuilding"/);
    world.expectAfter(0, times(10, 4));
    world.partitionBytes = 1e3;
    world.expectAfter(0, times(100, 4));
  },
  'starts with the partition that has the fewest copies left'() {
    const world = new RepairWorld({ assignment: times(2, [1, 2, 3]) });
    const { partition, partitionEpoch } = world.partition('t', 1);
    world.propose(world.proposal('t', [1], { partition, partitionEpoch }));
    world.spareBytes.set(4, 150);
    world.expectAfter(delayMs, [4]);
    equal(world.partition('t', 1).adding, [4]);
  },
};
