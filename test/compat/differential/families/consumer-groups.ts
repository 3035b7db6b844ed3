/**
 * Dynamic and static members of a KIP-848 group. Each broker chooses its own epochs, and who gets
 * which partition. The sequences compare how many partitions a member has, and what its epochs allow.
 */
import {
  consumerGroupDescribeApi,
  consumerGroupHeartbeatApi,
  leaveGroupApi,
  offsetFetchApi,
} from '../../../../proto/kafka/messages/groups.ts';
import type { Decoded, Encodable } from '../../../../proto/kafka/schema.ts';
import { type Family, isSuccess, type Sequence, type Topic } from '../sequence.ts';
import { OffsetSteps, outsider, type Sender } from './offset-steps.ts';

export const consumerGroups: Family = {
  name: 'consumer-groups',
  goals: [
    'ConsumerGroupHeartbeat FENCED_MEMBER_EPOCH',
    'ConsumerGroupHeartbeat FENCED_INSTANCE_ID',
    'ConsumerGroupHeartbeat UNRELEASED_INSTANCE_ID',
    'ConsumerGroupHeartbeat UNKNOWN_MEMBER_ID',
    'ConsumerGroupHeartbeat UNSUPPORTED_ASSIGNOR',
    'ConsumerGroupHeartbeat INVALID_REGULAR_EXPRESSION',
    'ConsumerGroupHeartbeat INVALID_REQUEST',
    'OffsetCommit STALE_MEMBER_EPOCH',
    'TxnOffsetCommit ILLEGAL_GENERATION',
    'TxnOffsetCommit UNKNOWN_MEMBER_ID',
    'ConsumerGroupDescribe Reconciling',
    'ConsumerGroupDescribe Stable',
    'ConsumerGroupDescribe Empty',
  ],
  run: async (s) => new ConsumerGroup(s, await s.createTopic('t', partitionCount)).run(),
};

type Heartbeat = Encodable<typeof consumerGroupHeartbeatApi.request>;

interface Member {
  readonly memberId: string;
  readonly instanceId: string | null;
  epoch: number;
  owned: readonly number[];
}

/** Divides evenly among any number of members up to the maximum. */
const partitionCount = 6;
const maxMembers = 3;

class ConsumerGroup {
  readonly #s: Sequence;
  readonly #topic: Topic;
  readonly #groupId: string;
  readonly #offsets: OffsetSteps;
  #members: Member[] = [];
  #formerId = 'stranger';

  constructor(s: Sequence, topic: Topic) {
    this.#s = s;
    this.#topic = topic;
    this.#groupId = s.name('g');
    this.#offsets = new OffsetSteps(s, this.#groupId, topic);
  }

  async run(): Promise<void> {
    const s = this.#s;
    for (let round = 0; round < 7; round++) {
      await this.#probe();
      const { length } = this.#members;
      const memberId = `m${round}`;
      if (length === 0 || (length < maxMembers && s.oneIn(2))) await this.#add(memberId);
      else if (s.oneIn(2)) await this.#leave(s.pick(this.#members));
      else await this.#restart(s.pick(this.#members), memberId);
      await this.#settle();
    }
  }

  async #add(memberId: string): Promise<void> {
    const others = [...this.#members];
    await this.#join(memberId, this.#s.pick([null, `i-${memberId}`]));
    await this.#probe();
    for (const other of others) await this.#release(other);
  }

  async #join(memberId: string, instanceId: string | null): Promise<void> {
    const member = { memberId, instanceId, epoch: 0, owned: [] };
    this.#members.push(member);
    await this.#heartbeat(member, this.#firstHeartbeat());
  }

  /** Gives up partitions, and uses the old epoch before and after the broker learns of that. */
  async #release(member: Member): Promise<void> {
    const s = this.#s;
    const before = { ...member };
    await this.#heartbeat(member);
    const commit = async (): Promise<void> => {
      const isKept = s.oneIn(2);
      const partitionIndex = before.owned.find((index) => member.owned.includes(index) === isKept);
      await this.#offsets.commit(senderOf(before), { minVersion: 9, partitionIndex });
      // That may have been the first partition, whose offset later steps compare.
      await this.#offsets.commit(senderOf(member), { minVersion: 9 });
    };
    await commit();
    await this.#heartbeat(member);
    await commit();
    const retries = [this.#report(member), this.#report(before), { topicPartitions: null }];
    await this.#heartbeat(member, { ...s.pick(retries), memberEpoch: before.epoch });
  }

  async #leave(member: Member): Promise<void> {
    const s = this.#s;
    const members = [{ memberId: '', groupInstanceId: member.instanceId }];
    if (member.instanceId !== null && s.oneIn(2))
      await s.step(leaveGroupApi, s.version(leaveGroupApi, 3), { groupId: this.#groupId, members });
    else await this.#heartbeat(member, { memberEpoch: -1 });
    this.#forget(member);
  }

  /** A dynamic member rejoins as if it had been fenced. A static one returns with a new ID. */
  async #restart(member: Member, memberId: string): Promise<void> {
    if (member.instanceId === null) return this.#heartbeat(member, this.#firstHeartbeat());
    const before = { ...member };
    await this.#heartbeat({ ...member, memberId }, this.#firstHeartbeat());
    await this.#heartbeat(member, { memberEpoch: -2 });
    await this.#heartbeat(before, { topicPartitions: null });
    await this.#offsets.commit(senderOf(before), { minVersion: 9 });
    await this.#describe();
    this.#forget(member);
    await this.#join(memberId, member.instanceId);
  }

  #forget(member: Member): void {
    this.#members = this.#members.filter((other) => other !== member);
    this.#formerId = member.memberId;
  }

  /** Lets every member take up its partitions, and checks that each partition has one owner. */
  async #settle(): Promise<void> {
    for (const member of [...this.#members, ...this.#members]) await this.#heartbeat(member);
    const owned = this.#members.flatMap((member) => member.owned);
    await this.#s.compare(
      'owned',
      owned.sort((a, b) => a - b),
    );
  }

  async #heartbeat(member: Member, changes: Heartbeat = {}): Promise<void> {
    const request = { ...this.#report(member), ...changes };
    const ownedAfter = ({ assignment }: Decoded<typeof consumerGroupHeartbeatApi.response>) =>
      assignment?.topicPartitions.flatMap(({ partitions }) => partitions) ?? member.owned;
    const version = this.#s.version(
      consumerGroupHeartbeatApi,
      changes.subscribedTopicRegex ? 1 : 0,
    );
    const response = await this.#s.step(consumerGroupHeartbeatApi, version, request, {
      view: (each) => ({
        errorCode: each.errorCode,
        memberId: each.memberId,
        epoch: Math.min(1, each.memberEpoch),
        partitions: ownedAfter(each).length,
      }),
      tags: this.#members.length === 0 ? await this.#offsets.tags() : [],
    });
    if (!isSuccess(response)) return;
    member.epoch = response.memberEpoch;
    member.owned = ownedAfter(response);
  }

  #report({ memberId, instanceId, epoch, owned }: Member): Heartbeat {
    const topicPartitions = [{ topicId: this.#topic.topicId, partitions: owned }];
    return { groupId: this.#groupId, memberId, instanceId, memberEpoch: epoch, topicPartitions };
  }

  #firstHeartbeat(): Heartbeat {
    const { name } = this.#topic;
    const subscribedTopicNames = this.#s.mostly([name], [name, name]);
    return {
      memberEpoch: 0,
      rebalanceTimeoutMs: 120_000,
      subscribedTopicNames,
      topicPartitions: [],
    };
  }

  /** Sends requests that change neither the members nor their partitions. */
  async #probe(): Promise<void> {
    const s = this.#s;
    const probes = [
      () => this.#probeJoin(),
      () => this.#probeHeartbeat(),
      () => this.#probeFetch(),
      () => this.#offsets.commit(this.#claim(), { minVersion: 9 }),
      () => this.#offsets.commitInTransaction(this.#claim()),
      () => this.#describe(),
      s.pick([
        () => this.#offsets.delete(),
        () => this.#offsets.deleteGroup(),
        () => this.#offsets.listGroup(),
      ]),
    ];
    for (let count = 0; count < 4; count++) await s.pick(probes)();
  }

  /** Sends a first heartbeat with one mistake. */
  #probeJoin(): Promise<void> {
    const mistake = this.#s.pick<Heartbeat>([
      { groupId: '' },
      { instanceId: '' },
      { rebalanceTimeoutMs: -1 },
      { subscribedTopicNames: null },
      { subscribedTopicRegex: '(' },
      { serverAssignor: this.#s.pick(['', 'other']) },
      { topicPartitions: [{ topicId: this.#topic.topicId, partitions: [0] }] },
    ]);
    return this.#heartbeat(stranger(), { ...this.#firstHeartbeat(), ...mistake });
  }

  /** Sends a later heartbeat with a wrong identifier. */
  #probeHeartbeat(): Promise<void> {
    const s = this.#s;
    const member = this.#members.length === 0 ? stranger() : s.pick(this.#members);
    const mistake = s.pick<Heartbeat>([
      { memberId: '' },
      { memberId: this.#formerId },
      { memberId: this.#formerId, memberEpoch: -1 },
      { instanceId: 'other' },
      { memberEpoch: member.epoch + 100 },
      { memberEpoch: -3 },
    ]);
    return this.#heartbeat(member, mistake);
  }

  async #probeFetch(): Promise<void> {
    const { memberId, generationId: memberEpoch } = this.#claim();
    const topics = [{ ...this.#topic, partitionIndexes: [0] }];
    const groups = [
      { groupId: this.#groupId, memberId: memberEpoch < 0 ? null : memberId, memberEpoch, topics },
    ];
    await this.#s.step(
      offsetFetchApi,
      this.#s.version(offsetFetchApi, 9),
      { groups },
      {
        view: (response) => response.groups.map(({ errorCode }) => ({ errorCode })),
        tags: [memberEpoch >= 0 && 'names a member'],
      },
    );
  }

  async #describe(): Promise<void> {
    const s = this.#s;
    const groupIds = [s.mostly(this.#groupId, s.name('none'), '')];
    await s.step(
      consumerGroupDescribeApi,
      s.version(consumerGroupDescribeApi),
      { groupIds },
      {
        tags: [this.#members.some(({ epoch }) => epoch === -2) && 'member away'],
        view: ({ groups }) =>
          groups.map(({ errorCode, groupState, assignorName, members }) => ({
            errorCode,
            groupState,
            assignorName,
            members: members
              .toSorted((a, b) => a.memberId.localeCompare(b.memberId))
              .map((member) => ({
                ...member,
                memberEpoch: Math.min(1, member.memberEpoch),
                subscribedTopicRegex: member.subscribedTopicRegex ?? '',
                assignment: member.assignment.topicPartitions[0]?.partitions.length,
                targetAssignment: member.targetAssignment.topicPartitions[0]?.partitions.length,
              })),
          })),
      },
    );
  }

  /** A member, often with a stale, empty or negative part. */
  #claim(): Sender {
    const s = this.#s;
    const sender = senderOf(this.#members.length === 0 ? stranger() : s.pick(this.#members));
    const change = s.pick<Partial<Sender>>([
      {},
      outsider,
      { memberId: '' },
      { memberId: this.#formerId },
      { generationId: -1 },
      { generationId: sender.generationId + 100 },
    ]);
    return { ...sender, ...change };
  }
}

function stranger(): Member {
  return { memberId: 'stranger', instanceId: null, epoch: 1, owned: [] };
}

function senderOf({ memberId, instanceId, epoch }: Member): Sender {
  return { memberId, groupInstanceId: instanceId, generationId: epoch };
}
