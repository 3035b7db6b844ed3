/** Describes groups of every protocol in one form, so that each listener can show all of them. */

import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { protocolMetadata } from '../../coordinator/group/core/classic.ts';
import {
  consumerProtocolType,
  decodeAssignment,
  decodeSubscription,
} from '../../coordinator/group/core/consumer-protocol.ts';
import {
  type ClassicHead,
  type GroupPhase,
  type GroupState,
  type GroupType,
  groupPhase,
  groupType,
  type Member,
  memberCount,
  type Subscription,
} from '../../coordinator/group/core/group-state.ts';
import type { JoinRequest } from '../../coordinator/group/core/membership.ts';
import { pollEpochs } from '../../coordinator/group/core/polling.ts';
import type { GroupCoordinator } from '../../coordinator/group/group-coordinator.ts';
import { classicPartitions } from '../../coordinator/group/subscriptions.ts';
import { type AssignedPartitions, groupKeysByTopic } from './topic-partitions.ts';

export interface GroupSummary {
  readonly group: string;
  readonly type: GroupType;
  /** What the members coordinate. Empty for a group that has only ever had offsets. */
  readonly protocolType: string;
  readonly state: GroupPhase;
  readonly classicPhase: ClassicHead['phase'] | undefined;
  readonly members: number;
}

export interface GroupRoster extends Omit<GroupSummary, 'members'> {
  readonly generation: number;
  /** For a classic group, the protocol that its members chose. */
  readonly assignor: string;
  readonly members: readonly MemberDescription[];
}

export interface MemberDescription
  extends Pick<JoinRequest, 'memberId' | 'instanceId' | 'clientId'> {
  readonly clientHost: string;
  /** `consumer` is KIP-848. A mixed group has members of several protocols. */
  readonly protocol: 'classic' | 'consumer' | 'native';
  /** A KIP-848 member's epoch. For other members, the group's generation. */
  readonly epoch: number;
  /** Empty in a classic group. */
  readonly subscription: Subscription;
  /** The target assignment. It differs from `owned` during a rebalance. */
  readonly assigned: readonly AssignedPartitions[];
  readonly owned: readonly AssignedPartitions[];
  /** The bytes that a classic member and its leader sent. */
  readonly opaque?: { readonly metadata: Buffer; readonly assignment: Buffer };
}

export function summarizeGroup(state: GroupState): GroupSummary {
  return {
    group: state.group,
    type: groupType(state),
    protocolType: state.classic?.protocolType ?? (state.generation > 0 ? consumerProtocolType : ''),
    state: groupPhase(state),
    classicPhase: state.classic?.phase,
    members: memberCount(state),
  };
}

export function groupRoster(
  coordinator: GroupCoordinator,
  state: GroupState,
  image: MetadataImage,
): GroupRoster {
  const { group, generation } = state;
  const assignor = state.classic?.protocol ?? state.assignor;
  const members: MemberDescription[] = Array.from(state.members.values(), (member) => ({
    memberId: member.memberId,
    instanceId: member.instanceId,
    clientId: member.clientId,
    clientHost: member.polling?.clientHost ?? coordinator.remoteHostOf(group, member.memberId),
    epoch: member.polling?.isAway ? pollEpochs.away : (member.polling?.epoch ?? generation),
    protocol: protocolOf(member),
    subscription: member.subscription,
    assigned: groupKeysByTopic(image, member.target),
    owned: groupKeysByTopic(image, member.held.keys()),
  }));
  for (const member of state.classicMembers.values()) {
    const assigned = groupKeysByTopic(image, classicPartitions(state, member, image));
    members.push({
      memberId: member.memberId,
      instanceId: member.instanceId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      epoch: generation,
      protocol: 'classic',
      subscription: { topics: [], pattern: '' },
      assigned,
      owned: assigned,
      opaque: {
        metadata: protocolMetadata(member, assignor) ?? Buffer.alloc(0),
        assignment: member.assignment,
      },
    });
  }
  return { ...summarizeGroup(state), generation, assignor, members };
}

function protocolOf({ polling }: Member): MemberDescription['protocol'] {
  if (polling === undefined) return 'native';
  return polling.classic === undefined ? 'consumer' : 'classic';
}

/** Removes the topics that a client may not describe, and the opaque bytes that name one. */
export function restrictRoster(
  roster: GroupRoster,
  isVisible: (topic: string) => boolean,
): GroupRoster {
  const restrict = (partitions: readonly AssignedPartitions[]) =>
    partitions.filter(({ topic }) => isVisible(topic));
  const namesHiddenTopic = ({ opaque }: MemberDescription): boolean => {
    if (opaque === undefined || roster.protocolType !== consumerProtocolType) return false;
    const assigned = decodeAssignment(opaque.assignment)?.map(({ topic }) => topic) ?? [];
    return ![...assigned, ...(decodeSubscription(opaque.metadata) ?? [])].every(isVisible);
  };
  const members = roster.members.map((member) => ({
    ...member,
    subscription: {
      topics: member.subscription.topics.filter(isVisible),
      pattern: member.subscription.pattern,
    },
    assigned: restrict(member.assigned),
    owned: restrict(member.owned),
    ...(namesHiddenTopic(member) && {
      opaque: { metadata: Buffer.alloc(0), assignment: Buffer.alloc(0) },
    }),
  }));
  return { ...roster, members };
}
