/** JoinGroup, SyncGroup, Heartbeat and LeaveGroup of the classic protocol, and KIP-848's heartbeat. */

import {
  consumerGroupHeartbeatApi,
  heartbeatApi,
  joinGroupApi,
  leaveGroupApi,
  syncGroupApi,
} from '../../../proto/kafka/messages/groups.ts';
import type { RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { MembershipApi } from '../../api/group/membership-api.ts';
import { type ClassicSender, protocolMetadata } from '../../coordinator/group/core/classic.ts';
import { groupError, groupErrorCode, heartbeatError, kafkaError } from './errors.ts';
import { toTopicPartitions } from './group-offsets.ts';
import { toTopicRef } from './partitions.ts';
import type { KafkaContext, KafkaRouter } from './router.ts';

/** A backstop only: the group's rebalance timeout, which other members also set, ends the wait. */
const maxRebalanceWaitMs = 3_600_000;
/** The first version of JoinGroup or LeaveGroup with each feature. */
const since = { memberIdRequired: 4, skipAssignment: 9, batchedLeave: 3 };

export function registerGroupMembership(router: KafkaRouter, { membership }: BrokerApi): void {
  router.register(joinGroupApi, {
    handle: (context, request) => joinGroup(membership, context, request),
    fail: (error, { memberId }) => ({
      ...groupError(error),
      protocolName: '',
      memberId: error.details['memberId'] ?? memberId,
    }),
    timeoutMs: () => maxRebalanceWaitMs,
  });
  router.register(syncGroupApi, {
    async handle(context, request) {
      const { protocolType, protocol, assignment } = await membership.sync(
        context,
        request.groupId,
        {
          ...senderOf(request),
          protocolType: request.protocolType ?? undefined,
          protocol: request.protocolName ?? undefined,
          assignments: new Map(
            request.assignments.map((entry) => [entry.memberId, entry.assignment]),
          ),
        },
      );
      return { protocolType, protocolName: protocol, assignment };
    },
    fail: groupError,
    timeoutMs: () => maxRebalanceWaitMs,
  });
  router.register(heartbeatApi, {
    async handle(context, request) {
      await membership.heartbeat(context, request.groupId, senderOf(request));
      return {};
    },
    fail: groupError,
  });
  router.register(leaveGroupApi, {
    async handle(context, { groupId, memberId, members }) {
      if (context.version < since.batchedLeave) {
        const [code] = await membership.remove(context, groupId, [{ memberId, instanceId: '' }]);
        return { errorCode: groupErrorCode(code) };
      }
      const refs = members.map((entry) => ({
        memberId: entry.memberId,
        instanceId: entry.groupInstanceId ?? '',
      }));
      const codes = await membership.remove(context, groupId, refs);
      return {
        members: members.map((entry, index) => ({
          ...entry,
          errorCode: groupErrorCode(codes[index]),
        })),
      };
    },
    fail: groupError,
  });
  router.register(consumerGroupHeartbeatApi, {
    handle: (context, request) => consumerHeartbeat(membership, context, request),
    fail: heartbeatError,
  });
}

function senderOf(request: RequestOf<typeof heartbeatApi>): ClassicSender {
  return {
    memberId: request.memberId,
    instanceId: request.groupInstanceId ?? '',
    generation: request.generationId,
  };
}

async function joinGroup(
  membership: MembershipApi,
  context: KafkaContext,
  request: RequestOf<typeof joinGroupApi>,
): Promise<ResponseOf<typeof joinGroupApi>> {
  const { sessionTimeoutMs, rebalanceTimeoutMs, protocolType, protocols } = request;
  const view = await membership.join(context, request.groupId, {
    memberId: request.memberId,
    instanceId: request.groupInstanceId ?? '',
    clientId: context.clientId,
    sessionTimeoutMs,
    rebalanceTimeoutMs: rebalanceTimeoutMs > 0 ? rebalanceTimeoutMs : sessionTimeoutMs,
    protocolType,
    protocols,
    canRetryWithId: context.version >= since.memberIdRequired,
  });
  const response = {
    generationId: view.generation,
    protocolType,
    protocolName: view.protocol,
    memberId: view.memberId,
  };
  // A restarted static leader must not compute an assignment, since nobody would fetch it
  // (KIP-814). An older client can only be stopped by naming another leader.
  const skipAssignment = view.isAssigned && view.leader === view.memberId;
  if (skipAssignment && context.version < since.skipAssignment)
    return { ...response, leader: `former-${view.leader}` };
  const members = view.members.map((member) => ({
    memberId: member.memberId,
    groupInstanceId: member.instanceId || null,
    metadata: protocolMetadata(member, view.protocol),
  }));
  return { ...response, leader: view.leader, skipAssignment, members };
}

async function consumerHeartbeat(
  membership: MembershipApi,
  context: KafkaContext,
  request: RequestOf<typeof consumerGroupHeartbeatApi>,
): Promise<ResponseOf<typeof consumerGroupHeartbeatApi>> {
  if (request.instanceId === '')
    return kafkaError('INVALID_REQUEST', 'the instance ID is empty; set a name or leave it unset');
  const { memberId, epoch, intervalMs, assigned } = await membership.poll(
    context,
    request.groupId,
    {
      memberId: request.memberId,
      instanceId: request.instanceId ?? '',
      epoch: request.memberEpoch,
      clientId: context.clientId,
      rebalanceTimeoutMs: request.rebalanceTimeoutMs < 0 ? undefined : request.rebalanceTimeoutMs,
      topics: request.subscribedTopicNames ?? undefined,
      pattern: request.subscribedTopicRegex ?? undefined,
      assignor: request.serverAssignor ?? undefined,
      owned: request.topicPartitions?.map(({ topicId, partitions }) =>
        toTopicPartitions(toTopicRef('', topicId), partitions),
      ),
    },
  );
  return {
    memberId,
    memberEpoch: epoch,
    heartbeatIntervalMs: intervalMs,
    assignment: assigned && { topicPartitions: assigned },
  };
}
