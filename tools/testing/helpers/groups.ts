/** Waits for consumer groups, and disturbs them. */

import type { GroupDescription } from '../../../broker/api/group/group-api.ts';
import type { MemberDescription } from '../../../broker/api/group/group-description.ts';
import { decodeSubscription } from '../../../broker/coordinator/group/core/consumer-protocol.ts';
import { pollEpochs } from '../../../broker/coordinator/group/core/polling.ts';
import { validateCount } from '../../../client/validation.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionNumber } from '../../../proto/model/ids.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import { nodeRandom } from '../../../proto/runtime/node/node-random.ts';
import { plural } from '../../lib/command-line/output.ts';
import { checkName } from '../arguments.ts';
import type { GroupWaitOptions } from '../cluster.ts';
import type { ClientActivity } from '../requests/client-activity.ts';
import type { Brokers, NamedPartition, ServingBroker } from './brokers.ts';
import { describeRecords, readPartition, requireSettled } from './records.ts';
import { listSome, NotYet, type WaitOptions } from './wait.ts';

const visitorClientId = 'highwater-testing';
const visitorSessionMs = 30_000;

export async function waitForGroup(
  brokers: Brokers,
  activity: ClientActivity,
  group: string,
  options: GroupWaitOptions,
): Promise<void> {
  const wait = brokers.waits.begin(options, 'waitForGroup', ['members']);
  const { members } = options;
  if (members !== undefined) validateCount(members, 0, 'members');
  await wait.until(`group "${checkName(group, 'group')}" to catch up`, async () => {
    const description = requireStable(await describeGroup(brokers, group));
    if (members !== undefined && members !== description.members.length)
      throw new NotYet(`it has ${describeMembers(description)}, not ${members}`);
    const partitions = topicsOf(description).flatMap((topic) =>
      (topicNamed(brokers.image, topic)?.partitions.keys() ?? []).map((partition) => ({
        topic,
        partition,
      })),
    );
    if (partitions.length === 0 && members !== 0)
      throw new NotYet(`it has ${describeMembers(description)}, and no partitions or offsets`);
    await requireSettled(brokers, partitions);
    const backlogs = await Promise.all(
      partitions.map((target) => describeBacklog(brokers, activity, description, target)),
    );
    if (backlogs.flat().length > 0)
      throw new NotYet(`it has ${describeMembers(description)}, and ${listSome(backlogs.flat())}`);
  });
}

/** Looks for records instead of comparing offsets, because transaction markers have offsets too. */
async function describeBacklog(
  brokers: Brokers,
  activity: ClientActivity,
  { group, lags, members }: GroupDescription,
  target: NamedPartition,
): Promise<string[]> {
  const { topicId, partition } = brokers.partition(target);
  const name = `${target.topic}/${partition}`;
  const committed = lags.find(
    (lag) => lag.topicId === topicId && lag.partition === partition,
  )?.committedOffset;
  const owner = members.find(({ owned }) =>
    owned.some((each) => each.topicId === topicId && each.partitions.includes(partition)),
  );
  // A new group may start at the end. Until it has fetched, it would skip a record that is sent now.
  const from =
    committed ?? (owner ? activity.startOf(group, owner.clientId, topicId, partition) : 0);
  if (from === undefined) return [`has not begun to fetch ${name}`];
  const { records } = await readPartition(brokers, target, from);
  if (records.length === 0) return [];
  const since = committed === undefined ? 'nothing committed' : `offset ${committed} committed`;
  return [
    `${plural(records.length, 'record')} left in ${name} with ${since} (${describeRecords(records)})`,
  ];
}

export async function expelMember(
  brokers: Brokers,
  group: string,
  name: string | undefined,
  options: WaitOptions,
): Promise<string> {
  const wait = brokers.waits.begin(options, 'expelMember');
  const wanted = name === undefined ? 'a member' : `member "${checkName(name, 'member')}"`;
  return wait.until(`${wanted} of group "${checkName(group, 'group')}"`, async () => {
    const description = await describeGroup(brokers, group);
    const member = description.members.find(
      ({ memberId, instanceId, clientId }) =>
        name === undefined || [memberId, instanceId, clientId].includes(name),
    );
    if (member === undefined) throw new NotYet(`it has ${describeMembers(description)}`);
    await removeMembers(brokers, group, [member.memberId]);
    return member.memberId;
  });
}

/** A visitor joins, and leaves once the others have to make room for it. */
export async function rebalance(
  brokers: Brokers,
  group: string,
  options: WaitOptions,
): Promise<void> {
  const wait = brokers.waits.begin(options, 'rebalance');
  const subject = `group "${checkName(group, 'group')}" to rebalance`;
  const visitor = await wait.until(subject, async () => {
    const description = requireStable(await describeGroup(brokers, group));
    const [model] = description.members;
    if (model === undefined) throw new NotYet('it has no members');
    return description.type === 'classic'
      ? joinClassicGroup(brokers, description, model)
      : joinConsumerGroup(brokers, description);
  });
  await wait.until(subject, async () => {
    const { type, members } = await describeGroup(brokers, group);
    const busy = members.find((member) => type !== 'classic' && mustRelease(member));
    if (busy !== undefined)
      throw new NotYet(`member "${busy.memberId}" has not released its partitions`);
    await removeMembers(brokers, group, [visitor]);
  });
  await wait.until(subject, async () => requireStable(await describeGroup(brokers, group)));
}

async function joinClassicGroup(
  brokers: Brokers,
  { group, protocolType, assignor }: GroupDescription,
  model: MemberDescription,
): Promise<string> {
  const join = (memberId: string) =>
    brokers.call(coordinatorOf(brokers, group), ({ membership }, context) =>
      membership.join(context, group, {
        memberId,
        instanceId: '',
        clientId: visitorClientId,
        sessionTimeoutMs: visitorSessionMs,
        rebalanceTimeoutMs: visitorSessionMs,
        protocolType,
        protocols: [{ name: assignor, metadata: model.opaque?.metadata ?? Buffer.alloc(0) }],
        canRetryWithId: true,
      }),
    );
  const refusal = HighwaterError.from(await join('').catch((caught: unknown) => caught));
  const { memberId } = refusal.details;
  if (memberId === undefined) throw refusal;
  // This join waits for the other members, and fails when the visitor is removed.
  join(memberId).catch(() => undefined);
  const { members } = await describeGroup(brokers, group);
  if (members.some((member) => member.memberId === memberId)) return memberId;
  throw new NotYet('it does not accept another member');
}

async function joinConsumerGroup(brokers: Brokers, description: GroupDescription): Promise<string> {
  const { group } = description;
  const { memberId } = await brokers.call(
    coordinatorOf(brokers, group),
    ({ membership }, context) =>
      membership.poll(context, group, {
        memberId: nodeRandom.uuid(),
        instanceId: '',
        epoch: pollEpochs.join,
        clientId: visitorClientId,
        rebalanceTimeoutMs: visitorSessionMs,
        topics: topicsOf(description),
        pattern: undefined,
        assignor: undefined,
        owned: [],
      }),
  );
  return memberId;
}

function mustRelease({ owned, assigned }: MemberDescription): boolean {
  const keeps = (topic: string, partition: PartitionNumber): boolean =>
    assigned.some((each) => each.topic === topic && each.partitions.includes(partition));
  return owned.some(({ topic, partitions }) => partitions.some((each) => !keeps(topic, each)));
}

export async function removeMembers(
  brokers: Brokers,
  group: string,
  memberIds: readonly string[],
): Promise<void> {
  const members = memberIds.map((memberId) => ({ memberId, instanceId: '' }));
  await brokers.call(coordinatorOf(brokers, group), ({ membership }, context) =>
    membership.remove(context, group, members),
  );
}

export function coordinatorOf(brokers: Brokers, group: string): ServingBroker {
  const topic = topicNamed(brokers.image, groupsTopic);
  if (topic === undefined) throw new NotYet('no consumer has looked for its group yet');
  const partition = internalPartition(group, topic.partitions.size);
  return brokers.leaderOf({ topic: groupsTopic, partition });
}

export async function describeGroup(brokers: Brokers, group: string): Promise<GroupDescription> {
  try {
    return await brokers.call(coordinatorOf(brokers, group), ({ groups }, context) =>
      groups.describe(context, group),
    );
  } catch (caught) {
    if (HighwaterError.from(caught).code !== 'UNKNOWN_GROUP') throw caught;
    if (brokers.image.queues.has(group))
      throw new HighwaterError('UNKNOWN_GROUP', `"${group}" is a queue, and not a consumer group`);
    const others = listSome(await listGroups(brokers), 10) || 'no groups';
    throw new NotYet(`it does not exist; the cluster has ${others}`);
  }
}

export async function listGroups(brokers: Brokers): Promise<string[]> {
  const pages = await Promise.all(
    brokers
      .serving()
      .map((broker) =>
        brokers.call(broker, ({ groups }, context) =>
          groups.list(context, { after: '', maxGroups: 0 }),
        ),
      ),
  );
  const all = pages.flatMap(({ groups }) => groups);
  return all
    .filter(({ type }) => type !== 'share')
    .map(({ group }) => group)
    .sort();
}

/** The topics that a group's members read, or without members those that it has offsets for. */
export function topicsOf({ members, lags }: GroupDescription): string[] {
  const read = members.flatMap(({ subscription, assigned, opaque }) => [
    ...subscription.topics,
    ...assigned.map(({ topic }) => topic),
    ...((opaque && decodeSubscription(opaque.metadata)) ?? []),
  ]);
  return [...new Set(members.length > 0 ? read : lags.map(({ topic }) => topic))].sort();
}

function requireStable(description: GroupDescription): GroupDescription {
  if (description.state !== 'reconciling') return description;
  throw new NotYet(`it is rebalancing, with ${describeMembers(description)}`);
}

function describeMembers({ members }: GroupDescription): string {
  const clients = members.map(({ clientId, memberId }) => `"${clientId || memberId}"`);
  return `${plural(members.length, 'member')}${members.length === 0 ? '' : ` (${listSome(clients)})`}`;
}
