/** Estimates the heap that a group takes, including its members' sessions. Its owner is charged for it. */

import { textBytes, totalTextBytes } from '../../../../proto/model/limits/client-state.ts';
import type {
  ClassicHead,
  ClassicMember,
  GroupRecord,
  GroupState,
  Member,
  OffsetRecord,
  ShareMember,
} from './group-state.ts';

/** A partition in a member's target. This includes holding it, so that a handover needs no room. */
const assignedPartitionBytes = 288;

const fixedBytes = {
  // Includes the names of the owner and, in a classic group, of the leader.
  group: 2_560,
  member: 2_048,
  pattern: 8_192,
  protocol: 320,
  revokedPartition: 176,
  /** A worker's rank among the subscribers of a topic. */
  sharedTopic: 256,
  offset: 224,
  pendingOffset: 384,
};

export function emptyGroupBytes(group: string): number {
  return fixedBytes.group + textBytes(group);
}

/** The room that a group needs to go from `current` to `wanted` partitions, and commit their offsets. */
export function expansionBytes({ offsets }: GroupState, current: number, wanted: number): number {
  const newOffsets = Math.max(0, wanted - Math.max(current, offsets.size));
  return (wanted - current) * assignedPartitionBytes + newOffsets * fixedBytes.offset;
}

/** How much a record adds to a group, to which it has not been applied yet. */
export function addedBytes(group: GroupState, record: GroupRecord): number {
  switch (record.kind) {
    case 'head':
      return headBytes(record.classic) - headBytes(group.classic);
    case 'member':
    case 'classic-member':
    case 'share-member':
      return memberBytes(record.member) - currentMemberBytes(group, record.member.memberId);
    case 'member-removed':
      return -currentMemberBytes(group, record.memberId);
    case 'offset':
      return offsetBytes(record.offset) - offsetBytes(group.offsets.get(record.partition));
    case 'offset-removed':
      return -offsetBytes(group.offsets.get(record.partition));
    case 'pending-offset': {
      const pending = group.pendingOffsets.get(record.writer.producerId);
      return pendingBytes(record) - pendingBytes(pending?.offsets.get(record.partition));
    }
    case 'pending-offset-removed':
      return -pendingBytes(
        group.pendingOffsets.get(record.producerId)?.offsets.get(record.partition),
      );
    case 'head-removed':
    case 'owner':
    case 'wait':
    case 'wait-removed':
      return 0;
  }
}

/** How much a decision adds. A conversion between protocols may write a member twice. */
export function totalAddedBytes(group: GroupState, records: readonly GroupRecord[]): number {
  let bytes = 0;
  const byMember = new Map<string | undefined, number>();
  for (const record of records) {
    const added = addedBytes(group, record);
    if (record.kind === 'head') byMember.set(undefined, added);
    else if (record.kind === 'member-removed') byMember.set(record.memberId, added);
    else if ('member' in record) byMember.set(record.member.memberId, added);
    else bytes += added;
  }
  for (const added of byMember.values()) bytes += added;
  return bytes;
}

function headBytes(head: ClassicHead | undefined): number {
  return head === undefined ? 0 : textBytes(head.protocolType) + textBytes(head.protocol);
}

function offsetBytes(offset: OffsetRecord | undefined): number {
  return offset === undefined ? 0 : fixedBytes.offset + textBytes(offset.metadata);
}

/** More than the offset that it becomes, so that ending a transaction never adds bytes. */
function pendingBytes(pending: { readonly offset: OffsetRecord } | undefined): number {
  return pending === undefined ? 0 : fixedBytes.pendingOffset + offsetBytes(pending.offset);
}

function currentMemberBytes(group: GroupState, memberId: string): number {
  const member =
    group.members.get(memberId) ??
    group.classicMembers.get(memberId) ??
    group.shareMembers.get(memberId);
  return member === undefined ? 0 : memberBytes(member);
}

function memberBytes(member: Member | ClassicMember | ShareMember): number {
  // A member's ID is also the key of its session.
  let bytes = fixedBytes.member + 2 * textBytes(member.memberId) + textBytes(member.clientId);
  if ('topics' in member)
    return bytes + totalTextBytes(member.topics) + member.topics.length * fixedBytes.sharedTopic;
  bytes += textBytes(member.instanceId);
  if ('subscription' in member) return bytes + assignedMemberBytes(member);
  for (const { name, metadata } of member.protocols)
    bytes += fixedBytes.protocol + textBytes(name) + metadata.length;
  return bytes + member.assignment.length;
}

function assignedMemberBytes({ subscription, held, target, polling }: Member): number {
  const { topics, pattern, subscriber } = subscription;
  let bytes =
    target.size * assignedPartitionBytes +
    totalTextBytes(topics) +
    totalTextBytes(polling?.classic?.protocols ?? []);
  if (pattern !== '') bytes += fixedBytes.pattern + totalTextBytes(subscriber?.roles ?? []);
  for (const key of held.keys()) if (!target.has(key)) bytes += fixedBytes.revokedPartition;
  return bytes;
}
