/** The rules for degraded brokers, as checks on the pure cores. Tests and mutants both run them. */
import { deepStrictEqual as equal } from 'node:assert';
import {
  claimFasterController,
  createDegradationTracker,
  needsDiskProbes,
  observeBrokers,
} from '../../../../../controller/state/core/brokers/degradation.ts';
import {
  advanceSessionClock,
  recordDisk,
  renewSession,
} from '../../../../../controller/state/core/brokers/sessions.ts';
import { isSidelined } from '../../../../../proto/metadata/eligibility.ts';
import { nodeId, storageId } from '../../../../../proto/model/ids.ts';
import { partitionEpoch } from '../../../../../proto/model/offset.ts';
import {
  applyInput,
  leader,
  metadata,
  nodes,
  report,
} from '../../../../broker/replication/core/builders.ts';
import { uuid } from '../../../../proto/metadata/metadata-builders.ts';
import { DecisionWorld } from '../../decision-world.ts';

/** A flush latency in milliseconds, or another condition of a broker. */
type Condition = number | 'full' | 'idle' | 'silent' | 'stopping';

class SickWorld extends DecisionWorld {
  #starts = 1;

  /** Restarts one of three brokers, and lets it run for `seconds`. */
  bounce(id: number, how: 'crash' | 'shutdown', seconds = 2): this {
    const others = (own: Condition) => [1, 2, 3].map((each) => (each === id ? own : 1));
    this.pass(1, ...others(how === 'crash' ? 1 : 'stopping')).pass(3, ...others('silent'));
    this.restart(id, ++this.#starts, { cleanStop: how === 'shutdown' });
    return this.pass(seconds, 1, 1, 1);
  }

  /** Lets time pass, with one condition for each broker from 1 on. */
  pass(seconds: number, ...conditions: Condition[]): this {
    const { sessions, degradation } = this.maintenance;
    for (let step = 0; step < 2 * seconds; step++) {
      this.nowMs += 500;
      advanceSessionClock(sessions, 500);
      for (const [index, condition] of conditions.entries()) {
        if (condition === 'silent') continue;
        const { nodeId: id, brokerEpoch } = this.broker(index + 1);
        const flushMs = typeof condition === 'number' ? condition : undefined;
        renewSession(sessions, id, brokerEpoch);
        recordDisk(sessions, id, {
          flushMs,
          diskFull: condition === 'full',
          diskFreeBytes: 0,
          diskTotalBytes: 0,
          wantsShutdown: condition === 'stopping',
        });
        this.heartbeat(id);
      }
      observeBrokers(degradation, sessions, this.image);
      this.settle();
    }
    return this;
  }

  get causes(): string {
    return this.image.brokers
      .values()
      .map(({ degradation }) => degradation?.cause ?? '-')
      .join(' ');
  }

  withTopic(replicas: number[], config: Record<string, string> = {}): this {
    this.createTopic('t', {
      assignment: [nodes(...replicas)],
      config: new Map(Object.entries(config)),
    });
    return this;
  }

  isSidelined(id: number): boolean {
    return isSidelined(
      this.image,
      { topic: this.topic('t'), partition: this.partition('t') },
      nodeId(id),
    );
  }
}

const withSlowThird = () => new SickWorld().pass(11, 1, 1, 900);
const degraded = new Map([[nodeId(3), 'sidelined' as const]]);

function proposedIsr({ role }: ReturnType<typeof leader>) {
  return role.kind === 'leader' ? role.pending?.proposal.isr.map((member) => member.nodeId) : [];
}

export const degradationRules: Readonly<Record<string, () => void>> = {
  'a disk is degraded only once it has been slow for a while'() {
    const world = new SickWorld();
    for (let i = 0; i < 5; i++) equal(world.pass(80, 1, 1, 1).pass(8, 1, 1, 5_000).causes, '- - -');
    equal(world.pass(3, 1, 1, 5_000).causes, '- - slow-disk');
  },
  'stalls add up, and the disk stays degraded without a probation until they end'() {
    for (const [stall, calm, cycles] of [
      [3, 3, 4],
      [1, 4, 18],
      [8, 35, 2],
    ] as const) {
      const world = new SickWorld();
      const stutter = () => world.pass(calm, 1, 1, 1).pass(stall, 1, 1, 900);
      for (let i = 0; i < cycles; i++) stutter();
      equal(world.causes, '- - slow-disk');
      const { length } = world.events;
      for (let i = 0; i < 20; i++) stutter();
      equal(world.events.length, length);
      equal(world.pass(2 * calm + 36, 1, 1, 1).causes, '- - -');
    }
  },
  'disks that take turns at stalling degrade nobody'() {
    const world = new SickWorld();
    for (let i = 0; i < 30; i++) world.pass(3, 900, 1, 1).pass(3, 1, 900, 1).pass(3, 1, 1, 900);
    equal(world.events, []);
  },
  'a restart hides neither the stalls nor the degradation of a disk, unless it replaces the disk'() {
    const world = new SickWorld().pass(7, 1, 1, 900).bounce(3, 'crash');
    equal(world.pass(4, 1, 1, 900).causes, '- - slow-disk');
    equal(world.bounce(3, 'shutdown').causes, '- - slow-disk');
    world.restart(3, 9, { storageId: storageId(uuid(999)) });
    equal(world.pass(1, 1, 1, 900).causes, '- - -');
  },
  'a disk is not slow unless it is above the limit and far behind most others'() {
    const cases: Condition[][] = [
      [1, 1, 150],
      [100, 100, 400],
      [1, 900, 900],
      [300, 300, 9_000],
      ['idle', 'idle', 900],
    ];
    for (const disks of cases) equal(new SickWorld().pass(20, ...disks).causes, '- - -');
  },
  'the shards of a machine count once in the comparison'() {
    const world = new SickWorld([1, 2, 3, 4, 5]);
    for (const id of [3, 4, 5]) world.restart(id, 2, { machine: 'big' });
    equal(world.pass(11, 1, 1, 900, 900, 900).causes, '- - slow-disk slow-disk slow-disk');
  },
  'a full broker is degraded unless every broker is full'() {
    equal(new SickWorld().pass(3, 1, 'full', 'full').causes, '- full-disk full-disk');
    equal(new SickWorld().pass(20, 'full', 'full', 'full').causes, '- - -');
  },
  'a broker is flapping at its third lost lease, unless the others lose theirs too'() {
    const alone = new SickWorld().pass(1, 1, 1, 1);
    const together = new SickWorld().pass(1, 1, 1, 1);
    for (const expected of ['- - -', '- - -', '- - flapping']) {
      equal(alone.pass(4, 1, 1, 'silent').pass(1, 1, 1, 1).causes, expected);
      equal(together.pass(4, 1, 'silent', 'silent').pass(1, 1, 1, 1).causes, '- - -');
    }
  },
  'a broker is sidelined from its fourth crash, until it stays up or is shut down cleanly'() {
    const world = new SickWorld().withTopic([1, 2, 3]);
    for (const expected of ['- - -', '- - -', '- - -', '- - restarting', '- - restarting'])
      equal(world.bounce(3, 'crash').causes, expected);
    equal(world.isSidelined(3), true);
    equal(world.pass(35, 1, 1, 1).causes, '- - -');
    equal(world.bounce(3, 'crash', 50).causes, '- - restarting');
    world.commit(world.register(3, 99));
    equal(world.causes, '- - restarting');
    equal(world.bounce(3, 'shutdown').causes, '- - -');
  },
  'a broker that is shut down again and again is degraded at its eighth restart'() {
    const world = new SickWorld();
    for (let i = 0; i < 7; i++) equal(world.bounce(3, 'shutdown').causes, '- - -');
    equal(world.bounce(3, 'shutdown').causes, '- - restarting');
  },
  'restarts that reach every broker in turn degrade nobody'() {
    for (const how of ['shutdown', 'crash'] as const) {
      const world = new SickWorld();
      for (let i = 0; i < 36; i++) equal(world.bounce((i % 3) + 1, how).causes, '- - -');
    }
  },
  'probation doubles with each relapse'() {
    const world = new SickWorld();
    for (const seconds of [30, 60, 120]) {
      equal(world.pass(11, 1, 1, 900).pass(seconds, 1, 1, 1).causes, '- - slow-disk');
      equal(world.pass(8, 1, 1, 1).causes, '- - -');
    }
  },
  'a slow disk recovers only by being measured well below the limit'() {
    for (const condition of ['idle', 190] as const)
      equal(withSlowThird().pass(60, 1, 1, condition).causes, '- - slow-disk');
  },
  'a slow broker is restored when the others become slow too'() {
    equal(withSlowThird().pass(40, 900, 900, 900).causes, '- - -');
  },
  'idle disks are probed only while some disk is suspect'() {
    equal(needsDiskProbes(new SickWorld().pass(1, 1, 1, 1).maintenance.degradation), false);
    equal(needsDiskProbes(withSlowThird().pass(9, 1, 1, 1).maintenance.degradation), true);
  },
  'a new controller keeps a degradation, or ends it if auto-degrade is off'() {
    for (const isEnabled of [true, false]) {
      const world = withSlowThird();
      const before = world.broker(3).degradation;
      const { degradation } = world.maintenance;
      Object.assign(degradation, createDegradationTracker({ ...degradation.options, isEnabled }));
      equal(world.pass(1, 1, 1, 'idle').broker(3).degradation, isEnabled ? before : undefined);
    }
  },
  'only a slow controller hands over the quorum, and not twice in a row'() {
    const { degradation } = withSlowThird().maintenance;
    const claims = nodes(1, 3, 3).map((id) =>
      claimFasterController(degradation, id, () => nodes(3, 2)),
    );
    equal(claims, [undefined, 2, undefined]);
  },
  'leadership moves off a degraded broker, but not to another'() {
    const successor = (...replicas: number[]) =>
      new SickWorld().withTopic(replicas).pass(3, 1, 'full', 'full').partition('t').successor;
    equal([successor(3, 2, 1), successor(3, 2)], [1, undefined]);
  },
  'a degraded preferred leader does not get its leadership back'() {
    const { leader: id, partitionEpoch: epoch } = withSlowThird()
      .withTopic([3, 1])
      .pass(30, 1, 1, 900)
      .partition('t');
    equal([id, epoch], [1, 1]);
  },
  'a replica is sidelined only while min ISR, k and two healthy copies remain'() {
    const sidelines = (replicas: number[], config = {}) =>
      withSlowThird().withTopic(replicas, config).isSidelined(3);
    equal(sidelines([1, 2, 3]), true);
    equal(sidelines([1, 2, 3], { 'min.insync.replicas': '3' }), false);
    equal(sidelines([1, 2, 3], { 'semi.sync.replicas': '3' }), false);
    equal(sidelines([1, 3], { 'min.insync.replicas': '1', 'semi.sync.replicas': '1' }), false);
  },
  'a stopping broker waits until the sidelined replica has taken its place'() {
    const world = withSlowThird().withTopic([1, 2, 3]);
    world.propose(world.proposal('t', [1, 2]));
    equal(world.heartbeat(2, { wantsShutdown: true }).mayShutDown, false);
    equal(world.isSidelined(3), false);
    world.propose(world.proposal('t', [1, 2, 3]));
    equal(world.heartbeat(2, { wantsShutdown: true }).mayShutDown, true);
  },
  'a leader sidelines a follower only if the others are connected and still in the ISR'() {
    const [usual, disconnected, shrunk] = [leader(), leader({}, {}, [3]), leader()] as const;
    if (shrunk.role.kind === 'leader')
      shrunk.role.committed = {
        ...shrunk.role.committed,
        isr: nodes(1, 3),
        partitionEpoch: partitionEpoch(2),
      };
    const proposals = [usual, disconnected, shrunk].map((state) => {
      applyInput(state, { kind: 'metadata', metadata: metadata({ degraded }) });
      return proposedIsr(state);
    });
    equal(proposals, [[1, 2], undefined, undefined]);
  },
  'a sidelined follower does not rejoin by catching up'() {
    const state = leader({ degraded, isr: nodes(1, 2) });
    report(state, 3, 0);
    equal(proposedIsr(state), undefined);
  },
};
