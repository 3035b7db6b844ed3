/** ListGroups, DescribeGroups, ConsumerGroupDescribe and DeleteGroups. Native groups appear as KIP-848 groups. */

import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import {
  consumerGroupDescribeApi,
  deleteGroupsApi,
  describeGroupsApi,
  listGroupsApi,
} from '../../../proto/kafka/messages/groups.ts';
import type { ElementOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type {
  GroupRoster,
  GroupSummary,
  MemberDescription,
} from '../../api/group/group-description.ts';
import {
  encodeAssignment,
  encodeSubscription,
} from '../../coordinator/group/core/consumer-protocol.ts';
import type { GroupType } from '../../coordinator/group/core/group-state.ts';
import { groupError } from './errors.ts';
import { groupOperations } from './operations.ts';
import { servePerKey } from './per-key.ts';
import type { KafkaRouter } from './router.ts';

type ClassicGroup = ElementOf<ResponseOf<typeof describeGroupsApi>['groups']>;
type ConsumerGroup = ElementOf<ResponseOf<typeof consumerGroupDescribeApi>['groups']>;
type Overview = Omit<GroupSummary, 'members'>;

/** Before this version, DescribeGroups reports a missing group as dead, without an error. */
const firstNotFoundVersion = 6;
const memberTypes = { classic: 0, consumer: 1, native: 1 };
const consumerStates = { empty: 'Empty', reconciling: 'Reconciling', stable: 'Stable' };

export function registerGroupAdmin(
  router: KafkaRouter,
  { groups, queues, admission }: BrokerApi,
): void {
  router.register(listGroupsApi, {
    async handle(context, { statesFilter, typesFilter }) {
      const [hasState, hasType] = [createFilter(statesFilter), createFilter(typesFilter)];
      const list = await groups.list(context, { after: '', maxGroups: 0 });
      return {
        groups: [...list.groups, ...(await queues.listAsGroups(context))]
          .map(toListing)
          .filter(({ groupState, groupType }) => hasState(groupState) && hasType(groupType)),
      };
    },
    // Clients ask every broker, so they do not retry NOT_COORDINATOR.
    fail: (error) =>
      error.retriable ? { errorCode: kafkaErrors.COORDINATOR_LOAD_IN_PROGRESS } : groupError(error),
  });
  router.register(describeGroupsApi, {
    async handle(context, request) {
      const operationsOf = (name: string) =>
        request.includeAuthorizedOperations && groupOperations(admission, context, name);
      const describe = async (name: string): Promise<ClassicGroup> => ({
        ...toClassicGroup(await groups.roster(context, name)),
        ...operationsOf(name),
      });
      const fail = (groupId: string, error: HighwaterError): ClassicGroup => {
        if (error.code !== 'UNKNOWN_GROUP') return failed(groupId, error);
        const isError = context.version >= firstNotFoundVersion;
        return {
          groupId,
          groupState: 'Dead',
          ...(isError ? groupError(error) : operationsOf(groupId)),
        };
      };
      return { groups: await servePerKey(context, request.groups, describe, fail) };
    },
    fail: (error, request) => ({ groups: request.groups.map((name) => failed(name, error)) }),
  });
  router.register(consumerGroupDescribeApi, {
    async handle(context, request) {
      const describe = async (name: string): Promise<ConsumerGroup> => ({
        ...toConsumerGroup(await groups.roster(context, name)),
        ...(request.includeAuthorizedOperations && groupOperations(admission, context, name)),
      });
      return { groups: await servePerKey(context, request.groupIds, describe, failed) };
    },
    fail: (error, { groupIds }) => ({ groups: groupIds.map((name) => failed(name, error)) }),
  });
  router.register(deleteGroupsApi, {
    async handle(context, { groupsNames }) {
      const remove = async (group: string) => {
        await groups.delete(context, { group }).catch((error: unknown) => {
          if (HighwaterError.from(error).code !== 'UNKNOWN_GROUP' || !queues.has(group))
            throw error;
          return queues.delete(context, { requestId: '', name: group });
        });
        return { groupId: group };
      };
      return { results: await servePerKey(context, groupsNames, remove, failed) };
    },
    fail: (error, { groupsNames }) => ({ results: groupsNames.map((name) => failed(name, error)) }),
  });
}

function failed(groupId: string, error: HighwaterError) {
  return { groupId, ...groupError(error) };
}

/** Ignores case. An empty list matches everything. */
function createFilter(names: readonly string[]): (name: string) => boolean {
  const wanted = new Set(names.map((name) => name.toLowerCase()));
  return (name) => wanted.size === 0 || wanted.has(name.toLowerCase());
}

/** Kafka counts a group that has only ever had offsets as classic. */
function kafkaType({ type, protocolType }: Overview): GroupType {
  return protocolType === '' ? 'classic' : type;
}

function classicState({ state, classicPhase }: Overview): string {
  if (state !== 'reconciling') return consumerStates[state];
  return classicPhase === 'joining' ? 'PreparingRebalance' : 'CompletingRebalance';
}

function toListing(summary: GroupSummary) {
  const groupType = kafkaType(summary);
  const groupState =
    groupType === 'classic' ? classicState(summary) : consumerStates[summary.state];
  return { groupId: summary.group, protocolType: summary.protocolType, groupType, groupState };
}

/** Unlike Kafka, this describes every type of group, so that tools from before KIP-848 show them. */
function toClassicGroup(roster: GroupRoster): ClassicGroup {
  // During a classic rebalance, the protocol that selects each member's metadata may change.
  const hasProtocol =
    roster.type === 'classic' ? roster.state === 'stable' : roster.state !== 'empty';
  return {
    groupId: roster.group,
    groupState: classicState(roster),
    protocolType: roster.protocolType,
    protocolData: hasProtocol ? roster.assignor : '',
    members: roster.members.map((member) => ({
      ...identityOf(member),
      groupInstanceId: member.instanceId || null,
      ...(hasProtocol && {
        memberMetadata: member.opaque?.metadata ?? encodeSubscription(member.subscription.topics),
      }),
      memberAssignment: member.opaque?.assignment ?? encodeAssignment(member.owned),
    })),
  };
}

function toConsumerGroup(roster: GroupRoster): ConsumerGroup {
  // This error makes clients fall back to DescribeGroups.
  if (kafkaType(roster) !== 'consumer')
    throw new HighwaterError(
      'UNKNOWN_GROUP',
      `group "${roster.group}" does not use the consumer protocol`,
    );
  const toAssignment = (topics: MemberDescription['owned']) => ({
    topicPartitions: topics.map(({ topicId, topic, partitions }) => ({
      topicId,
      topicName: topic,
      partitions,
    })),
  });
  return {
    groupId: roster.group,
    groupState: consumerStates[roster.state],
    groupEpoch: roster.generation,
    assignmentEpoch: roster.generation,
    assignorName: roster.assignor,
    members: roster.members.map((member) => ({
      ...identityOf(member),
      instanceId: member.instanceId || null,
      memberEpoch: member.epoch,
      subscribedTopicNames: member.subscription.topics,
      subscribedTopicRegex: member.subscription.pattern || null,
      assignment: toAssignment(member.owned),
      targetAssignment: toAssignment(member.assigned),
      memberType: memberTypes[member.protocol],
    })),
  };
}

/** Kafka prints a host as Java does, with a leading slash. */
function identityOf({ memberId, clientId, clientHost }: MemberDescription) {
  return { memberId, clientId, clientHost: `/${clientHost}` };
}
