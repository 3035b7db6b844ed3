/** Everybody who uses the cluster of one run: writers, readers and an operator. */
import { openClient } from '../../../client/client.ts';
import type { TopicImage } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Acknowledgements } from '../checkers/acknowledgements.ts';
import type { CommittedRecords } from '../checkers/committed-records.ts';
import type { DeletedRecords } from '../checkers/deleted-records.ts';
import type { Losses } from '../checkers/losses.ts';
import type { PromisedRecords } from '../checkers/promised-records.ts';
import type { ClusterSwarm } from './cluster-swarm.ts';
import type { CompactedPlan } from './extra-plans.ts';
import { Ledger, type OnPromised } from './ledger.ts';
import { SimChurn } from './sim-churn.ts';
import type { SimCluster } from './sim-cluster.ts';
import { SimGroup } from './sim-group.ts';
import { SimOperator } from './sim-operator.ts';
import { SeenRecords, SimReader } from './sim-reader.ts';
import { growingTopics, SimReshaper } from './sim-reshaper.ts';
import { SimVoters } from './sim-voters.ts';
import { SimWriter } from './sim-writer.ts';

const formMs = 30_000;
/** The number of who writes the compacted topic, among the writers. */
const compactedNumber = 91;

/** Checkers that are told what clients are told. */
export interface ToldCheckers {
  readonly losses: Losses;
  readonly committed: CommittedRecords;
  readonly promised: PromisedRecords;
  readonly deleted: DeletedRecords;
  readonly acknowledgements: Acknowledgements;
}

export class ClusterClients {
  readonly ledger: Ledger;
  readonly losses: Losses;
  readonly seen = new SeenRecords();
  readonly writers: readonly SimWriter[];
  readonly readers: readonly SimReader[];
  readonly groups: readonly SimGroup[];
  readonly operator: SimOperator;
  readonly churn: SimChurn | undefined;
  readonly voters: SimVoters | undefined;
  readonly reshaper: SimReshaper | undefined;
  /** Who writes the compacted topic, and what it was told. */
  readonly compacted: { readonly writer: SimWriter; readonly ledger: Ledger } | undefined;
  readonly #cluster: SimCluster;
  readonly #swarm: ClusterSwarm;
  readonly #topicIds = new Map<string, string>();

  constructor(cluster: SimCluster, swarm: ClusterSwarm, checkers: ToldCheckers) {
    this.#cluster = cluster;
    this.#swarm = swarm;
    this.losses = checkers.losses;
    const onPromised: OnPromised = (place, offset, acks, epoch) => {
      const where = this.#withTopicId(place);
      if (offset >= checkers.losses.lostFrom(where, epoch)) return;
      checkers.promised.acknowledged(where, offset);
      const problem = checkers.acknowledgements.acknowledged(where, offset, acks);
      if (problem !== undefined) cluster.world.fail('acknowledgements', problem);
    };
    this.ledger = new Ledger(onPromised);
    this.compacted = compactedWriter(cluster, swarm.compacted, new Ledger(onPromised));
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
    this.groups = swarm.groups.map(
      (plan, index) =>
        new SimGroup(cluster, { name: `group-${index + 1}`, plan, topics, watermark }),
    );
    this.operator = new SimOperator(cluster, swarm, checkers.deleted);
    this.churn =
      swarm.churn === undefined ? undefined : new SimChurn(cluster, swarm.churn, checkers);
    this.voters = swarm.voters === undefined ? undefined : new SimVoters(cluster, swarm.voters);
    this.reshaper =
      swarm.reshaping === undefined
        ? undefined
        : new SimReshaper(cluster, swarm.reshaping, targets);
  }

  /** Waits for the cluster to be formed, makes the topics and lets everybody begin. */
  async start(): Promise<void> {
    const client = await openClient(this.#cluster.clientRuntime('founder'), {
      brokers: this.#cluster.addresses,
      connectTimeoutMs: formMs,
    });
    const { topics, compacted } = this.#swarm;
    for (const topic of compacted === undefined ? topics : [...topics, compacted.topic]) {
      for (;;) {
        try {
          const { topicId } = await client.admin.createTopic(topic);
          this.#topicIds.set(topic.name, topicId);
          break;
        } catch (caught) {
          // Too few brokers have registered so far.
          const { code, message } = HighwaterError.from(caught);
          this.#cluster.world.note(`topic refused: ${code} ${message}`);
          await this.#cluster.world.sleep(100);
        }
      }
    }
    await client.close();
    for (const one of this.#all)
      one.run().catch((error: unknown) => {
        this.#cluster.world.fail('no-defect', `a client ended: ${String(error)}`);
      });
  }

  /** What writers of the topic were told; undefined: it is not certain which of its name it is. */
  told(topic: TopicImage): { readonly ledger: Ledger; readonly name: string } | undefined {
    const { churn, ledger, compacted } = this;
    if (compacted !== undefined && topic.name === this.#swarm.compacted?.topic.name)
      return { ledger: compacted.ledger, name: topic.name };
    if (churn === undefined || topic.name !== this.#swarm.churn?.topic.name)
      return { ledger, name: topic.name };
    const name = churn.nameOf(topic.topicId);
    return name === undefined ? undefined : { ledger: churn.ledger, name };
  }

  stop(): void {
    for (const one of this.#all) one.stop();
  }

  /** `topic/partition` as the checkers call it. */
  #withTopicId(place: string): string {
    const [topic = '', partition = ''] = place.split('/');
    return `${this.#topicIds.get(topic)}/${partition}`;
  }

  get #all(): readonly { run(): Promise<void>; stop(): void }[] {
    const { churn, voters, reshaper, compacted } = this;
    const some = [churn, voters, reshaper, compacted?.writer].filter((one) => one !== undefined);
    return [...this.writers, ...this.readers, ...this.groups, this.operator, ...some];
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
  const options = { number: compactedNumber, plan: writer, ledger, targets, keys };
  return { ledger, writer: new SimWriter(cluster, options) };
}
