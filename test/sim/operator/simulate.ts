/**
 * An operator's ordinary actions, one after another, on a cluster with a backlog and with damage that nothing
 * has found yet. No action may lose or skip a record, and health must not hide damage that is known.
 *
 * Reassignments and drains are only started, so later actions meet them unfinished.
 */
import type { Client } from '../../../client/client.ts';
import { isReassigning } from '../../../proto/metadata/eligibility.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { offset } from '../../../proto/model/offset.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import type { PlacedPartition, SimCluster } from '../cluster/sim-cluster.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { storedBatches } from '../damage/log-files.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';
import { choose, formatError, type RunResult, Violation, World } from '../world.ts';
import { Applications, group, queue, topics } from './applications.ts';

const steps = 60;

const topicChanges: Readonly<Record<string, readonly string[]>> = {
  'segment.bytes': ['4096', '16384', '1048576'],
  flush: ['ack', 'os'],
  'max.message.bytes': ['1200', '1048588'],
  'message.timestamp.type': ['CreateTime', 'LogAppendTime'],
  'retention.ms': ['-1', '86400000'],
  'semi.sync.replicas': ['majority', '0'],
  'min.cleanable.dirty.ratio': ['0', '0.5'],
};

export const operatorGoals: readonly string[] = [
  ...[
    'changed a topic setting',
    'changed a queue setting',
    'changed a group setting',
    'raised the replication factor',
    'lowered the replication factor',
    'moved replicas',
    'cancelled a reassignment',
    'drained a broker',
    'restarted a broker',
    'restarted a broker with known damage',
    "followed health's advice",
  ].map((action) => `operator ${action}`),
  'a replica with undetected damage was kept alone',
  'lost records held a reassignment',
  'health was checked with known damage',
  'batches-repaired',
  'records-lost',
];

export async function simulateOperator(seed: number): Promise<RunResult> {
  const world = new World(seed);
  world.enablePreemption();
  const random = world.random.fork('operator');
  const settings = {
    'cleaner-check-ms': '200',
    'scrub-bytes-per-second': choose(random, ['0', '0', '20000']),
    'reassignment-bytes-per-second': choose(random, ['0', '10000']),
  };
  let violation: string | undefined;
  let acknowledged = 0;
  try {
    const { cluster } = createCluster(
      ['controller', 'broker', 'broker', 'broker', 'broker'],
      { settings, coordinators: { partitions: 1, segmentBytes: 4_096 } },
      world,
    );
    for (const node of cluster.nodes) node.start();
    await world.time.advance(2_000);
    const client = await world.time.complete(connectClient(cluster), 30_000);
    const applications = new Applications(world, client);
    await new OperatorRun(cluster, client, applications, random).play();
    acknowledged = applications.acknowledged;
  } catch (caught) {
    violation = caught instanceof Violation ? caught.message : formatError(caught);
  }
  return { ...world.outcome, seed, swarm: settings, violation, acknowledged };
}

interface KnownDamage {
  readonly node: SimNode;
  readonly topic: string;
  readonly at: number;
}

class OperatorRun {
  readonly #cluster: SimCluster;
  readonly #world: World;
  readonly #admin: Client['admin'];
  readonly #groups: Client['groups'];
  readonly #applications: Applications;
  readonly #random: SeededRandom;
  /** Every damaged offset that a broker has ever reported. */
  readonly #known = new Map<string, KnownDamage>();
  /** The offset in `archive` of which no copy is left. */
  #lost: number | undefined;
  #archiveStart = 0;
  #drained: SimNode | undefined;

  constructor(
    cluster: SimCluster,
    client: Client,
    applications: Applications,
    random: SeededRandom,
  ) {
    this.#cluster = cluster;
    this.#world = cluster.world;
    this.#admin = client.admin;
    this.#groups = client.groups;
    this.#applications = applications;
    this.#random = random;
  }

  async play(): Promise<void> {
    const applications = this.#applications;
    await this.#setUp();
    const actions: (() => Promise<void> | void)[] = [
      () => applications.write(),
      () => applications.consume(0.3),
      () => applications.work(0.3),
      () => this.#damageCopies(),
      () => this.#damageCopies(),
      () => (this.#lost === undefined ? this.#loseBatch() : this.#followAdvice()),
      () => this.#changeTopic(),
      () => this.#changeQueue(),
      () => this.#changeGroup(),
      () => this.#reassign(),
      () => this.#reassign(),
      () => this.#reassign(),
      () => this.#toggleDrain(),
      () => this.#restart(choose(this.#random, this.#cluster.brokers)),
    ];
    for (let step = 0; step < steps; step++) {
      await choose(this.#random, actions)();
      await this.#checkHealth();
      await this.#world.time.advance(choose(this.#random, [1, 100, 2_000]));
    }
    if (this.#drained !== undefined) await this.#toggleDrain();
    if (this.#lost !== undefined) await this.#followAdvice();
    await this.#until('every reassignment finishes', () =>
      this.#cluster.partitions().every(({ state }) => !isReassigning(state)),
    );
    // Batches in a broker's memory could hide the loss of their files.
    for (const node of this.#cluster.brokers) await this.#restart(node);
    await applications.consume(1);
    await applications.work(1);
    await applications.expectRecords(this.#archiveStart);
  }

  async #setUp(): Promise<void> {
    for (const name of topics) {
      const config = {
        'segment.bytes': '4096',
        'cleanup.policy': name === 'table' ? 'compact' : 'delete',
      } as const;
      await this.#run(
        this.#admin.createTopic({ name, partitions: 1, replicationFactor: 3, config }),
      );
    }
    await this.#run(this.#admin.createQueue({ name: queue, topics: ['jobs'] }));
    for (let round = 0; round < 3; round++) await this.#applications.write();
  }

  /** Damages batches of one partition, but leaves a copy of each, and a whole replica of a compacted log. */
  #damageCopies(): void {
    const placed = choose(this.#random, this.#cluster.partitions());
    // Damage that strikes during a reassignment may come after its verification.
    if (isReassigning(placed.state)) return;
    // Lost records are followed up one at a time.
    if (placed.topic.name === 'archive' && this.#lost !== undefined) return;
    const holders = this.#cluster.brokers.filter(({ id }) => placed.state.isr.includes(id));
    const node = choose(this.#random, holders);
    const others = holders.filter((other) => other !== node);
    if (placed.topic.settings.compacts && !others.some((other) => this.#isWhole(other, placed)))
      return;
    const copied = others.flatMap((other) =>
      this.#batches(other, placed).map(({ header }) => header.baseOffset),
    );
    const batches = this.#batches(node, placed).filter(({ header }) =>
      copied.includes(header.baseOffset),
    );
    if (batches.length > 0)
      this.#damage(node, placed, choose(this.#random, batches).header.baseOffset);
  }

  /** Damages every copy of an old batch of `archive`, and has the leader find that out. */
  async #loseBatch(): Promise<void> {
    const placed = this.#find('archive');
    const holders = this.#cluster.brokers.filter(({ id }) => placed.state.replicas.includes(id));
    const at = this.#archiveStart + this.#random.below(3);
    const end = this.#leaderOf('archive')?.highWatermark ?? 0;
    if (isReassigning(placed.state) || placed.state.isr.length < holders.length || at + 1 >= end)
      return;
    if (!holders.every((node) => this.#isWhole(node, placed))) return;
    // A running broker could supply the batch from its memory.
    for (const node of holders) await this.#restart(node);
    for (const node of holders) this.#damage(node, placed, at);
    this.#lost = at;
    const range = { from: offset(at), maxBytes: 1, upTo: offset(at + 1) };
    await this.#run(
      Promise.resolve(this.#leaderOf('archive')?.reader.read(range)).catch(() => undefined),
    );
    await this.#until('the loss is reported', () =>
      this.#reportedDamage().some((damage) => damage.topic === 'archive' && damage.at <= at),
    );
  }

  /** Deletes the lost records that health names, as the guide to which it points says. */
  async #followAdvice(): Promise<void> {
    if (this.#find('archive').state.needsVerification)
      this.#world.reach('lost records held a reassignment');
    const { problems } = await this.#run(this.#admin.health());
    const before = (this.#lost ?? 0) + 1;
    if (!new RegExp(`\\b${before - 1} of archive/0`).test(problems.join()))
      throw new Violation(
        'damage-is-remembered',
        `health does not name offset ${this.#lost}: ${problems.join()}`,
      );
    await this.#act("followed health's advice", () =>
      this.#admin.deleteRecords({ topic: 'archive', partition: 0, before: BigInt(before) }),
    );
    [this.#archiveStart, this.#lost] = [before, undefined];
  }

  async #changeTopic(): Promise<void> {
    const [name, values] = choose(this.#random, Object.entries(topicChanges));
    const [topic, value] = [choose(this.#random, topics), choose(this.#random, values)];
    await this.#act('changed a topic setting', () =>
      this.#admin.alterTopic(topic, { [name]: value }),
    );
  }

  async #changeQueue(): Promise<void> {
    const order = choose(this.#random, ['none', 'key'] as const);
    const config = { order, delays: this.#random.below(2) === 0 };
    await this.#act('changed a queue setting', () => this.#admin.alterQueue(queue, config));
    this.#applications.hasKeyOrder = order === 'key';
  }

  async #changeGroup(): Promise<void> {
    const change = { 'consumer.session.timeout.ms': choose(this.#random, [1_000, 45_000]) };
    await this.#act('changed a group setting', () => this.#groups.alter(group, change));
  }

  async #reassign(): Promise<void> {
    const placed = choose(this.#random, this.#cluster.partitions());
    const { topic, state } = placed;
    const reassign = (action: string, nodes: readonly SimNode[]): Promise<void> =>
      this.#act(action, () =>
        this.#admin.reassignPartition(
          { topic: topic.name, partition: 0 },
          nodes.map(({ id }) => id),
        ),
      ).catch(ignoreRefusal);
    if (isReassigning(state) && this.#random.below(2) === 0)
      return reassign('cancelled a reassignment', []);
    const isMove = this.#random.below(3) === 0;
    const pool = this.#cluster.brokers.filter(
      ({ id }) => isMove || state.replicas.length === 1 || state.replicas.includes(id),
    );
    const target = pool.filter(() => this.#random.below(2) === 0);
    const [only] = target;
    if (only === undefined) return;
    if (target.length === 1 && state.isr.includes(only.id) && !this.#isWhole(only, placed))
      this.#world.reach('a replica with undetected damage was kept alone');
    const change = Math.sign(target.length - state.replicas.length);
    const action = [
      'lowered the replication factor',
      'moved replicas',
      'raised the replication factor',
    ][change + 1];
    await reassign(action ?? '', target);
  }

  async #toggleDrain(): Promise<void> {
    const undo = this.#drained !== undefined;
    const node = this.#drained ?? choose(this.#random, this.#cluster.brokers);
    await this.#act(undo ? 'ended a drain' : 'drained a broker', () =>
      this.#admin.drainBroker(node.id, { undo }),
    );
    this.#drained = undo ? undefined : node;
  }

  async #restart(node: SimNode): Promise<void> {
    const hasKnown = this.#reportedDamage().some((damage) => damage.node === node);
    if (hasKnown) this.#world.reach('operator restarted a broker with known damage');
    await this.#act('restarted a broker', async () => node.running?.stop());
    node.kill();
    node.start();
    await this.#until(
      `node ${node.id} is back`,
      () =>
        this.#cluster.image.brokers.get(node.id)?.state === 'active' &&
        node.running?.broker?.isInTouch === true,
    );
    await this.#until('every partition has a leader', () =>
      this.#cluster
        .partitions()
        .every(({ topic }) => this.#leaderOf(topic.name)?.isLeader === true),
    );
  }

  /** Rule damage-is-remembered. The damage must exist both before and after the call, so it did during it. */
  async #checkHealth(): Promise<void> {
    this.#reportedDamage();
    const before = [...this.#known.values()];
    const { status } = await this.#run(this.#admin.health());
    const damage = before.find((each) => this.#remains(each));
    if (damage === undefined) return;
    this.#world.reach('health was checked with known damage');
    if (status === 'healthy')
      throw new Violation(
        'damage-is-remembered',
        `health hides offset ${damage.at} of ${damage.topic} on node ${damage.node.id}`,
      );
  }

  /** Returns the damage that brokers report now, and remembers it. */
  #reportedDamage(): KnownDamage[] {
    for (const [name, damage] of this.#known) if (!this.#remains(damage)) this.#known.delete(name);
    const reported = this.#cluster.brokers.flatMap((node) =>
      (node.running?.broker?.replicaManager?.batchRepairs.unrepaired() ?? []).map(
        ({ topicId, to }) => ({
          node,
          topic: this.#cluster.image.topics.get(topicId)?.name ?? '',
          at: to - 1,
        }),
      ),
    );
    for (const damage of reported.filter((each) => this.#remains(each)))
      this.#known.set(`${damage.node.id} ${damage.topic} ${damage.at}`, damage);
    return reported;
  }

  #remains({ node, topic, at }: KnownDamage): boolean {
    const placed = this.#find(topic);
    const log = this.#cluster.replica(node.id, placed.topic.topicId, 0)?.log;
    if (log === undefined || at < log.logStartOffset || at >= log.logEndOffset) return false;
    return !this.#batches(node, placed).some(
      ({ header }) => header.baseOffset <= at && at <= header.lastOffset,
    );
  }

  #damage(node: SimNode, placed: PlacedPartition, at: number): void {
    const batch = this.#batches(node, placed).find(({ header }) => header.baseOffset === at);
    if (batch === undefined) return;
    // New damage hides the rest of its file from `#remains`, so first forget what has been repaired.
    this.#reportedDamage();
    this.#world.note(`n${node.id} damaged offset ${at} of ${placed.topic.name}`);
    flipBit(node.disk, batch.path, 8 * (batch.header.at + batch.header.byteLength - 1));
  }

  #isWhole(node: SimNode, placed: PlacedPartition): boolean {
    const valid = this.#batches(node, placed).reduce((sum, { bytes }) => sum + bytes.length, 0);
    return valid === this.#cluster.replica(node.id, placed.topic.topicId, 0)?.log.files.bytes;
  }

  /** The intact batches in a node's files. */
  #batches(node: SimNode, { topic }: PlacedPartition) {
    return storedBatches(node.disk, `/data/logs/${topic.topicId}-0`);
  }

  #find(name: string): PlacedPartition {
    const placed = this.#cluster.partitions().find(({ topic }) => topic.name === name);
    if (placed === undefined) throw new Violation('records', `topic ${name} is gone`);
    return placed;
  }

  #leaderOf(name: string) {
    const { topic, state } = this.#find(name);
    return this.#cluster.replica(state.leader ?? 0, topic.topicId, 0);
  }

  async #act(action: string, work: () => Promise<unknown>): Promise<void> {
    this.#world.note(`operator ${action}`);
    await this.#run(work());
    this.#world.reach(`operator ${action}`);
  }

  async #until(what: string, condition: () => boolean): Promise<void> {
    for (let waitedMs = 0; !condition(); waitedMs += 100) {
      if (waitedMs > 400_000) throw new Violation('progress', `never: ${what}`);
      await this.#world.time.advance(100);
    }
  }

  #run<Value>(work: Promise<Value>): Promise<Value> {
    return this.#world.time.complete(work, 120_000);
  }
}

/** A reassignment may be refused because another is running, or because it changes nothing. */
function ignoreRefusal(caught: unknown): void {
  if (HighwaterError.from(caught).code !== 'INVALID_REASSIGNMENT') throw caught;
}
