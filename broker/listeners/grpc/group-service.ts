/** Translates `GroupService` to the group API. */

import type * as wire from '../../../proto/generated/highwater/v1/group.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { MemberRequest, MemberResponse } from '../../api/group/member-stream.ts';
import type { MethodRouter } from './method-router.ts';

const defaultSessionTimeoutMs = 15_000;

export function registerGroupService(router: MethodRouter, { groups }: BrokerApi): void {
  router.unary(groupService.findCoordinator, (context, { group }) =>
    groups.findCoordinator(context, group),
  );
  router.stream(groupService.join, {
    open: groups.openSession.bind(groups),
    decode: decodeMemberMessage,
    encode: encodeMemberResponse,
  });
  router.unary(groupService.commitOffsets, async (context, request) => {
    // The field is unsigned, so a commit from outside the group leaves it at 0.
    const generation =
      request.memberId === '' && request.generation === 0 ? -1 : request.generation;
    return { results: await groups.commitOffsets(context, { ...request, generation }) };
  });
  router.unary(groupService.fetchOffsets, async (context, request) => {
    const partitions = request.partitions.length === 0 ? undefined : request.partitions;
    const offsets = await groups.fetchOffsets(context, {
      ...request,
      partitions,
      requireStable: request.allowUnstable !== true,
    });
    const unstable = offsets.find(({ isUnstable }) => isUnstable);
    // Like Java's consumer, ours starts where its options say if the committed offset is negative.
    if (unstable === undefined)
      return { offsets: offsets.filter(({ negativeOffset }) => negativeOffset === undefined) };
    const message = `the offset of ${unstable.topic}/${unstable.partition} is part of an unfinished transaction, which must end or time out first`;
    throw new HighwaterError('UNSTABLE_OFFSETS', message);
  });
  router.unary(groupService.listGroups, (context, request) => groups.list(context, request));
  router.unary(groupService.describeGroup, (context, { group }) => groups.describe(context, group));
  router.unary(groupService.deleteGroup, async (context, request) => {
    await groups.delete(context, request);
    return {};
  });
}

function decodeMemberMessage({ message }: wire.MemberMessage): MemberRequest | undefined {
  if (message === undefined) return undefined;
  if (message.kind === 'owned') return { kind: 'owned', ...message.value };
  if (message.kind === 'heartbeat') return { kind: 'heartbeat', ...message.value };
  if (message.kind !== 'hello') return { kind: message.kind };
  const { group, topics, topicPattern, sessionTimeoutMs, ...member } = message.value;
  const join = {
    ...member,
    subscription: { topics, pattern: topicPattern },
    sessionTimeoutMs: sessionTimeoutMs || defaultSessionTimeoutMs,
  };
  return { kind: 'join', group, join };
}

function encodeMemberResponse(response: MemberResponse): wire.CoordinatorMessage {
  if (response.kind === 'heartbeat') return { message: { kind: 'heartbeat', value: {} } };
  return { message: { kind: 'assignment', value: response } };
}
