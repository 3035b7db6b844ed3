/** A classic consumer, eager or cooperative, whose group a KIP-848 member joins and leaves again. */
import {
  decodeAssignment,
  encodeAssignment,
} from '../../../../broker/coordinator/group/core/consumer-protocol.ts';
import {
  consumerGroupDescribeApi,
  consumerGroupHeartbeatApi,
  heartbeatApi,
  joinGroupApi,
  syncGroupApi,
} from '../../../../proto/kafka/messages/groups.ts';
import type { Encodable } from '../../../../proto/kafka/schema.ts';
import { encodeCooperativeSubscription } from '../../../support/consumer-protocol.ts';
import { type Family, isSuccess, type Sequence, type Topic } from '../sequence.ts';
import { OffsetSteps, outsider, type Sender } from './offset-steps.ts';

export const mixedGroups: Family = {
  name: 'mixed-groups',
  goals: [
    'ConsumerGroupHeartbeat GROUP_ID_NOT_FOUND',
    'JoinGroup INCONSISTENT_GROUP_PROTOCOL',
    'Heartbeat REBALANCE_IN_PROGRESS',
    'Heartbeat ILLEGAL_GENERATION',
    'Heartbeat FENCED_INSTANCE_ID',
    'TxnOffsetCommit ILLEGAL_GENERATION',
    'ConsumerGroupDescribe Stable',
  ],
  run: async (s) => new MixedGroup(s, await s.createTopic('t', partitions.length)).run(),
};

const partitions = [0, 1, 2, 3];
const timeouts = { sessionTimeoutMs: 120_000, rebalanceTimeoutMs: 120_000 };

class MixedGroup {
  readonly #s: Sequence;
  readonly #topic: Topic;
  readonly #groupId: string;
  readonly #offsets: OffsetSteps;
  readonly #kind: 'eager' | 'cooperative' | 'custom data' | 'connect';
  #classic: Sender;
  #owned: readonly number[] = [];

  constructor(s: Sequence, topic: Topic) {
    this.#s = s;
    this.#topic = topic;
    this.#groupId = s.name('g');
    this.#offsets = new OffsetSteps(s, this.#groupId, topic);
    this.#kind = s.mostly(s.pick(['eager', 'cooperative']), 'custom data', 'connect');
    this.#classic = { ...outsider, groupInstanceId: s.pick([null, 'static']) };
  }

  async run(): Promise<void> {
    await this.#rejoin();
    for (const memberId of ['first', 'second']) {
      const joined = await this.#poll({ memberId });
      await this.#probe();
      if (!isSuccess(joined)) return;
      await this.#rejoin();
      await this.#probe();
      if (this.#kind === 'cooperative') await this.#rejoin();
      await this.#poll({ memberId, memberEpoch: joined.memberEpoch });
      await this.#probe();
      await this.#poll({ memberId, memberEpoch: -1 });
      await this.#offsets.listGroup();
      await this.#heartbeat(this.#classic);
      await this.#rejoin();
    }
    await this.#poll({ memberId: 'successor', instanceId: this.#classic.groupInstanceId });
    await this.#heartbeat(this.#classic);
  }

  async #rejoin(): Promise<void> {
    const s = this.#s;
    const { memberId: knownId, groupInstanceId } = this.#classic;
    // Version 3 needs no second request for a member ID.
    const version = knownId === '' && groupInstanceId === null ? 3 : s.version(joinGroupApi, 5);
    const { memberId, generationId } = await s.step(joinGroupApi, version, this.#joinRequest(), {
      view: ({ errorCode, protocolName, leader, members }) => ({
        errorCode,
        protocolName,
        hasLeader: leader !== '',
        members: members.length,
      }),
    });
    this.#classic = { memberId, generationId, groupInstanceId };
    const plain = encodeAssignment([{ topic: this.#topic.name, partitions }]);
    const assignment =
      this.#kind === 'custom data' ? Buffer.from([...plain.subarray(0, -1), 1, 7]) : plain;
    const request = {
      groupId: this.#groupId,
      ...this.#classic,
      assignments: [{ memberId, assignment }],
    };
    const synced = await s.step(syncGroupApi, 4, request);
    this.#owned = decodeAssignment(synced.assignment)?.[0]?.partitions ?? [];
    await s.compare('owned', this.#owned.length);
  }

  #joinRequest(name: string = this.#kind) {
    const topic = this.#topic.name;
    const owned = this.#kind === 'cooperative' ? [{ topic, partitions: this.#owned }] : [];
    const protocols = [{ name, metadata: encodeCooperativeSubscription([topic], owned) }];
    const protocolType = this.#kind === 'connect' ? 'connect' : 'consumer';
    return { groupId: this.#groupId, ...this.#classic, ...timeouts, protocolType, protocols };
  }

  #poll(member: Encodable<typeof consumerGroupHeartbeatApi.request>) {
    const request = {
      groupId: this.#groupId,
      ...timeouts,
      subscribedTopicNames: [this.#topic.name],
      topicPartitions: [],
      ...member,
    };
    return this.#s.step(consumerGroupHeartbeatApi, 1, request, {
      view: ({ errorCode, assignment }) => ({
        errorCode,
        partitions: assignment?.topicPartitions[0]?.partitions.length,
      }),
    });
  }

  #heartbeat(sender: Sender) {
    return this.#s.step(heartbeatApi, 4, { groupId: this.#groupId, ...sender });
  }

  /** Sends requests that change neither the members nor their partitions. */
  async #probe(): Promise<void> {
    const s = this.#s;
    const claim = (): Sender => ({
      ...this.#classic,
      ...s.pick([{}, { generationId: 1_000 }, { memberId: 'stranger' }, outsider]),
    });
    const newcomer = s.pick([
      this.#joinRequest('other'),
      { ...this.#joinRequest(), protocolType: 'other' },
    ]);
    const probes = [
      () => this.#heartbeat(claim()),
      () => this.#offsets.commit(claim()),
      () => this.#offsets.commitInTransaction(claim()),
      () => this.#offsets.listGroup(),
      () => s.step(joinGroupApi, 3, { ...newcomer, ...outsider }),
      () => this.#describe(),
    ];
    for (let count = 0; count < 4; count++) await s.pick(probes)();
  }

  #describe() {
    return this.#s.step(
      consumerGroupDescribeApi,
      1,
      { groupIds: [this.#groupId] },
      {
        view: ({ groups }) =>
          groups.map(({ errorCode, groupState, members }) => ({
            errorCode,
            groupState,
            members: members
              .map(({ memberType, instanceId }) => `${memberType} ${instanceId}`)
              .sort(),
          })),
      },
    );
  }
}
