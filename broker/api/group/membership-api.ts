/**
 * Group membership by request and response, for Kafka's classic and consumer (KIP-848) protocols.
 * Native members use a `MemberStream` instead.
 */

import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { copyUnpooled } from '../../../proto/model/primitives/buffer-retention.ts';
import type { Random } from '../../../proto/runtime/random.ts';
import type { ClassicView } from '../../coordinator/group/classic-groups.ts';
import type { ClassicCaller } from '../../coordinator/group/classic-members.ts';
import type {
  ClassicJoin,
  ClassicSender,
  ClassicSync,
} from '../../coordinator/group/core/classic.ts';
import { maxMembers } from '../../coordinator/group/core/membership.ts';
import { type Poll, pollEpochs } from '../../coordinator/group/core/polling.ts';
import type {
  GroupCoordinator,
  MemberRef,
  PollResult,
} from '../../coordinator/group/group-coordinator.ts';
import { checkClientName, checkGroupName } from '../admission.ts';
import { type RequestContext, remoteHostOf } from '../request.ts';
import type { GroupApiOptions } from './group-api.ts';
import { subscriberOf } from './member-stream.ts';
import { groupKeysByTopic, type TopicPartitions, toPartitionKeys } from './topic-partitions.ts';

export interface MembershipApiOptions
  extends Pick<GroupApiOptions, 'admission' | 'groupCoordinators' | 'metadata'> {
  readonly random: Random;
}

/** An empty member ID asks for a new one. */
export interface ClassicJoinRequest extends Omit<ClassicJoin, 'isNew' | 'clientHost'> {
  /** Whether the client understands MEMBER_ID_REQUIRED, whose `memberId` detail is its new ID. */
  readonly canRetryWithId: boolean;
}

/** An empty member ID in the first heartbeat asks for a new one. */
export interface PollRequest extends Omit<Poll, 'clientHost' | 'owned' | 'subscriber'> {
  readonly owned: readonly TopicPartitions[] | undefined;
}

export interface PollResponse extends Omit<PollResult, 'assigned'> {
  readonly memberId: string;
  /** Undefined if the member already has its assignment. */
  readonly assigned: readonly TopicPartitions[] | undefined;
}

export class MembershipApi {
  readonly #options: MembershipApiOptions;

  constructor(options: MembershipApiOptions) {
    this.#options = options;
  }

  /** Joins as a classic member. In a classic group, this waits for all members to join or time out. */
  async join(
    context: RequestContext,
    group: string,
    { canRetryWithId, ...request }: ClassicJoinRequest,
  ): Promise<ClassicView> {
    this.#authorize(context, group);
    // kafkajs reports a crash if it joins during a load, as a cluster's first consumer always would.
    await this.#options.groupCoordinators.waitForLoad(group, context.signal);
    const { classic } = this.#coordinator(context, group);
    checkClientName('instance ID', request.instanceId, 0);
    checkClientName('protocol type', request.protocolType, 0);
    const clientId = printableClientId(request.clientId);
    const isNew = request.memberId === '';
    const memberId = isNew
      ? `${request.instanceId || clientId}-${this.#options.random.uuid()}`
      : request.memberId;
    if (isNew && canRetryWithId && request.instanceId === '') {
      classic.issueId(group, memberId);
      throw new HighwaterError('MEMBER_ID_REQUIRED', `join again with member ID "${memberId}"`, {
        details: { memberId },
      });
    }
    const protocols = request.protocols.map(({ name, metadata }) => {
      checkClientName('protocol name', name, 0);
      // The group outlives the request buffer.
      return { name, metadata: copyUnpooled(metadata) };
    });
    const view = await classic.join(
      group,
      {
        ...request,
        memberId,
        isNew,
        clientId,
        protocols,
        clientHost: remoteHostOf(context),
      },
      this.#classicCaller(context),
    );
    // The right may have been revoked during the wait.
    this.#authorize(context, group);
    return view;
  }

  /** Resolves to a classic member's assignment, once the leader has sent it. */
  async sync(context: RequestContext, group: string, request: ClassicSync): Promise<ClassicView> {
    const { classic } = this.#coordinator(context, group);
    const view = await classic.sync(group, request, this.#classicCaller(context));
    this.#authorize(context, group);
    return view;
  }

  /** Extends a classic member's session. Fails with REBALANCE_IN_PROGRESS if it must rejoin. */
  async heartbeat(context: RequestContext, group: string, sender: ClassicSender): Promise<void> {
    return this.#coordinator(context, group).classic.heartbeat(group, sender);
  }

  /** Removes members of any protocol. Resolves to one error code per member, undefined on success. */
  async remove(
    context: RequestContext,
    group: string,
    members: readonly MemberRef[],
  ): Promise<(ErrorCode | undefined)[]> {
    if (members.length > maxMembers)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `the request lists ${members.length} members; expected at most ${maxMembers}`,
      );
    return this.#coordinator(context, group).removeMembers(group, members);
  }

  /** Handles a KIP-848 heartbeat. */
  async poll(context: RequestContext, group: string, request: PollRequest): Promise<PollResponse> {
    const { metadata, random } = this.#options;
    const coordinator = this.#coordinator(context, group);
    this.#authorizeTopics(context, request.topics ?? []);
    const memberId =
      request.memberId === '' && request.epoch === pollEpochs.join
        ? random.uuid()
        : request.memberId;
    checkClientName('member ID', memberId, 1);
    checkClientName('instance ID', request.instanceId, 0);
    const { assigned, ...result } = await coordinator.poll(
      group,
      {
        ...request,
        memberId,
        clientId: printableClientId(request.clientId),
        clientHost: remoteHostOf(context),
        subscriber: request.pattern ? subscriberOf(context) : undefined,
        topics: request.topics && [...new Set(request.topics)].sort(),
        owned: request.owned && toPartitionKeys(metadata.image, request.owned),
      },
      context.principal.name,
    );
    return {
      ...result,
      memberId,
      assigned: assigned && groupKeysByTopic(metadata.image, assigned),
    };
  }

  #classicCaller(context: RequestContext): ClassicCaller {
    return {
      principal: context.principal.name,
      authorizeTopics: (topics) => this.#authorizeTopics(context, topics),
    };
  }

  #authorize(context: RequestContext, group: string): void {
    checkGroupName(group);
    this.#options.admission.authorize(context, 'read', { kind: 'group', name: group });
  }

  #authorizeTopics(context: RequestContext, topics: readonly string[]): void {
    for (const name of topics)
      this.#options.admission.authorize(context, 'describe', { kind: 'topic', name });
  }

  #coordinator(context: RequestContext, group: string): GroupCoordinator {
    this.#authorize(context, group);
    return this.#options.groupCoordinators.of(group);
  }
}

/** Kafka allows any client ID. It is only a label here, so it is tidied instead of rejected. */
export function printableClientId(clientId: string): string {
  return Buffer.from(clientId)
    .toString('utf8', 0, limits.maxClientIdBytes)
    .replace(/\p{Cc}/gu, '?');
}
