/**
 * A group of Kafka members that join, commit, stall and restart at random. They also repeat commits
 * for partitions that they owned earlier, as a zombie would. The first member is static.
 */
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { offsetFetchApi } from '../../../../proto/kafka/messages/groups.ts';
import { type PartitionKey, partitionKey } from '../../../../proto/model/ids.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { KafkaGroupChecker } from '../../checkers/kafka-groups.ts';
import { choose } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import { KafkaCoordinatorLink } from './kafka-coordinator-link.ts';
import {
  type Claim,
  type KafkaMemberOptions,
  memberTimeoutMs,
  SimClassicConsumer,
  SimClassicMember,
  type SimKafkaMember,
  SimPollingMember,
} from './kafka-members.ts';

/** Each new process is one of these, so a mixed group is upgraded and downgraded again and again. */
const memberClasses = {
  classic: [SimClassicMember],
  consumer: [SimPollingMember],
  mixed: [SimClassicConsumer, SimClassicConsumer, SimPollingMember],
};
const slots = [1, 2, 3];
const stepMs = 100;

export class SimKafkaGroup {
  readonly #cluster: SimCluster;
  readonly #type: keyof typeof memberClasses;
  readonly #groupId: string;
  readonly #checker: KafkaGroupChecker;
  readonly #members = new Map<number, SimKafkaMember>();
  #running: Promise<unknown> | undefined;
  #isSettling = false;
  #isStopped = false;

  constructor(cluster: SimCluster, type: keyof typeof memberClasses) {
    this.#cluster = cluster;
    this.#type = type;
    this.#groupId = `kafka-${type}`;
    this.#checker = new KafkaGroupChecker((invariant, detail) =>
      cluster.world.fail(invariant, `${this.#groupId}: ${detail}`),
    );
  }

  get name(): string {
    return this.#groupId;
  }

  /** Whether every partition has exactly one owner. */
  get isCaughtUp(): boolean {
    const owned = [...this.#members.values()].flatMap(({ claims }) =>
      claims.map(({ partition }) => partition),
    );
    return owned.sort().join() === this.#partitions().join();
  }

  async run(): Promise<void> {
    this.#running = Promise.all(slots.map((slot) => this.#runSlot(slot)));
    await this.#running;
  }

  /** Stops members from committing, stalling and restarting. */
  settle(): void {
    this.#isSettling = true;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Checks that the coordinator still has every acknowledged commit. */
  async auditCommits(): Promise<void> {
    this.stop();
    await this.#running;
    const groupId = this.#groupId;
    const link = new KafkaCoordinatorLink(this.#cluster, `audit ${groupId}`, groupId);
    for (; ; await this.#cluster.world.sleep(stepMs)) {
      const response = await link.send(offsetFetchApi, { groups: [{ groupId, topics: null }] });
      link.close();
      const [group] = response?.groups ?? [];
      if (group?.errorCode !== kafkaErrors.NONE) continue;
      const offsets = new Map(
        group.topics.flatMap(({ topicId, partitions }) =>
          partitions.map((entry) => [`${topicId}/${entry.partitionIndex}`, entry.committedOffset]),
        ),
      );
      for (const key of this.#partitions())
        this.#checker.checkFinalOffset(key, offsets.get(key) ?? -1);
      return;
    }
  }

  get #topics(): string[] {
    return this.#cluster.swarm.topics.map(({ name }) => name);
  }

  #partitions(): PartitionKey[] {
    const topics = this.#topics;
    return this.#cluster
      .partitions()
      .filter(({ topic }) => topics.includes(topic.name))
      .map(({ topic, state }) => partitionKey(topic.topicId, state.partition))
      .sort();
  }

  /** Runs one member after another on the same host. */
  async #runSlot(slot: number): Promise<void> {
    const { world } = this.#cluster;
    const groupId = this.#groupId;
    const host = `${groupId}-${slot}`;
    const random = world.random.fork(`lives of ${host}`);
    const link = new KafkaCoordinatorLink(this.#cluster, host, groupId);
    const history: Claim[] = [];
    for (let life = 1; !this.#isStopped; life++) {
      const Member = choose<new (options: KafkaMemberOptions) => SimKafkaMember>(
        random,
        memberClasses[this.#type],
      );
      const member = new Member({
        world,
        link,
        groupId,
        checker: this.#checker,
        name: `${host}.${life}`,
        instanceId: slot === 1 ? host : null,
        topics: this.#topics,
        partitions: () => this.#partitions(),
        topicOf: (key) =>
          this.#cluster.partitions().find(({ topic }) => key.startsWith(topic.topicId))?.topic
            .name ?? '',
      });
      this.#members.set(slot, member);
      await this.#live(member, random, history);
      while (!this.#isStopped && !(await member.leave())) await world.sleep(stepMs);
      link.close();
    }
  }

  /** Adds each claim that the member gives up to `history`. */
  async #live(member: SimKafkaMember, random: SeededRandom, history: Claim[]): Promise<void> {
    const { world } = this.#cluster;
    for (
      let steps = 5 + random.below(40);
      !this.#isStopped && (steps > 0 || this.#isSettling);
      steps--
    ) {
      const before = member.claims;
      await member.step();
      await world.sleep(this.#isSettling ? 2 * stepMs : 1 + random.below(stepMs));
      if (this.#isSettling) continue;
      if (random.below(60) === 0) await world.sleep(2 * memberTimeoutMs);
      const { claims } = member;
      history.push(
        ...before.filter((old) => !claims.some(({ partition }) => partition === old.partition)),
      );
      const candidates = choose(random, [claims, claims, history.slice(-4)]);
      if (candidates.length > 0) await member.commit(choose(random, candidates));
    }
    history.push(...member.claims);
  }
}
