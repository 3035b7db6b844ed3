/** ShareGroupHeartbeat and ShareGroupDescribe. */

import {
  shareGroupDescribeApi,
  shareGroupHeartbeatApi,
} from '../../../../proto/kafka/messages/share-groups.ts';
import type { ElementOf, RequestOf, ResponseOf } from '../../../../proto/kafka/schema.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import type { AssignedShareMember } from '../../../coordinator/group/share-groups.ts';
import { groupError, heartbeatError, kafkaError } from '../errors.ts';
import { groupOperations } from '../operations.ts';
import { servePerKey } from '../per-key.ts';
import type { KafkaContext, KafkaRouter } from '../router.ts';

type ShareGroup = ElementOf<ResponseOf<typeof shareGroupDescribeApi>['groups']>;

/** Assignments are not exclusive, so there is nothing to fence, and the epoch never advances. */
const epochs = { leave: -1, join: 0, joined: 1 } as const;

export function registerShareGroups(router: KafkaRouter, api: BrokerApi): void {
  router.register(shareGroupHeartbeatApi, {
    handle: (context, request) => heartbeat(api, context, request),
    fail: heartbeatError,
  });
  const failed = (groupId: string, error: HighwaterError): ShareGroup => ({
    groupId,
    ...groupError(error),
  });
  router.register(shareGroupDescribeApi, {
    async handle(context, { groupIds, includeAuthorizedOperations }) {
      const describe = async (name: string): Promise<ShareGroup> => ({
        ...toShareGroup(name, await api.queues.members(context, name)),
        ...(includeAuthorizedOperations && groupOperations(api.admission, context, name)),
      });
      return { groups: await servePerKey(context, groupIds, describe, failed) };
    },
    fail: (error, { groupIds }) => ({ groups: groupIds.map((name) => failed(name, error)) }),
  });
}

/** Every response has the whole assignment, so a lost response needs no recovery. */
async function heartbeat(
  { queueMembership }: BrokerApi,
  context: KafkaContext,
  {
    groupId,
    memberId,
    memberEpoch,
    subscribedTopicNames,
  }: RequestOf<typeof shareGroupHeartbeatApi>,
): Promise<ResponseOf<typeof shareGroupHeartbeatApi>> {
  const worker = { queue: groupId, memberId, clientId: context.clientId };
  if (memberEpoch < epochs.leave)
    return kafkaError(
      'INVALID_REQUEST',
      `invalid member epoch ${memberEpoch}; expected -1 or more`,
    );
  if (memberEpoch === epochs.leave)
    return (await queueMembership.leave(context, worker))
      ? { memberId, memberEpoch }
      : kafkaError('UNKNOWN_MEMBER_ID', `member "${memberId}" is not in the group`);
  if (memberEpoch !== epochs.join && memberEpoch !== epochs.joined)
    throw new HighwaterError(
      'FENCED_MEMBER_EPOCH',
      `member epoch ${memberEpoch} is not valid; rejoin with epoch 0`,
    );
  const { intervalMs, assigned } = await queueMembership.subscribe(context, worker, {
    topics: subscribedTopicNames ?? undefined,
    mayJoin: memberEpoch === epochs.join,
  });
  return {
    memberId,
    memberEpoch: epochs.joined,
    heartbeatIntervalMs: intervalMs,
    assignment: { topicPartitions: assigned },
  };
}

function toShareGroup(groupId: string, members: readonly AssignedShareMember[]): ShareGroup {
  return {
    groupId,
    groupState: members.length === 0 ? 'Empty' : 'Stable',
    groupEpoch: epochs.joined,
    assignmentEpoch: epochs.joined,
    assignorName: 'simple',
    members: members.map(({ memberId, clientId, clientHost, topics, assigned }) => ({
      memberId,
      memberEpoch: epochs.joined,
      clientId,
      clientHost: `/${clientHost}`,
      subscribedTopicNames: topics,
      assignment: {
        topicPartitions: assigned.map((entry) => ({ ...entry, topicName: entry.topic })),
      },
    })),
  };
}
