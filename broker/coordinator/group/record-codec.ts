/**
 * Encodes the records of `__groups`. The key identifies the entity, so that compaction keeps the latest
 * record of each. A null value is a tombstone.
 */

import {
  type ClassicMemberState,
  type CommittedOffset,
  GroupRecordKey,
  GroupRecord as GroupRecordMessage,
  type MemberState,
  type PartitionKey as PartitionKeyMessage,
} from '../../../proto/generated/highwater/group/v1/records.ts';
import {
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
  partitionNumber,
  producerId,
  type TopicId,
} from '../../../proto/model/ids.ts';
import { anonymousName } from '../../../proto/model/limits/client-state.ts';
import { copyUnpooled } from '../../../proto/model/primitives/buffer-retention.ts';
import { encodeStored } from '../../../proto/model/primitives/stored.ts';
import type { StoredRecord } from '../runtime/state-machine.ts';
import { isAssignor } from './core/assignors.ts';
import {
  type ClassicMember,
  classicPhases,
  type GroupRecord,
  type Member,
  type OffsetRecord,
  type Ownership,
} from './core/group-state.ts';

const version = 1;

const emptyKey = {
  memberId: '',
  topicId: '' as TopicId,
  partition: partitionNumber(0),
  producerId: producerId(0),
};

type Body = GroupRecordMessage['body'];

export function encodeGroupRecord(record: GroupRecord): StoredRecord {
  const body = bodyOf(record);
  return {
    key: encodeStored(GroupRecordKey, { ...emptyKey, group: record.group, ...keyOf(record) }),
    value: body === undefined ? null : encodeStored(GroupRecordMessage, { version, body }),
  };
}

/** Returns undefined for a record that this version does not understand. */
export function decodeGroupRecord(
  key: Buffer | null,
  value: Buffer | null,
): GroupRecord | undefined {
  if (key === null) return undefined;
  const id = GroupRecordKey.decode(key);
  if (value === null) return toTombstone(id);
  const message = GroupRecordMessage.decode(value);
  const record = message.version === version ? toRecord(id, message.body) : undefined;
  return record !== undefined && keyOf(record).kind === id.kind ? record : undefined;
}

function keyOf(record: GroupRecord): Pick<GroupRecordKey, 'kind'> & Partial<typeof emptyKey> {
  switch (record.kind) {
    case 'head':
    case 'head-removed':
      return { kind: 'head' };
    case 'owner':
      return { kind: 'owner' };
    case 'member':
    case 'classic-member':
    case 'share-member':
      return { kind: 'member', memberId: record.member.memberId };
    case 'member-removed':
      return { kind: 'member', memberId: record.memberId };
    case 'wait':
    case 'wait-removed':
      return { kind: 'wait', memberId: record.memberId };
    case 'offset':
    case 'offset-removed':
      return { kind: 'offset', ...parsePartitionKey(record.partition) };
    case 'pending-offset':
    case 'pending-offset-removed':
      return {
        kind: 'pending-offset',
        ...parsePartitionKey(record.partition),
        producerId: (record.kind === 'pending-offset' ? record.writer : record).producerId,
      };
  }
}

function bodyOf(record: GroupRecord): Body {
  switch (record.kind) {
    case 'head':
      return { kind: 'head', value: record };
    case 'owner':
      return record.owner === anonymousName ? undefined : { kind: 'owner', value: record };
    case 'member':
      return { kind: 'member', value: memberMessage(record.member) };
    case 'classic-member':
      return { kind: 'classicMember', value: record.member };
    case 'share-member':
      return { kind: 'shareMember', value: record.member };
    case 'wait':
      return { kind: 'wait', value: record.wait };
    case 'offset':
      return { kind: 'offset', value: offsetMessage(record.offset) };
    case 'pending-offset': {
      const { writer, offset, order } = record;
      const value = { offset: offsetMessage(offset), producerEpoch: writer.producerEpoch, order };
      return { kind: 'pendingOffset', value };
    }
    case 'head-removed':
    case 'member-removed':
    case 'wait-removed':
    case 'offset-removed':
    case 'pending-offset-removed':
      return undefined;
  }
}

function toRecord(key: GroupRecordKey, body: Body): GroupRecord | undefined {
  if (body === undefined) return undefined;
  const { group, memberId } = key;
  switch (body.kind) {
    case 'head': {
      const { assignor, classic, ...head } = body.value;
      if (!isAssignor(assignor)) return undefined;
      if (classic === undefined) return { kind: 'head', group, ...head, assignor };
      const phase = classicPhases.find((known) => known === classic.phase);
      return phase && { kind: 'head', group, ...head, assignor, classic: { ...classic, phase } };
    }
    case 'owner':
      return { kind: 'owner', group, ...body.value };
    case 'shareMember':
      return { kind: 'share-member', group, member: { ...body.value, memberId } };
    case 'classicMember':
      return { kind: 'classic-member', group, member: toClassicMember(memberId, body.value) };
    case 'member':
      return { kind: 'member', group, member: toMember(memberId, body.value) };
    case 'wait':
      return { kind: 'wait', group, memberId, wait: body.value };
    case 'offset': {
      const offset = toOffset(body.value);
      return offset && { kind: 'offset', group, partition: toPartitionKey(key), offset };
    }
    case 'pendingOffset': {
      const { producerEpoch, order } = body.value;
      const offset = body.value.offset && toOffset(body.value.offset);
      const writer = { producerId: key.producerId, producerEpoch };
      const partition = toPartitionKey(key);
      return offset && { kind: 'pending-offset', group, partition, writer, order, offset };
    }
  }
}

function toTombstone(key: GroupRecordKey): GroupRecord | undefined {
  const { group, memberId } = key;
  switch (key.kind) {
    case 'head':
      return { kind: 'head-removed', group };
    case 'owner':
      return { kind: 'owner', group, owner: anonymousName };
    case 'member':
      return { kind: 'member-removed', group, memberId };
    case 'wait':
      return { kind: 'wait-removed', group, memberId };
    case 'offset':
      return { kind: 'offset-removed', group, partition: toPartitionKey(key) };
    case 'pending-offset': {
      const partition = toPartitionKey(key);
      return { kind: 'pending-offset-removed', group, partition, producerId: key.producerId };
    }
    case 'unspecified':
      return undefined;
  }
}

function offsetMessage(record: OffsetRecord): CommittedOffset {
  const { negativeOffset, metadata, committedAtMs, retentionMs } = record;
  return { position: record, negativeOffset, metadata, committedAtMs, retentionMs };
}

function toOffset(stored: CommittedOffset): OffsetRecord | undefined {
  const { position, negativeOffset, metadata, committedAtMs, retentionMs } = stored;
  if (position === undefined) return undefined;
  const { offset, leaderEpoch } = position;
  return { offset, negativeOffset, leaderEpoch, metadata, committedAtMs, retentionMs };
}

function memberMessage(member: Member) {
  const { instanceId, clientId, subscription, sessionTimeoutMs } = member;
  return {
    instanceId,
    clientId,
    topics: subscription.topics,
    topicPattern: subscription.pattern,
    subscriber: subscription.subscriber,
    sessionTimeoutMs,
    held: Array.from(member.held, ([key, { assignedGeneration, revoked }]) => ({
      partition: parsePartitionKey(key),
      assignedGeneration,
      ...(revoked === undefined ? {} : { revoked }),
    })),
    target: Array.from(member.target, parsePartitionKey),
    polling: member.polling,
  };
}

function toMember(name: string, stored: MemberState): Member {
  const { instanceId, clientId, topics, topicPattern, sessionTimeoutMs } = stored;
  return {
    memberId: name,
    instanceId,
    clientId,
    subscription: { topics, pattern: topicPattern, subscriber: stored.subscriber },
    sessionTimeoutMs,
    held: new Map(
      stored.held.flatMap(
        ({ partition: id, assignedGeneration, revoked }): [PartitionKey, Ownership][] =>
          id === undefined ? [] : [[toPartitionKey(id), { assignedGeneration, revoked }]],
      ),
    ),
    target: new Set(stored.target.map(toPartitionKey)),
    polling: stored.polling,
  };
}

/** Copies the opaque bytes, which would otherwise retain the whole buffer read from the log. */
function toClassicMember(memberId: string, stored: ClassicMemberState): ClassicMember {
  const protocols = stored.protocols.map(({ name, metadata }) => ({
    name,
    metadata: copyUnpooled(metadata),
  }));
  return { ...stored, memberId, protocols, assignment: copyUnpooled(stored.assignment) };
}

function toPartitionKey(id: PartitionKeyMessage): PartitionKey {
  return partitionKey(id.topicId, id.partition);
}
