/** Dynamic and static members of a classic group, with requests in every phase of a rebalance. */
import { encodeSubscription } from '../../../../broker/coordinator/group/core/consumer-protocol.ts';
import {
  describeGroupsApi,
  heartbeatApi,
  joinGroupApi,
  leaveGroupApi,
  syncGroupApi,
} from '../../../../proto/kafka/messages/groups.ts';
import type { Decoded, Encodable } from '../../../../proto/kafka/schema.ts';
import type { KafkaTestClient } from '../../../support/kafka-client.ts';
import { type Family, isSuccess, type Sequence, type Topic } from '../sequence.ts';
import { OffsetSteps, outsider, type Sender } from './offset-steps.ts';

export const classicGroups: Family = {
  name: 'classic-groups',
  goals: [
    'JoinGroup MEMBER_ID_REQUIRED',
    'JoinGroup INCONSISTENT_GROUP_PROTOCOL',
    'JoinGroup INVALID_SESSION_TIMEOUT',
    'SyncGroup REBALANCE_IN_PROGRESS',
    'Heartbeat FENCED_INSTANCE_ID',
    'Heartbeat ILLEGAL_GENERATION',
    'LeaveGroup UNKNOWN_MEMBER_ID',
    'OffsetCommit REBALANCE_IN_PROGRESS',
    'TxnOffsetCommit UNKNOWN_MEMBER_ID',
    'TxnOffsetCommit ILLEGAL_GENERATION',
    'OffsetDelete GROUP_SUBSCRIBED_TO_TOPIC',
    'DeleteGroups NON_EMPTY_GROUP',
    'DescribeGroups PreparingRebalance',
    'DescribeGroups CompletingRebalance',
    'DescribeGroups Stable',
    'DescribeGroups Empty',
  ],
  run: async (s) => new ClassicGroup(s, await s.createTopic('t')).run(),
};

type JoinRequest = Encodable<typeof joinGroupApi.request>;

interface Member {
  readonly label: string;
  readonly groupInstanceId: string | null;
  readonly connection: KafkaTestClient;
  memberId: string;
  protocols: readonly string[];
  sessionTimeoutMs: number;
}

interface Joined {
  readonly member: Member;
  readonly version: number;
  readonly request: JoinRequest;
  readonly response: Decoded<typeof joinGroupApi.response>;
}

/** All lists have the same order, because a broker may break a tied vote either way. */
const protocolLists = [['range', 'sticky'], ['sticky']];
const timeoutMs = 120_000;

class ClassicGroup {
  readonly #s: Sequence;
  readonly #topic: Topic;
  readonly #groupId: string;
  readonly #protocolType: string;
  readonly #offsets: OffsetSteps;
  /** Stand in for the member IDs, which each broker chooses. */
  readonly #labels = new Map([['', 'nobody']]);
  /** The leader is first. */
  #members: Member[] = [];
  #formerId = 'stranger';
  #generation = 0;

  constructor(s: Sequence, topic: Topic) {
    this.#s = s;
    this.#topic = topic;
    this.#groupId = s.name('g');
    this.#protocolType = s.mostly('consumer', 'connect');
    this.#offsets = new OffsetSteps(s, this.#groupId, topic);
  }

  async run(): Promise<void> {
    const s = this.#s;
    for (let round = 0; round < 7; round++) {
      await this.#probe();
      const change =
        this.#members.length === 0 ? 'add' : s.pick(['add', 'add', 'remove', 'rejoin', 'rejoin']);
      if (change === 'add') await this.#add(`m${round}`);
      else if (change === 'remove') await this.#remove(s.pick(this.#members));
      else await this.#rejoin(s.pick(this.#members));
      await this.#probe();
      if (!s.oneIn(4)) await this.#syncAll();
    }
  }

  async #add(label: string): Promise<void> {
    const s = this.#s;
    const member = {
      label,
      groupInstanceId: s.pick([null, label]),
      connection: await s.connect(),
      memberId: '',
      protocols: s.pick(protocolLists),
      sessionTimeoutMs: timeoutMs,
    };
    if (member.groupInstanceId === null && !s.oneIn(3)) {
      const issued = await s.step(
        joinGroupApi,
        s.version(joinGroupApi, 4),
        this.#joinRequest(member),
      );
      member.memberId = issued.memberId;
      if (s.oneIn(8)) return this.#leave(member);
    }
    this.#members.push(member);
    await this.#join(member);
  }

  /** Joins again, perhaps with other settings. A static member may have restarted. */
  async #rejoin(member: Member): Promise<void> {
    const s = this.#s;
    if (member.groupInstanceId !== null && s.oneIn(2)) {
      this.#formerId = member.memberId;
      member.memberId = '';
    }
    if (s.oneIn(3)) member.protocols = s.pick(protocolLists);
    if (s.oneIn(6)) member.sessionTimeoutMs++;
    await this.#join(member);
  }

  /** A broker may choose any new leader, so a leader leaves only one member behind. */
  async #remove(member: Member): Promise<void> {
    const leaving = member === this.#members[0] ? [member, ...this.#members.slice(2)] : [member];
    for (const each of leaving) await this.#leave(each);
    await this.#probe();
    await this.#finishJoins(this.#members.map((each) => this.#startJoin(each)));
  }

  async #leave(member: Member): Promise<void> {
    const s = this.#s;
    const { memberId, groupInstanceId } = member;
    const entry = { memberId: groupInstanceId && s.oneIn(2) ? '' : memberId, groupInstanceId };
    const members = s.mostly([entry], [entry, entry], [{ ...entry, memberId: 'stranger' }, entry]);
    await s.step(
      leaveGroupApi,
      s.version(leaveGroupApi),
      { groupId: this.#groupId, memberId, members },
      { tags: [!this.#members.includes(member) && 'never joined'] },
    );
    this.#members = this.#members.filter((other) => other !== member);
    this.#formerId = memberId;
  }

  /** Sends a member's join. If that starts a rebalance, the others join too. */
  async #join(member: Member): Promise<void> {
    const others = this.#members.filter((other) => other !== member);
    const joins = [this.#startJoin(member)];
    if (others.length === 0) return this.#finishJoins(joins);
    let hasResponse = false;
    void Promise.allSettled(joins).then(() => {
      hasResponse = true;
    });
    const isRebalancing = async () => (await this.#state()) === 'PreparingRebalance';
    const rebalances = await this.#s.until(isRebalancing, (isSo) => isSo || hasResponse);
    await this.#s.compare('rebalances', rebalances, { request: this.#joinRequest(member) });
    if (rebalances) {
      await this.#probe();
      joins.push(...others.map((other) => this.#startJoin(other)));
    }
    await this.#finishJoins(joins);
  }

  async #startJoin(member: Member): Promise<Joined> {
    const version = member.groupInstanceId
      ? this.#s.version(joinGroupApi, 5)
      : this.#s.version(joinGroupApi, 0, member.memberId === '' ? 3 : undefined);
    const request = this.#joinRequest(member);
    const response = await member.connection.send(joinGroupApi, version, request);
    return { member, version, request, response };
  }

  async #finishJoins(pending: readonly Promise<Joined>[]): Promise<void> {
    const joins = await Promise.all(pending);
    for (const { member, response } of joins) {
      this.#labels.delete(member.memberId === '' ? this.#formerId : member.memberId);
      this.#labels.set(response.memberId, member.label);
      member.memberId = response.memberId;
      this.#generation = response.generationId;
    }
    for (const joined of joins) {
      const { memberId: _, leader, members, ...rest } = joined.response;
      const view = { ...rest, leader: this.#labels.get(leader), members: this.#byLabel(members) };
      await this.#s.compare('JoinGroup', view, joined);
    }
  }

  #joinRequest({
    memberId,
    groupInstanceId,
    protocols,
    sessionTimeoutMs,
  }: Omit<Member, 'label' | 'connection'>): JoinRequest {
    const metadata = encodeSubscription([this.#topic.name]);
    return {
      groupId: this.#groupId,
      memberId,
      groupInstanceId,
      sessionTimeoutMs,
      rebalanceTimeoutMs: timeoutMs,
      protocolType: this.#protocolType,
      protocols: protocols.map((name) => ({ name, metadata })),
    };
  }

  /** The followers go first, and wait for the leader. It may leave members out or invent one. */
  async #syncAll(): Promise<void> {
    const s = this.#s;
    const assignments = [...this.#members, { memberId: 'stranger' }]
      .filter(() => !s.oneIn(5))
      .map(({ memberId }) => ({ memberId, assignment: Buffer.of(s.random.below(256)) }));
    const syncs = this.#members.toReversed().map(async (member) => {
      const version = s.version(syncGroupApi, 0, 4);
      const request = { groupId: this.#groupId, ...this.#senderOf(member), assignments };
      return {
        version,
        request,
        response: await member.connection.send(syncGroupApi, version, request),
      };
    });
    for (const sync of await Promise.all(syncs)) await s.compare('SyncGroup', sync.response, sync);
  }

  /** Sends requests that neither block nor change who is in the group. */
  async #probe(): Promise<void> {
    const s = this.#s;
    const groupId = () => s.mostly(this.#groupId, '', s.name('none'));
    const probes = [
      () => s.step(heartbeatApi, s.version(heartbeatApi), { groupId: groupId(), ...this.#claim() }),
      () => this.#probeSync(groupId()),
      () => this.#probeJoin(),
      () => {
        const stranger = { ...this.#claim(), memberId: this.#formerId };
        const members = s.mostly([stranger], [], [outsider]);
        return s.step(leaveGroupApi, s.version(leaveGroupApi), {
          groupId: groupId(),
          ...stranger,
          members,
        });
      },
      () => this.#offsets.commit(this.#claim()),
      () => this.#offsets.commitInTransaction(this.#claim()),
      () => this.#describe(),
      s.pick([
        () => this.#offsets.delete(),
        () => this.#offsets.deleteGroup(),
        () => this.#offsets.listGroup(),
      ]),
    ];
    for (let count = 0; count < 3; count++) await s.pick(probes)();
  }

  async #probeSync(groupId: string): Promise<void> {
    const s = this.#s;
    // A follower's request would block until the leader's arrives.
    const isSyncing = (await this.#state()) === 'CompletingRebalance';
    const request = {
      groupId,
      ...this.#claim(isSyncing ? this.#members.slice(0, 1) : this.#members),
      protocolType: s.mostly(this.#protocolType, 'other'),
      protocolName: s.pick(['range', 'sticky']),
    };
    await s.step(syncGroupApi, s.version(syncGroupApi), request, {
      view: (response) => (isSuccess(response) ? response : { errorCode: response.errorCode }),
    });
  }

  /** Sends a join with one mistake. */
  async #probeJoin(): Promise<void> {
    const s = this.#s;
    const mistakes: JoinRequest[] = [
      { groupId: '' },
      { sessionTimeoutMs: s.pick([-1, 0, 1_800_001]) },
      { protocols: [] },
      { protocolType: '' },
      { memberId: this.#formerId, groupInstanceId: this.#claim().groupInstanceId },
    ];
    if (this.#members.length > 0)
      mistakes.push({ protocolType: 'other' }, { protocols: [{ name: 'other' }] });
    const valid = this.#joinRequest({
      ...outsider,
      protocols: ['sticky'],
      sessionTimeoutMs: timeoutMs,
    });
    const [version, request] = [s.version(joinGroupApi), { ...valid, ...s.pick(mistakes) }];
    const { memberId } = await s.step(joinGroupApi, version, request, { tags: ['first join'] });
    await s.step(joinGroupApi, version, { ...request, memberId });
  }

  async #describe(): Promise<void> {
    const s = this.#s;
    await s.step(
      describeGroupsApi,
      s.version(describeGroupsApi),
      { groups: [this.#groupId] },
      {
        view: ({ groups }) =>
          groups.map(({ members, ...rest }) => ({
            ...rest,
            errorMessage: null,
            members: this.#byLabel(members),
          })),
        tags: await this.#offsets.tags(),
      },
    );
  }

  /** One of these members, often with a stale, empty or negative part. */
  #claim(members = this.#members): Sender {
    const s = this.#s;
    const sender = members.length === 0 ? outsider : this.#senderOf(s.pick(members));
    const changes: Partial<Sender>[] = [
      {},
      {},
      outsider,
      { memberId: '' },
      { memberId: this.#formerId },
      { groupInstanceId: s.pick([null, 'm0', 'other']) },
      { generationId: s.pick([this.#generation - 1, this.#generation + 1, 0, -1]) },
    ];
    return { ...sender, ...s.pick(changes), ...s.mostly({}, ...changes) };
  }

  #senderOf({ memberId, groupInstanceId }: Member): Sender {
    return { memberId, groupInstanceId, generationId: this.#generation };
  }

  async #state(): Promise<string | undefined> {
    const { groups } = await this.#s.send(describeGroupsApi, 5, { groups: [this.#groupId] });
    return groups[0]?.groupState;
  }

  #byLabel(members: readonly { readonly memberId: string }[]): object {
    return Object.fromEntries(
      members.map(({ memberId, ...rest }) => [this.#labels.get(memberId) ?? 'joining', rest]),
    );
  }
}
