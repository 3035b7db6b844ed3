/** Minimal members of Kafka's two group protocols. They own partitions and commit, but do not fetch. */

import {
  decodeAssignment,
  decodeOwned,
  encodeAssignment,
  type NamedPartitions,
} from '../../../../broker/coordinator/group/core/consumer-protocol.ts';
import { pollEpochs } from '../../../../broker/coordinator/group/core/polling.ts';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import {
  consumerGroupHeartbeatApi,
  heartbeatApi,
  joinGroupApi,
  leaveGroupApi,
  offsetCommitApi,
  syncGroupApi,
} from '../../../../proto/kafka/messages/groups.ts';
import {
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
  topicId,
} from '../../../../proto/model/ids.ts';
import { encodeCooperativeSubscription } from '../../../support/consumer-protocol.ts';
import type { KafkaGroupChecker } from '../../checkers/kafka-groups.ts';
import type { World } from '../../world.ts';
import type { KafkaCoordinatorLink } from './kafka-coordinator-link.ts';

export interface KafkaMemberOptions {
  readonly world: World;
  readonly link: KafkaCoordinatorLink;
  readonly checker: KafkaGroupChecker;
  readonly groupId: string;
  /** Unique to this process. */
  readonly name: string;
  readonly instanceId: string | null;
  readonly topics: readonly string[];
  readonly partitions: () => readonly PartitionKey[];
  readonly topicOf: (partition: PartitionKey) => string;
}

/** A partition, with the identity under which a member has owned it. */
export interface Claim {
  readonly partition: PartitionKey;
  readonly memberId: string;
  readonly epoch: number;
}

/** The classic session timeout, and the rebalance timeout of both protocols. */
export const memberTimeoutMs = 1_000;

/** The errors that say something about the member, and not about the coordinator. */
const verdicts = [
  'NONE',
  'UNKNOWN_MEMBER_ID',
  'ILLEGAL_GENERATION',
  'REBALANCE_IN_PROGRESS',
  'MEMBER_ID_REQUIRED',
  'FENCED_INSTANCE_ID',
  'UNRELEASED_INSTANCE_ID',
  'FENCED_MEMBER_EPOCH',
  'STALE_MEMBER_EPOCH',
] as const;

export abstract class SimKafkaMember {
  protected readonly options: KafkaMemberOptions;
  protected memberId = '';
  /** The generation or member epoch. */
  protected epoch = 0;
  protected owned: readonly PartitionKey[] = [];

  constructor(options: KafkaMemberOptions) {
    this.options = options;
  }

  get claims(): Claim[] {
    return this.owned.map((partition) => ({
      partition,
      memberId: this.memberId,
      epoch: this.epoch,
    }));
  }

  /** Sends the protocol's next request. */
  abstract step(): Promise<void>;

  /** Resolves to false if it must be retried. */
  abstract leave(): Promise<boolean>;

  async commit({ partition: key, memberId, epoch }: Claim): Promise<void> {
    const { link, checker, groupId, instanceId } = this.options;
    const { partition, ...topic } = parsePartitionKey(key);
    const { offset, end } = checker.beginCommit(key, memberId, epoch);
    const response = await link.send(offsetCommitApi, {
      groupId,
      memberId,
      groupInstanceId: instanceId,
      generationIdOrMemberEpoch: epoch,
      topics: [{ ...topic, partitions: [{ partitionIndex: partition, committedOffset: offset }] }],
    });
    const verdict = this.verdict('commit', response?.topics[0]?.partitions[0]);
    if (verdict !== undefined) end(verdict === 'NONE' ? 'accepted' : 'rejected');
  }

  /** Names a response's outcome. Undefined means that the coordinator has to be found again. */
  protected verdict(request: string, response: { readonly errorCode: number } | undefined) {
    const verdict = verdicts.find((name) => kafkaErrors[name] === response?.errorCode);
    if (verdict === undefined) this.options.link.close();
    this.options.world.reach(`${this.options.groupId} ${request} ${verdict ?? 'retried'}`);
    return verdict;
  }

  /** Moves to the generation or epoch of a response, with the partitions that the member owns. */
  protected advance(epoch: number): void {
    for (const key of this.owned) this.options.checker.kept(key, this.memberId, this.epoch, epoch);
    this.epoch = epoch;
  }

  protected own(partitions: readonly PartitionKey[]): void {
    this.owned = partitions;
    for (const key of partitions) this.options.checker.assigned(key, this.memberId, this.epoch);
  }
}

abstract class SimJoiningMember extends SimKafkaMember {
  protected mustJoin = true;
  /** A leader asks for a rebalance when this is no longer the number of partitions. */
  protected assignedCount: number | undefined;

  async step(): Promise<void> {
    const { link, partitions } = this.options;
    if (this.assignedCount !== undefined && this.assignedCount !== partitions().length)
      this.mustJoin = true;
    if (this.mustJoin) return this.join();
    const verdict = this.verdict('heartbeat', await link.send(heartbeatApi, this.sender));
    this.mustJoin = verdict !== undefined && verdict !== 'NONE';
    if (this.mustJoin && verdict !== 'REBALANCE_IN_PROGRESS') this.owned = [];
  }

  async leave(): Promise<boolean> {
    const { link, groupId, instanceId } = this.options;
    if (instanceId === null) await link.send(leaveGroupApi, { groupId, members: [this.sender] });
    return true;
  }

  protected get sender() {
    const { groupId, instanceId } = this.options;
    return {
      groupId,
      groupInstanceId: instanceId,
      memberId: this.memberId,
      generationId: this.epoch,
    };
  }

  protected abstract join(): Promise<void>;
}

/** An eager member whose protocol is opaque to the coordinator. */
export class SimClassicMember extends SimJoiningMember {
  #proposals = 0;

  protected async join(): Promise<void> {
    const { link, checker, name } = this.options;
    this.owned = [];
    const metadata = `${name} from generation ${this.epoch}`;
    checker.joinSent(metadata);
    const joined = await link.send(joinGroupApi, {
      ...this.sender,
      sessionTimeoutMs: memberTimeoutMs,
      rebalanceTimeoutMs: memberTimeoutMs,
      protocolType: 'simulated',
      protocols: [{ name: 'rotating', metadata: Buffer.from(metadata) }],
    });
    const verdict = this.verdict('join', joined);
    if (joined === undefined) return;
    this.memberId =
      verdict === 'UNKNOWN_MEMBER_ID' || verdict === 'FENCED_INSTANCE_ID' ? '' : joined.memberId;
    if (verdict !== 'NONE') return;
    this.epoch = joined.generationId;
    for (const member of joined.members)
      if (member.groupInstanceId === null)
        checker.joinCounted(member.metadata.toString(), this.epoch);
    await this.#sync(joined.members.map(({ memberId }) => memberId));
  }

  /** An assignment lists its generation, its author, the partition count, and then its partitions. */
  async #sync(members: readonly string[]): Promise<void> {
    const { link, checker, name } = this.options;
    const all = this.options.partitions();
    const header = [this.epoch, `${name}#${++this.#proposals}`, all.length];
    const assignments = members.map((memberId, index) => {
      const share = all.filter((_, at) => (at + this.epoch) % members.length === index);
      return { memberId, assignment: Buffer.from([...header, ...share].join(' ')) };
    });
    const synced = await link.send(syncGroupApi, { ...this.sender, assignments });
    if (this.verdict('sync', synced) !== 'NONE') return;
    const [generation = '', author = '', count, ...share] = String(synced?.assignment).split(' ');
    checker.agree(this.epoch, 'number', String(this.epoch));
    checker.agree(this.epoch, 'number', generation);
    checker.agree(this.epoch, 'assignment', author);
    this.assignedCount = members.length > 0 ? Number(count) : undefined;
    this.mustJoin = false;
    this.own(share as PartitionKey[]);
  }
}

/** A classic consumer, which can share a group with KIP-848 members. It is cooperative unless static. */
export class SimClassicConsumer extends SimJoiningMember {
  /** The latest assignment. The member keeps its other partitions until it rejoins. */
  #assigned: readonly PartitionKey[] = [];

  protected async join(): Promise<void> {
    const { link, topics, instanceId, world, groupId } = this.options;
    this.owned = this.owned.filter((key) => instanceId === null && this.#assigned.includes(key));
    const metadata = encodeCooperativeSubscription(topics, this.#toNamed(this.owned));
    const joined = await link.send(joinGroupApi, {
      ...this.sender,
      sessionTimeoutMs: memberTimeoutMs,
      rebalanceTimeoutMs: memberTimeoutMs,
      protocolType: 'consumer',
      protocols: [{ name: 'cooperative-sticky', metadata }],
    });
    const verdict = this.verdict('join', joined);
    if (joined === undefined || verdict !== 'NONE') {
      // A join that arrived after its retry would misreport what the member owns, so it starts afresh.
      this.memberId = verdict === 'MEMBER_ID_REQUIRED' ? (joined?.memberId ?? '') : '';
      this.owned = [];
      return;
    }
    world.reach(`${groupId} joined ${joined.leader === '' ? 'without' : 'with'} a leader`);
    this.memberId = joined.memberId;
    this.advance(joined.generationId);
    this.assignedCount = joined.members.length > 0 ? this.options.partitions().length : undefined;
    const synced = await link.send(syncGroupApi, {
      ...this.sender,
      assignments: this.#assign(joined.members),
    });
    if (this.verdict('sync', synced) !== 'NONE' || synced === undefined) return;
    this.#assigned = this.#toKeys(decodeAssignment(synced.assignment));
    this.own([...new Set([...this.owned, ...this.#assigned])]);
    // A restarted static leader cannot tell which partitions its predecessor knew of.
    this.mustJoin = this.owned.length > this.#assigned.length || joined.skipAssignment;
  }

  /** Leaves a partition unassigned until its owner has released it. */
  #assign(members: readonly { readonly memberId: string; readonly metadata: Buffer }[]) {
    const owned = members.map(({ metadata }) => this.#toKeys(decodeOwned(metadata)));
    return members.map(({ memberId }, index) => {
      const taken = owned.filter((_, other) => other !== index).flat();
      const share = this.options
        .partitions()
        .filter((key, at) => at % members.length === index && !taken.includes(key));
      return { memberId, assignment: encodeAssignment(this.#toNamed(share)) };
    });
  }

  #toNamed(keys: readonly PartitionKey[]): NamedPartitions[] {
    return keys.map((key) => ({
      topic: this.options.topicOf(key),
      partitions: [parsePartitionKey(key).partition],
    }));
  }

  #toKeys(named: readonly NamedPartitions[] = []): PartitionKey[] {
    return this.options
      .partitions()
      .filter((key) =>
        named.some(
          ({ topic, partitions }) =>
            topic === this.options.topicOf(key) &&
            partitions.includes(parsePartitionKey(key).partition),
        ),
      );
  }
}

export class SimPollingMember extends SimKafkaMember {
  /** The latest assignment. The member keeps revoked partitions for a few more heartbeats. */
  #assigned: readonly PartitionKey[] = [];
  #reported: readonly PartitionKey[] | undefined;
  #steps = 0;

  async step(): Promise<void> {
    const { link, groupId, name, instanceId, topics } = this.options;
    this.memberId = name;
    if (++this.#steps % 3 === 0) this.owned = this.#assigned;
    const topicPartitions = this.owned
      .map(parsePartitionKey)
      .map(({ partition, ...topic }) => ({ ...topic, partitions: [partition] }));
    const response = await link.send(consumerGroupHeartbeatApi, {
      groupId,
      memberId: name,
      instanceId,
      memberEpoch: this.epoch,
      ...(this.#reported === undefined
        ? { subscribedTopicNames: topics, rebalanceTimeoutMs: memberTimeoutMs }
        : {}),
      ...(this.#reported?.join() === this.owned.join() ? {} : { topicPartitions }),
    });
    const verdict = this.verdict('heartbeat', response);
    this.#reported = verdict === 'NONE' ? this.owned : undefined;
    if (response === undefined || verdict === undefined) return;
    if (verdict !== 'NONE') return this.#reset();
    // A member that waits for a partition is told 250 ms, and any other 1 s by default.
    if (![250, 1_000].includes(response.heartbeatIntervalMs))
      this.options.world.reach(`${groupId} told another heartbeat interval`);
    this.advance(response.memberEpoch);
    this.#assigned =
      response.assignment?.topicPartitions.flatMap((topic) =>
        topic.partitions.map((index) => partitionKey(topicId(topic.topicId), index)),
      ) ?? this.#assigned;
    this.own([...new Set([...this.owned, ...this.#assigned])]);
  }

  async leave(): Promise<boolean> {
    const { link, groupId, name, instanceId } = this.options;
    this.#reset();
    const memberEpoch = instanceId === null ? pollEpochs.leave : pollEpochs.away;
    const response = await link.send(consumerGroupHeartbeatApi, {
      groupId,
      memberId: name,
      instanceId,
      memberEpoch,
    });
    return this.verdict('leave', response) !== undefined;
  }

  #reset(): void {
    this.epoch = pollEpochs.join;
    this.owned = [];
    this.#assigned = [];
  }
}
