/**
 * Somebody who administers the cluster while it breaks: moves leaders and replicas, drains brokers and
 * changes settings, over the production client. Whatever is asked for may fail; none of it may cost a
 * record, and what was begun has to come to its end once everything works.
 */
import { type Client, openClient } from '../../../client/client.ts';
import { targetReplicas } from '../../../proto/metadata/eligibility.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import type { DeletedRecords } from '../checkers/deleted-records.ts';
import type { ClusterSwarm, TopicPlan } from './cluster-swarm.ts';
import type { PlacedPartition, SimCluster } from './sim-cluster.ts';

const limits = { timeoutMs: 5_000 };

interface Target {
  readonly topic: string;
  readonly partition: number;
}

export class SimOperator {
  readonly #cluster: SimCluster;
  readonly #swarm: ClusterSwarm;
  readonly #deleted: DeletedRecords;
  readonly #random: SeededRandom;
  readonly #drained = new Set<number>();
  #client: Client | undefined;
  #isOver = false;
  /** Something was asked for and has no answer yet; only read by others. */
  isActing = false;

  constructor(cluster: SimCluster, swarm: ClusterSwarm, deleted: DeletedRecords) {
    this.#cluster = cluster;
    this.#swarm = swarm;
    this.#deleted = deleted;
    this.#random = cluster.world.random.fork('operator');
  }

  async run(): Promise<void> {
    const everyMs = this.#swarm.moving?.everyMs ?? this.#swarm.operatorEveryMs;
    if (everyMs === 0) return;
    const { world } = this.#cluster;
    this.#client = await openClient(this.#cluster.clientRuntime('operator'), {
      brokers: this.#cluster.addresses,
      connectTimeoutMs: 120_000,
    });
    while (!this.#isOver) {
      await world.sleep(1 + this.#random.below(2 * everyMs));
      if (this.#isOver) break;
      this.isActing = true;
      await this.#act();
      this.isActing = false;
    }
    for (const node of this.#drained) await this.#undoDrain(node);
    await this.#client.close();
  }

  /** What it has begun it ends: drained brokers lead again. */
  stop(): void {
    this.#isOver = true;
  }

  async #act(): Promise<unknown> {
    const brokers = this.#cluster.brokers.map((node) => Number(node.id));
    const { topics, compacted, deletesRecords } = this.#swarm;
    const plan = this.#one(deletesRecords && compacted ? [...topics, compacted.topic] : topics);
    const target = { topic: plan.name, partition: this.#random.below(plan.partitions) };
    const node = this.#one(brokers);
    const admin = this.#client?.admin;
    if (deletesRecords === true && this.#random.below(3) > 0)
      return this.#ask('delete records', () => this.#delete(target));
    if (this.#swarm.skipsChanges === true && this.#random.below(4) > 0) return this.#passOn(target);
    if (this.#swarm.isOnlyDelayed === true && this.#random.below(16) > 0) return this.#urge(target);
    if (this.#swarm.moving !== undefined && this.#random.below(5) > 0)
      return this.#move(target, brokers);
    const choice = this.#random.below(6);
    // A move or a setting that is forgotten may cost records.
    if (this.#swarm.forgetsMs !== undefined && (choice === 2 || choice === 4)) return undefined;
    switch (choice) {
      case 0:
        return this.#ask('elect', () => admin?.elect(target, { leader: node, ...limits }));
      case 1:
        return this.#ask('elect preferred', () => admin?.elect(target, limits));
      case 2: {
        const replicas = this.#some(brokers, plan.replicationFactor);
        return this.#ask('reassign', () => admin?.reassign(target, replicas, limits));
      }
      case 3: {
        const isDrained = this.#drained.has(node);
        if (isDrained) return this.#undoDrain(node);
        this.#drained.add(node);
        return this.#ask('drain', () => admin?.drain(node, limits));
      }
      case 4:
        return this.#ask('alter', () => admin?.alterTopic(plan.name, this.#config(plan), limits));
      default:
        return this.#ask('transfer controller', () => admin?.transferController(node, limits));
    }
  }

  /** Asks for the same successor until that leads, and waits for no end: a move that was taken back is soon asked for again. */
  async #urge(target: Target): Promise<unknown> {
    const state = this.#find(target)?.state;
    const leader = state?.replicas.find((node) => node !== state.leader);
    if (leader === undefined || state?.successor !== undefined) return this.#keepBusy(target);
    return this.#ask('urge', () => this.#client?.admin.elect(target, { leader, timeoutMs: 100 }));
  }

  /** Changes nothing that matters: only behind a change are several requests decided together. */
  #keepBusy({ topic }: Target): Promise<unknown> {
    const config = { 'delete.retention.ms': 1e9 + this.#random.below(1e9) };
    return this.#ask('keep busy', () =>
      this.#client?.admin.alterTopic(topic, config, { timeoutMs: 100 }),
    );
  }

  /** To any other that is in sync, and waits for no end: the next move is soon asked for. */
  async #passOn(target: Target): Promise<unknown> {
    const state = this.#find(target)?.state;
    const others = state?.isr.filter((node) => node !== state.leader) ?? [];
    if (others.length === 0 || state?.successor !== undefined) return undefined;
    const options = { leader: this.#one(others), timeoutMs: 100 };
    return this.#ask('pass on', () => this.#client?.admin.elect(target, options));
  }

  /** Whatever runs is cancelled or replaced; the replicas stay as many as the faults of this run need. */
  async #move(target: Target, brokers: readonly number[]): Promise<unknown> {
    const admin = this.#client?.admin;
    const to = (what: string, replicas: readonly number[]): Promise<boolean> =>
      this.#ask(what, () => admin?.reassign(target, replicas, limits));
    const state = this.#find(target)?.state;
    if (state === undefined) return undefined;
    const staying = targetReplicas(state);
    if (state.adding.length > 0 && this.#random.below(2) === 0) return to('cancel', []);
    switch (this.#random.below(4)) {
      case 0: {
        // Low ones are likelier: a topic keeps as many replicas as it asks for.
        const count = String(this.#count(this.#count(staying.length)));
        const name = this.#one(['semi.sync.replicas', 'min.insync.replicas']);
        return this.#ask('alter', () => admin?.alterTopic(target.topic, { [name]: count }, limits));
      }
      case 1: {
        const replicas = this.#some(brokers, this.#count(brokers.length));
        return to(state.removing.length > 0 ? 'replace a move' : 'resize', replicas);
      }
      default: {
        // One that is out of sync is dropped at once, and may be the last to hear of it.
        const away = staying.find((node) => !state.isr.includes(node)) ?? this.#one(staying);
        const others = staying.filter((node) => node !== away);
        if (others.length < this.#least || !(await to('move away', others))) return undefined;
        await this.#cluster.world.sleep(1 + this.#random.below(100));
        return to('move back', staying);
      }
    }
  }

  /** Of replicas, k and the minimum, for the promises to cover the faults of this run. */
  get #least(): number {
    return this.#swarm.survivesLostDisk ? 2 : 1;
  }

  #count(most: number): number {
    return this.#least + this.#random.below(Math.max(1, most - this.#least + 1));
  }

  #find({ topic, partition }: Target): PlacedPartition | undefined {
    return this.#cluster
      .partitions()
      .find((one) => one.topic.name === topic && one.state.partition === partition);
  }

  async #delete(target: Target): Promise<void> {
    const place = `${this.#find(target)?.topic.topicId}/${target.partition}`;
    const before = this.#deletable(target);
    const answer = await this.#client?.admin.deleteRecords({ ...target, before }, limits);
    if (answer !== undefined) this.#deleted.acknowledged(place, Number(answer.logStartOffset));
  }

  /** Up to the highest watermark of any replica, or anywhere below. */
  #deletable(target: Target): bigint {
    const found = this.#find(target);
    const { topicId } = found?.topic ?? {};
    if (found === undefined || topicId === undefined) return 0n;
    const marks = found.state.replicas.map(
      (id) => this.#cluster.replica(id, topicId, found.state.partition)?.highWatermark ?? 0,
    );
    const most = Math.max(0, ...marks);
    return BigInt(this.#random.below(5) > 0 ? most : this.#random.below(most + 1));
  }

  async #undoDrain(node: number): Promise<void> {
    this.#drained.delete(node);
    while (
      !(await this.#ask('undo drain', () =>
        this.#client?.admin.drain(node, { undo: true, ...limits }),
      ))
    )
      await this.#cluster.world.sleep(200);
  }

  /** Settings under which the promises cover the faults of this run. */
  #config({ replicationFactor }: TopicPlan): Record<string, string> {
    const count = (): string => String(this.#count(replicationFactor));
    if (this.#swarm.goesBack === true && this.#random.below(2) === 0)
      return { flush: this.#random.below(2) === 0 ? 'ack' : 'os' };
    return this.#random.below(2) === 0
      ? { 'semi.sync.replicas': count() }
      : { 'min.insync.replicas': count() };
  }

  async #ask(what: string, act: () => Promise<unknown> | undefined): Promise<boolean> {
    const { world } = this.#cluster;
    world.note(`operator: ${what}`);
    try {
      await act();
      world.reach(`operator: ${what}`);
      return true;
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      world.note(`operator: ${what} refused, ${code} ${message}`);
      world.reach(`operator: ${what} ${code}`);
      return false;
    }
  }

  #some(values: readonly number[], count: number): readonly number[] {
    const left = [...values];
    const taken: number[] = [];
    while (taken.length < count && left.length > 0)
      taken.push(...left.splice(this.#random.below(left.length), 1));
    return taken;
  }

  #one<Value>(values: readonly Value[]): Value {
    const value = values[this.#random.below(values.length)];
    if (value === undefined) throw new Error('there is always something to choose');
    return value;
  }
}
