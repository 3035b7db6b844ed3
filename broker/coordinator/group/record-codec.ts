/**
 * Encodes the records of `__groups`. The key is a JSON array that identifies the entity, so that
 * compaction keeps the latest record of each. A null value is a tombstone.
 *
 * | key | value |
 * | --- | --- |
 * | `["g", group]` | head |
 * | `["m", group, member]` | member, of any protocol |
 * | `["w", group, member]` | how long coordinators have waited for the member |
 * | `["o", group, topic id, partition]` | committed offset |
 * | `["p", group, topic id, partition, producer id]` | offset in an unfinished transaction |
 */
import {
  type ClassicMemberState,
  GroupRecord as GroupRecordMessage,
  type MemberState,
  type PartitionKey as PartitionKeyMessage,
  type PendingOffset,
} from '../../../proto/generated/highwater/group/v1/records.ts';
import { copyUnpooled } from '../../../proto/model/buffer-retention.ts';
import { isUuid, type ProducerId, producerId, topicId } from '../../../proto/model/ids.ts';
import type { StoredRecord } from '../runtime/state-machine.ts';
import { isAssignor } from './core/assignors.ts';
import {
  type ClassicMember,
  classicPhases,
  type GroupRecord,
  type Member,
  type OffsetRecord,
  type Ownership,
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
} from './core/group-state.ts';

const version = 1;

export function encodeGroupRecord(record: GroupRecord): StoredRecord {
  switch (record.kind) {
    case 'head': {
      const { generation, assignor, classic } = record;
      return encodeValue(['g', record.group], {
        kind: 'head',
        value: { generation, assignor, classic },
      });
    }
    case 'head-removed':
      return encodeTombstone(['g', record.group]);
    case 'member': {
      const value = memberMessage(record.member);
      return encodeValue(['m', record.group, record.member.memberId], { kind: 'member', value });
    }
    case 'classic-member':
      return encodeValue(['m', record.group, record.member.memberId], {
        kind: 'classicMember',
        value: record.member,
      });
    case 'share-member':
      return encodeValue(['m', record.group, record.member.memberId], {
        kind: 'shareMember',
        value: record.member,
      });
    case 'wait':
      return encodeValue(['w', record.group, record.memberId], {
        kind: 'wait',
        value: record.wait,
      });
    case 'wait-removed':
      return encodeTombstone(['w', record.group, record.memberId]);
    case 'member-removed':
      return encodeTombstone(['m', record.group, record.memberId]);
    case 'offset':
      return encodeValue(offsetKey(record), {
        kind: 'offset',
        value: offsetMessage(record.offset),
      });
    case 'pending-offset': {
      const { writer, offset, order } = record;
      const value = { offset: offsetMessage(offset), producerEpoch: writer.producerEpoch, order };
      return encodeValue(offsetKey(record, writer.producerId), { kind: 'pendingOffset', value });
    }
    case 'pending-offset-removed':
      return encodeTombstone(offsetKey(record, record.producerId));
    case 'offset-removed':
      return encodeTombstone(offsetKey(record));
  }
}

/** Returns undefined for a record of a newer version or with a malformed key. */
export function decodeGroupRecord(
  key: Buffer | null,
  value: Buffer | null,
): GroupRecord | undefined {
  const parts = parseKey(key);
  const [kind, group, name, partition] = parts;
  if (group === undefined) return undefined;
  if (value === null) return decodeTombstone(parts);
  const message = GroupRecordMessage.decode(value);
  const { body } = message;
  if (message.version !== version || body === undefined) return undefined;
  switch (body.kind) {
    case 'head': {
      const { generation, assignor, classic } = body.value;
      if (kind !== 'g' || !isAssignor(assignor)) return undefined;
      if (classic === undefined) return { kind: 'head', group, generation, assignor };
      const phase = classicPhases.find((known) => known === classic.phase);
      return phase && { kind: 'head', group, generation, assignor, classic: { ...classic, phase } };
    }
    case 'shareMember':
      if (kind !== 'm' || name === undefined) return undefined;
      return { kind: 'share-member', group, member: { ...body.value, memberId: name } };
    case 'classicMember':
      if (kind !== 'm' || name === undefined) return undefined;
      return { kind: 'classic-member', group, member: toClassicMember(name, body.value) };
    case 'member':
      if (kind !== 'm' || name === undefined) return undefined;
      return { kind: 'member', group, member: toMember(name, body.value) };
    case 'wait':
      if (kind !== 'w' || name === undefined) return undefined;
      return { kind: 'wait', group, memberId: name, wait: body.value };
    case 'pendingOffset':
      return decodePendingOffset(parts, body.value);
    case 'offset': {
      const { position, metadata, committedAtMs } = body.value;
      const id = parsePartition(name, partition);
      if (kind !== 'o' || id === undefined || position === undefined) return undefined;
      return {
        kind: 'offset',
        group,
        partition: id,
        offset: { ...position, metadata, committedAtMs },
      };
    }
  }
}

function encodeValue(key: readonly unknown[], body: GroupRecordMessage['body']): StoredRecord {
  const value = Buffer.concat(GroupRecordMessage.encode({ version, body }));
  return { key: Buffer.from(JSON.stringify(key)), value };
}

function encodeTombstone(key: readonly unknown[]): StoredRecord {
  return { key: Buffer.from(JSON.stringify(key)), value: null };
}

function offsetKey(
  record: { readonly group: string; readonly partition: PartitionKey },
  pendingFor?: ProducerId,
): string[] {
  const { topicId: id, partition } = parsePartitionKey(record.partition);
  const parts = [record.group, id, String(partition)];
  return pendingFor === undefined ? ['o', ...parts] : ['p', ...parts, String(pendingFor)];
}

function offsetMessage({ offset, leaderEpoch, metadata, committedAtMs }: OffsetRecord) {
  return { position: { offset, leaderEpoch }, metadata, committedAtMs };
}

function decodePendingOffset(
  parts: readonly string[],
  { offset, producerEpoch, order }: PendingOffset,
): GroupRecord | undefined {
  const key = decodeTombstone(parts);
  if (key?.kind !== 'pending-offset-removed' || offset?.position === undefined) return undefined;
  const { position, metadata, committedAtMs } = offset;
  const writer = { producerId: key.producerId, producerEpoch };
  return {
    kind: 'pending-offset',
    group: key.group,
    partition: key.partition,
    writer,
    order,
    offset: { ...position, metadata, committedAtMs },
  };
}

function decodeTombstone([kind, group, name, partition, producer = '']: readonly string[]):
  | GroupRecord
  | undefined {
  if (group === undefined) return undefined;
  if (kind === 'g') return { kind: 'head-removed', group };
  if (name === undefined) return undefined;
  if (kind === 'w') return { kind: 'wait-removed', group, memberId: name };
  if (kind === 'm') return { kind: 'member-removed', group, memberId: name };
  const id = parsePartition(name, partition);
  if (
    kind === 'p' &&
    id !== undefined &&
    /^\d{1,16}$/.test(producer) &&
    Number.isSafeInteger(Number(producer))
  )
    return {
      kind: 'pending-offset-removed',
      group,
      partition: id,
      producerId: producerId(Number(producer)),
    };
  if (kind !== 'o' || id === undefined) return undefined;
  return { kind: 'offset-removed', group, partition: id };
}

function parseKey(key: Buffer | null): readonly string[] {
  try {
    const parts: unknown = JSON.parse(key?.toString() ?? '');
    return Array.isArray(parts) && parts.every((part) => typeof part === 'string') ? parts : [];
  } catch {
    return [];
  }
}

function parsePartition(
  id: string | undefined,
  partition: string | undefined,
): PartitionKey | undefined {
  if (id === undefined || partition === undefined) return undefined;
  return isUuid(id) && /^\d{1,9}$/.test(partition)
    ? partitionKey(topicId(id), Number(partition))
    : undefined;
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
