/** Two members of a share group: their heartbeats, sessions and acknowledgements, and the group's offsets. */
import { incrementalAlterConfigsApi } from '../../../../proto/kafka/messages/admin.ts';
import { produceApi } from '../../../../proto/kafka/messages/records.ts';
import {
  alterShareGroupOffsetsApi,
  deleteShareGroupOffsetsApi,
  describeShareGroupOffsetsApi,
  shareAcknowledgeApi,
  shareFetchApi,
  shareGroupDescribeApi,
  shareGroupHeartbeatApi,
} from '../../../../proto/kafka/messages/share-groups.ts';
import type { Encodable } from '../../../../proto/kafka/schema.ts';
import { timedBatch } from '../../../broker/listeners/kafka/records-fixture.ts';
import { type Family, isSuccess, type Sequence, show, type Topic } from '../sequence.ts';
import { OffsetSteps, outsider } from './offset-steps.ts';

export const shareGroups: Family = {
  name: 'share-groups',
  goals: [
    'ShareGroupHeartbeat UNKNOWN_MEMBER_ID',
    'ShareGroupHeartbeat FENCED_MEMBER_EPOCH',
    'ShareFetch SHARE_SESSION_NOT_FOUND',
    'ShareFetch INVALID_SHARE_SESSION_EPOCH',
    'ShareAcknowledge INVALID_RECORD_STATE',
    'ShareAcknowledge INVALID_REQUEST',
    'deliveries 1',
    'deliveries 3',
    'ShareGroupDescribe Stable',
    'ShareGroupDescribe Empty',
    'AlterShareGroupOffsets NON_EMPTY_GROUP',
    'DeleteGroups NONE',
  ],
  async run(s) {
    // Kafka applies metadata in order, so these are in effect once the topic exists.
    const configs = [
      { name: 'share.auto.offset.reset', value: 'earliest' },
      { name: 'share.delivery.count.limit', value: '10' },
    ];
    const resources = [{ resourceType: groupResource, resourceName: s.name('g'), configs }];
    await s.step(incrementalAlterConfigsApi, 1, { resources });
    await new ShareGroup(s, await s.createTopic('t')).run();
  },
};

interface Member {
  readonly memberId: string;
  memberEpoch: number;
  sessionEpoch: number;
  /** The offsets that it has acquired, with their delivery counts. */
  readonly held: Map<number, number>;
}

const groupResource = 32;
const types = { gap: 0, accept: 1, release: 2, reject: 3, renew: 4 };
const deliveryLimit = 10;

class ShareGroup {
  readonly #s: Sequence;
  readonly #topic: Topic;
  readonly #groupId: string;
  readonly #offsets: OffsetSteps;
  readonly #members = ['a', 'b'].map(
    (memberId): Member => ({ memberId, memberEpoch: 0, sessionEpoch: 0, held: new Map() }),
  );
  /** The offsets that a fetch must wait for, because brokers release records in the background. */
  readonly #available = new Set<number>();
  #endOffset = 0;
  #acquiredEnd = 0;

  constructor(s: Sequence, topic: Topic) {
    this.#s = s;
    this.#topic = topic;
    this.#groupId = s.name('g');
    this.#offsets = new OffsetSteps(s, this.#groupId, topic);
  }

  async run(): Promise<void> {
    const s = this.#s;
    for (const member of this.#members) await this.#join(member);
    const actions: ((member: Member) => Promise<unknown>)[] = [
      () => this.#produce(),
      (member) => this.#fetch(member),
      (member) => this.#acknowledge(member),
      (member) => this.#acknowledge(member),
      (member) => (s.oneIn(2) ? this.#reopen(member) : this.#probeHeartbeat(member)),
      (member) => this.#probeSession(member),
      () => this.#administer(),
    ];
    for (let count = 0; count < 35; count++) await s.pick(actions)(s.pick(this.#members));
    await s.step(
      describeShareGroupOffsetsApi,
      1,
      { groups: [{ groupId: this.#groupId }] },
      {
        view: ({ groups }) => ({ lag: groups[0]?.topics[0]?.partitions[0]?.lag }),
      },
    );
    for (const { memberId } of this.#members)
      await s.step(shareGroupHeartbeatApi, 1, {
        groupId: this.#groupId,
        memberId,
        memberEpoch: -1,
      });
    for (let count = 0; count < 3; count++) await this.#administer(true);
    await this.#offsets.deleteGroup();
    await this.#describe(this.#groupId);
  }

  /** Kafka assigns a partition only after it has initialized its state. */
  async #join(member: Member): Promise<void> {
    const heartbeat = async () => {
      const request = {
        groupId: this.#groupId,
        ...member,
        subscribedTopicNames: [this.#topic.name],
      };
      const response = await this.#s.send(shareGroupHeartbeatApi, 1, request);
      member.memberEpoch = response.memberEpoch;
      return response;
    };
    await this.#s.until(heartbeat, ({ assignment }) => assignment?.topicPartitions.length === 1);
    await this.#produce();
    await this.#fetch(member);
  }

  async #produce(): Promise<void> {
    const timestamps = Array.from({ length: this.#s.pick([1, 3, 5]) }, () => Date.now());
    const topicData = [{ ...this.#topic, partitionData: [{ records: timedBatch(timestamps) }] }];
    await this.#s.step(produceApi, 11, { acks: -1, timeoutMs: 30_000, topicData });
    for (const _ of timestamps) this.#available.add(this.#endOffset++);
  }

  /** Acquires every available record, and compares their delivery counts. */
  async #fetch(member: Member): Promise<void> {
    const s = this.#s;
    const version = s.version(shareFetchApi);
    const limits = { maxWaitMs: 20, minBytes: 1, maxRecords: 500, batchSize: 500 };
    const fetch = async () => {
      const response = await s.send(shareFetchApi, version, {
        ...this.#request(member),
        ...limits,
      });
      if (!isSuccess(response)) throw new Error(`cannot fetch: ${show(response)}`);
      member.sessionEpoch++;
      for (const range of response.responses[0]?.partitions[0]?.acquiredRecords ?? [])
        for (let offset = range.firstOffset; offset <= range.lastOffset; offset++) {
          member.held.set(offset, range.deliveryCount);
          this.#available.delete(offset);
        }
      return this.#available;
    };
    if (s.oneIn(4)) {
      const request = { ...this.#request(member), ...limits, maxBytes: 0 };
      await s.step(shareFetchApi, version, request, {
        view: ({ errorCode, responses }) => ({
          errorCode,
          acquired: responses[0]?.partitions[0]?.acquiredRecords.length ?? 0,
        }),
      });
      member.sessionEpoch++;
    }
    await s.until(fetch, ({ size }) => size === 0);
    this.#acquiredEnd = this.#endOffset;
    await s.compare('deliveries', Object.fromEntries(member.held), { request: member.memberId });
  }

  /** Acknowledges a range, which the member may hold only in part or not at all. */
  async #acknowledge(member: Member): Promise<void> {
    const s = this.#s;
    const held = [...member.held.keys()].sort((a, b) => a - b);
    const firstOffset =
      held.length === 0 || s.oneIn(5) ? s.random.below(this.#endOffset + 1) : s.pick(held);
    const offsets = s.pick([[firstOffset], [firstOffset, firstOffset + 1]]);
    const acknowledgeTypes = (s.oneIn(2) ? offsets : [0]).map(() => s.pick(Object.values(types)));
    const valid = { firstOffset, lastOffset: firstOffset + offsets.length - 1, acknowledgeTypes };
    const batches = s.mostly(
      [valid],
      [{ ...valid, lastOffset: firstOffset - 1 }],
      [{ ...valid, acknowledgeTypes: s.pick([[], [9], [-1], [1, 1, 1]]).slice() }],
      [{ ...valid, firstOffset: firstOffset + 5, lastOffset: valid.lastOffset + 5 }, valid],
    );
    const isRenewAck = acknowledgeTypes.includes(types.renew);
    const version = s.version(shareAcknowledgeApi, isRenewAck ? 2 : 1);
    const topics = [{ ...this.#topic, partitions: [{ acknowledgementBatches: batches }] }];
    const request = { ...this.#request(member), topics, isRenewAck };
    const unfinished = [
      ...this.#available,
      ...this.#members.flatMap((each) => [...each.held.keys()]),
    ];
    const startOffset = Math.min(this.#endOffset, ...unfinished);
    const tags = [
      firstOffset < startOffset &&
        (valid.lastOffset < startOffset ? 'all finished' : 'first finished'),
      valid.lastOffset >= this.#acquiredEnd && 'beyond acquired',
    ];
    const response = await s.step(shareAcknowledgeApi, version, request, { tags });
    member.sessionEpoch++;
    if (!isSuccess(response)) return;
    for (const [index, offset] of offsets.entries()) {
      const type = acknowledgeTypes[index] ?? acknowledgeTypes[0];
      if (type === types.release) this.#release(member, offset);
      else if (type !== types.renew) member.held.delete(offset);
    }
  }

  /** Closes a member's session. The other member gets its records, and then it opens a new one. */
  async #reopen(member: Member): Promise<void> {
    // Nothing else would tell when Kafka has finished closing the session.
    if (member.held.size === 0) return;
    // Highwater delivers records in smaller groups once they have been abandoned twice.
    if (member.held.values().some((count) => count > 1)) return;
    await this.#s.step(shareAcknowledgeApi, 1, {
      ...this.#request(member),
      shareSessionEpoch: -1,
      topics: [],
    });
    member.sessionEpoch = 0;
    for (const offset of member.held.keys()) this.#release(member, offset);
    for (const other of this.#members) if (other !== member) await this.#fetch(other);
    await this.#fetch(member);
  }

  #release({ held }: Member, offset: number): void {
    if ((held.get(offset) ?? deliveryLimit) < deliveryLimit) this.#available.add(offset);
    held.delete(offset);
  }

  #request({ memberId, sessionEpoch }: Member) {
    const topics = [{ ...this.#topic, partitions: [{ partitionIndex: 0 }] }];
    return { groupId: this.#groupId, memberId, shareSessionEpoch: sessionEpoch, topics };
  }

  async #probeSession(member: Member): Promise<void> {
    const s = this.#s;
    const acknowledgementBatches = [{ acknowledgeTypes: [types.accept] }];
    const mistake = s.pick<Encodable<typeof shareAcknowledgeApi.request>>([
      { groupId: s.pick([null, s.name('none')]) },
      { memberId: s.pick(['', 'stranger']) },
      { memberId: 'stranger', shareSessionEpoch: -1 },
      { shareSessionEpoch: s.pick([-2, member.sessionEpoch + 1]) },
      {
        shareSessionEpoch: 0,
        topics: [{ ...this.#topic, partitions: [{ acknowledgementBatches }] }],
      },
    ]);
    const api = s.pick([shareFetchApi, shareAcknowledgeApi]);
    await s.step(api, s.version(api), { ...this.#request(member), ...mistake });
  }

  async #probeHeartbeat({ memberId, memberEpoch }: Member): Promise<void> {
    const s = this.#s;
    const mistake = s.pick<Encodable<typeof shareGroupHeartbeatApi.request>>([
      { groupId: s.pick(['', s.name('none')]) },
      { memberId: s.pick(['', 'stranger']) },
      { memberId: 'stranger', memberEpoch: -1 },
      { memberId: 'stranger', memberEpoch: 0, subscribedTopicNames: s.pick([null, []]) },
      { memberEpoch: s.pick([-2, memberEpoch + 100]) },
    ]);
    const request = { groupId: this.#groupId, memberId, memberEpoch, ...mistake };
    await s.step(shareGroupHeartbeatApi, 1, request, {
      tags: [request.groupId !== this.#groupId && 'no group'],
    });
  }

  async #administer(isEmpty = false): Promise<void> {
    const s = this.#s;
    const groupId = this.#groupId;
    const topicName = s.mostly(this.#topic.name, s.name('none'));
    const partitions = [{ partitionIndex: s.mostly(0, 1, -1), startOffset: s.random.below(2) }];
    const actions: (() => Promise<unknown>)[] = [
      () => this.#describe(s.mostly(groupId, s.name('none'), '')),
      () => this.#offsets.listGroup(),
      () =>
        s.step(
          deleteShareGroupOffsetsApi,
          0,
          {
            groupId: s.mostly(groupId, s.name('none'), ''),
            topics: [{ topicName }],
          },
          { tags: [topicName === this.#topic.name && 'topic exists'] },
        ),
      async () => {
        const request = { groupId, topics: [{ topicName, partitions }] };
        if (!isSuccess(await s.step(alterShareGroupOffsetsApi, 0, request))) return;
        await s.step(
          describeShareGroupOffsetsApi,
          1,
          { groups: [{ groupId }] },
          {
            view: ({ groups }) =>
              groups[0]?.topics[0]?.partitions.map(({ startOffset, lag }) => ({
                startOffset,
                lag,
              })),
          },
        );
      },
    ];
    if (!isEmpty)
      actions.push(
        () => this.#offsets.deleteGroup(),
        () => this.#offsets.commit(outsider),
      );
    await s.pick(actions)();
  }

  async #describe(groupId: string): Promise<void> {
    await this.#s.step(
      shareGroupDescribeApi,
      1,
      { groupIds: [groupId] },
      {
        view: ({ groups }) =>
          groups.map(({ errorCode, groupState, assignorName, members }) => ({
            errorCode,
            groupState,
            assignorName,
            members: Object.fromEntries(
              members.map((each) => [each.memberId, each.subscribedTopicNames]),
            ),
          })),
      },
    );
  }
}
