/**
 * Sends random admin requests during the faults: elections, reassignments, drains and config
 * changes. Any request may fail, but none may lose a record, and every operation that started must
 * finish after healing.
 */
import { type Client, openClient } from '../../../../client/client.ts';
import { targetReplicas } from '../../../../proto/metadata/eligibility.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { TopicPartition } from '../../../../proto/model/ids.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { DeletedRecordsChecker } from '../../checkers/durability.ts';
import { choose } from '../../world.ts';
import type { PlacedPartition, SimCluster } from '../sim-cluster.ts';
import type { ClusterSwarm, TopicPlan } from '../swarm.ts';

const callOptions = { timeoutMs: 5_000 };

export class SimOperator {
  readonly #cluster: SimCluster;
  readonly #swarm: ClusterSwarm;
  readonly #deleted: DeletedRecordsChecker;
  readonly #random: SeededRandom;
  readonly #drained = new Set<number>();
  #client: Client | undefined;
  #isStopped = false;
  /** Whether an admin operation is in flight. */
  isActing = false;

  constructor(cluster: SimCluster, swarm: ClusterSwarm, deleted: DeletedRecordsChecker) {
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
    while (!this.#isStopped) {
      await world.sleep(1 + this.#random.below(2 * everyMs));
      if (this.#isStopped) break;
      this.isActing = true;
      await this.#act();
      this.isActing = false;
    }
    for (const node of this.#drained) await this.#undoDrain(node);
    await this.#client.close();
  }

  /** Ends the loop, after which `run` undoes all drains. */
  stop(): void {
    this.#isStopped = true;
  }

  async #act(): Promise<unknown> {
    const brokers = this.#cluster.brokers.map((node) => Number(node.id));
    const { topics, compacted, deletesRecords, transactions } = this.#swarm;
    const plan = choose(
      this.#random,
      topics.concat(deletesRecords && compacted ? compacted.topic : [], transactions?.topics ?? []),
    );
    const target = { topic: plan.name, partition: this.#random.below(plan.partitions) };
    const node = choose(this.#random, brokers);
    const admin = this.#client?.admin;
    if (deletesRecords === true && this.#random.below(3) > 0)
      return this.#attempt('delete records', () => this.#delete(target));
    if (this.#swarm.skipsChanges === true && this.#random.below(4) > 0)
      return this.#transferLeadership(target);
    if (this.#swarm.isOnlyDelayed === true && this.#random.below(16) > 0)
      return this.#retryTransfer(target);
    if (this.#swarm.moving !== undefined && this.#random.below(5) > 0)
      return this.#reassign(target, brokers);
    const choice = this.#random.below(6);
    // Forgetting a reassignment or config change may legitimately lose records.
    if (this.#swarm.forgetsMs !== undefined && (choice === 2 || choice === 4)) return undefined;
    switch (choice) {
      case 0:
        return this.#attempt('elect', () =>
          admin?.electLeader(target, { leader: node, ...callOptions }),
        );
      case 1:
        return this.#attempt('elect preferred', () => admin?.electLeader(target, callOptions));
      case 2: {
        const replicas = this.#sample(brokers, plan.replicationFactor);
        return this.#attempt('reassign', () =>
          admin?.reassignPartition(target, replicas, callOptions),
        );
      }
      case 3: {
        const isDrained = this.#drained.has(node);
        if (isDrained) return this.#undoDrain(node);
        this.#drained.add(node);
        return this.#attempt('drain', () => admin?.drainBroker(node, callOptions));
      }
      case 4:
        return this.#attempt('alter', () =>
          admin?.alterTopic(plan.name, this.#config(plan), callOptions),
        );
      default:
        return this.#attempt('transfer controller', () =>
          admin?.transferController(node, callOptions),
        );
    }
  }

  /**
   * Requests the same successor with a short timeout, so that an aborted transfer is soon retried.
   */
  async #retryTransfer(target: TopicPartition): Promise<unknown> {
    const state = this.#find(target)?.state;
    const leader = state?.replicas.find((node) => node !== state.leader);
    if (leader === undefined || state?.successor !== undefined) return this.#keepBusy(target);
    return this.#attempt('retry transfer', () =>
      this.#client?.admin.electLeader(target, { leader, timeoutMs: 100 }),
    );
  }

  /** Makes a harmless change. The controller only batches requests that queue behind a commit. */
  #keepBusy({ topic }: TopicPartition): Promise<unknown> {
    const config = { 'delete.retention.ms': 1e9 + this.#random.below(1e9) };
    return this.#attempt('keep busy', () =>
      this.#client?.admin.alterTopic(topic, config, { timeoutMs: 100 }),
    );
  }

  /**
   * Transfers leadership to a random ISR member, with a short timeout to keep transfers frequent.
   */
  async #transferLeadership(target: TopicPartition): Promise<unknown> {
    const state = this.#find(target)?.state;
    const others = state?.isr.filter((node) => node !== state.leader) ?? [];
    if (others.length === 0 || state?.successor !== undefined) return undefined;
    const options = { leader: choose(this.#random, others), timeoutMs: 100 };
    return this.#attempt('transfer leadership', () =>
      this.#client?.admin.electLeader(target, options),
    );
  }

  /** Starts, cancels or replaces a reassignment, keeping enough replicas for this run's faults. */
  async #reassign(target: TopicPartition, brokers: readonly number[]): Promise<unknown> {
    const admin = this.#client?.admin;
    const reassign = (action: string, replicas: readonly number[]): Promise<boolean> =>
      this.#attempt(action, () => admin?.reassignPartition(target, replicas, callOptions));
    const state = this.#find(target)?.state;
    if (state === undefined) return undefined;
    const staying = targetReplicas(state);
    if (state.adding.length > 0 && this.#random.below(2) === 0) return reassign('cancel', []);
    switch (this.#random.below(4)) {
      case 0: {
        // Favour low values, since these settings limit how far the replica set can shrink.
        const count = String(this.#drawCount(this.#drawCount(staying.length)));
        const name = choose(this.#random, ['semi.sync.replicas', 'min.insync.replicas']);
        return this.#attempt('alter', () =>
          admin?.alterTopic(target.topic, { [name]: count }, callOptions),
        );
      }
      case 1: {
        const replicas = this.#sample(brokers, this.#drawCount(brokers.length));
        return reassign(state.removing.length > 0 ? 'replace a move' : 'resize', replicas);
      }
      default: {
        // An out-of-sync replica is dropped immediately, and may be the last to learn of it.
        const away =
          staying.find((node) => !state.isr.includes(node)) ?? choose(this.#random, staying);
        const others = staying.filter((node) => node !== away);
        if (others.length < this.#minReplicas || !(await reassign('move away', others)))
          return undefined;
        await this.#cluster.world.sleep(1 + this.#random.below(100));
        return reassign('move back', staying);
      }
    }
  }

  /** The lowest replica count, `semi.sync.replicas` and min ISR that tolerate this run's faults. */
  get #minReplicas(): number {
    return this.#swarm.survivesLostDisk ? 2 : 1;
  }

  #drawCount(max: number): number {
    return this.#minReplicas + this.#random.below(Math.max(1, max - this.#minReplicas + 1));
  }

  #find({ topic, partition }: TopicPartition): PlacedPartition | undefined {
    return this.#cluster
      .partitions()
      .find((placed) => placed.topic.name === topic && placed.state.partition === partition);
  }

  async #delete(target: TopicPartition): Promise<void> {
    const partitionKey = `${this.#find(target)?.topic.topicId}/${target.partition}`;
    const before = this.#deletable(target);
    const response = await this.#client?.admin.deleteRecords({ ...target, before }, callOptions);
    if (response !== undefined)
      this.#deleted.acknowledged(partitionKey, Number(response.logStartOffset));
  }

  /** Picks the offset to delete up to: usually the high watermark, otherwise a random lower one. */
  #deletable(target: TopicPartition): bigint {
    const found = this.#find(target);
    const { topicId } = found?.topic ?? {};
    if (found === undefined || topicId === undefined) return 0n;
    const watermarks = found.state.replicas.map(
      (id) => this.#cluster.replica(id, topicId, found.state.partition)?.highWatermark ?? 0,
    );
    const max = Math.max(0, ...watermarks);
    return BigInt(this.#random.below(5) > 0 ? max : this.#random.below(max + 1));
  }

  async #undoDrain(node: number): Promise<void> {
    this.#drained.delete(node);
    while (
      !(await this.#attempt('undo drain', () =>
        this.#client?.admin.drainBroker(node, { undo: true, ...callOptions }),
      ))
    )
      await this.#cluster.world.sleep(200);
  }

  /** Picks a config change that still tolerates this run's faults. */
  #config({ replicationFactor }: TopicPlan): Record<string, string> {
    const count = (): string => String(this.#drawCount(replicationFactor));
    if (this.#swarm.rollsBackStorage === true && this.#random.below(2) === 0)
      return { flush: this.#random.below(2) === 0 ? 'ack' : 'os' };
    return this.#random.below(2) === 0
      ? { 'semi.sync.replicas': count() }
      : { 'min.insync.replicas': count() };
  }

  async #attempt(action: string, act: () => Promise<unknown> | undefined): Promise<boolean> {
    const { world } = this.#cluster;
    world.note(`operator: ${action}`);
    try {
      await act();
      world.reach(`operator: ${action}`);
      return true;
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      world.note(`operator: ${action} rejected, ${code} ${message}`);
      world.reach(`operator: ${action} ${code}`);
      return false;
    }
  }

  #sample(values: readonly number[], count: number): readonly number[] {
    const left = [...values];
    const taken: number[] = [];
    while (taken.length < count && left.length > 0)
      taken.push(...left.splice(this.#random.below(left.length), 1));
    return taken;
  }
}
