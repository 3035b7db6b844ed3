/** Creates, starts and stops all clients of a randomized run. */
import { openClient } from '../../../../client/client.ts';
import type { TopicImage } from '../../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { LossTracker } from '../../checkers/losses.ts';
import type { ClientCheckers } from '../../checkers/watch-cluster.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { ClusterSwarm, CompactedPlan } from '../swarm.ts';
import { TransactionWorkload } from '../transactions/workload.ts';
import { SimChurn } from './churn.ts';
import { SimGroup } from './group.ts';
import { KafkaConsumer } from './kafka-consumer.ts';
import { SimKafkaGroup } from './kafka-group.ts';
import { KafkaWriter } from './kafka-writer.ts';
import { Ledger, type OnGuaranteed } from './ledger.ts';
import { SimOperator } from './operator.ts';
import { SeenRecords, SimReader } from './reader.ts';
import { growingTopics, SimReshaper } from './reshaper.ts';
import { SimVoters } from './voters.ts';
import { SimWriter } from './writer.ts';

const bootstrapTimeoutMs = 30_000;
const compactedWriterNumber = 91;

export class ClusterClients {
  readonly ledger: Ledger;
  readonly losses: LossTracker;
  readonly seen = new SeenRecords();
  readonly writers: readonly SimWriter[];
  readonly kafkaWriter: KafkaWriter | undefined;
  readonly readers: readonly SimReader[];
  readonly groups: readonly (SimGroup | SimKafkaGroup)[];
  readonly operator: SimOperator;
  readonly churn: SimChurn | undefined;
  readonly voters: SimVoters | undefined;
  readonly reshaper: SimReshaper | undefined;
  readonly transactions: TransactionWorkload | undefined;
  /** The writer of the compacted topic and its ledger. */
  readonly compacted: { readonly writer: SimWriter; readonly ledger: Ledger } | undefined;
  readonly #cluster: SimCluster;
  readonly #swarm: ClusterSwarm;
  readonly #topicIds = new Map<string, string>();

  constructor(cluster: SimCluster, swarm: ClusterSwarm, checkers: ClientCheckers) {
    this.#cluster = cluster;
    this.#swarm = swarm;
    this.losses = checkers.losses;
    const onGuaranteed: OnGuaranteed = (partitionKey, offset, acks, epoch) => {
      const where = this.#withTopicId(partitionKey);
      if (offset >= checkers.losses.lostFrom(where, epoch)) return;
      checkers.guaranteed.acknowledged(where, offset);
      const problem = checkers.acknowledgements.acknowledged(where, offset, acks);
      if (problem !== undefined) cluster.world.fail('acknowledgements', problem);
    };
    this.ledger = new Ledger(onGuaranteed);
    this.compacted = compactedWriter(cluster, swarm.compacted, new Ledger(onGuaranteed));
    const targets = growingTopics(swarm.topics);
    this.writers = swarm.writers.map(
      (plan, index) =>
        new SimWriter(cluster, { number: index + 1, plan, ledger: this.ledger, targets }),
    );
    const watermark = (topic: string, partition: number): number =>
      checkers.committed.watermark(`${this.#topicIds.get(topic)}/${partition}`);
    this.readers = swarm.readers.map((readFrom, index) => {
      const topic = swarm.topics[index % swarm.topics.length]?.name ?? '';
      return new SimReader(cluster, {
        number: index + 1,
        topic,
        readFrom,
        seen: this.seen,
        watermark,
        losses: this.losses,
      });
    });
    const topics = swarm.topics.map(({ name }) => name);
    const [topic = ''] = topics;
    this.kafkaWriter = swarm.usesKafka ? new KafkaWriter(cluster, topic, this.ledger) : undefined;
    if (swarm.usesKafka && !swarm.deletesRecords) {
      const { seen, losses } = this;
      const source = new KafkaConsumer(cluster, topic);
      const options = { number: this.readers.length + 1, topic, source, seen, watermark, losses };
      this.readers = [...this.readers, new SimReader(cluster, { ...options, readFrom: 'leader' })];
    }
    const nativeGroups = swarm.groups.map(
      (plan, index) =>
        new SimGroup(cluster, { name: `group-${index + 1}`, plan, topics, watermark }),
    );
    const kafkaTypes = swarm.hasKafkaGroups ? (['classic', 'consumer', 'mixed'] as const) : [];
    this.groups = [...nativeGroups, ...kafkaTypes.map((type) => new SimKafkaGroup(cluster, type))];
    this.operator = new SimOperator(cluster, swarm, checkers.deleted);
    this.churn =
      swarm.churn === undefined ? undefined : new SimChurn(cluster, swarm.churn, checkers);
    this.voters = swarm.voters === undefined ? undefined : new SimVoters(cluster, swarm.voters);
    this.reshaper =
      swarm.reshaping === undefined
        ? undefined
        : new SimReshaper(cluster, swarm.reshaping, targets);
    this.transactions = swarm.transactions && new TransactionWorkload(cluster, swarm.transactions);
  }

  /** Waits for the cluster to bootstrap, creates the topics and starts every client. */
  async start(): Promise<void> {
    const client = await openClient(this.#cluster.clientRuntime('founder'), {
      brokers: this.#cluster.addresses,
      connectTimeoutMs: bootstrapTimeoutMs,
    });
    const { topics, compacted, transactions } = this.#swarm;
    for (const topic of topics.concat(compacted?.topic ?? [], transactions?.topics ?? [])) {
      for (;;) {
        try {
          const { topicId } = await client.admin.createTopic(topic);
          this.#topicIds.set(topic.name, topicId);
          break;
        } catch (caught) {
          // Too few brokers have registered so far.
          const { code, message } = HighwaterError.from(caught);
          this.#cluster.world.note(`topic rejected: ${code} ${message}`);
          await this.#cluster.world.sleep(100);
        }
      }
    }
    await client.close();
    for (const actor of this.#all)
      actor.run().catch((error: unknown) => {
        this.#cluster.world.fail('no-defect', `a client failed: ${String(error)}`);
      });
  }

  /**
   * Returns the topic's ledger and its name there, or undefined for an unknown incarnation of the
   * churned topic.
   */
  ledgerFor(topic: TopicImage): { readonly ledger: Ledger; readonly name: string } | undefined {
    const { churn, ledger, compacted } = this;
    if (compacted !== undefined && topic.name === this.#swarm.compacted?.topic.name)
      return { ledger: compacted.ledger, name: topic.name };
    if (churn === undefined || topic.name !== this.#swarm.churn?.topic.name)
      return { ledger, name: topic.name };
    const name = churn.nameOf(topic.topicId);
    return name === undefined ? undefined : { ledger: churn.ledger, name };
  }

  stop(): void {
    for (const actor of this.#all) actor.stop();
  }

  /** Converts `topic/partition` to the checkers' `topicId/partition`. */
  #withTopicId(partitionKey: string): string {
    const [topic = '', partition = ''] = partitionKey.split('/');
    return `${this.#topicIds.get(topic)}/${partition}`;
  }

  get #all(): readonly { run(): Promise<void>; stop(): void }[] {
    const { churn, voters, reshaper, compacted, transactions } = this;
    const optional = [
      churn,
      voters,
      reshaper,
      compacted?.writer,
      this.kafkaWriter,
      transactions,
    ].filter((actor) => actor !== undefined);
    return [...this.writers, ...this.readers, ...this.groups, this.operator, ...optional];
  }
}

function compactedWriter(
  cluster: SimCluster,
  plan: CompactedPlan | undefined,
  ledger: Ledger,
): ClusterClients['compacted'] {
  if (plan === undefined) return undefined;
  const { keys, topic, writer } = plan;
  const targets = [{ topic: topic.name, partitions: topic.partitions }];
  const options = { number: compactedWriterNumber, plan: writer, ledger, targets, keys };
  return { ledger, writer: new SimWriter(cluster, options) };
}
