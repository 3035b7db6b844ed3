import { describe, expect, it } from 'vitest';
import type { GroupRecord } from '../../../../broker/coordinator/group/core/group-state.ts';
import {
  decodeGroupRecord,
  encodeGroupRecord,
} from '../../../../broker/coordinator/group/record-codec.ts';
import { partitionKey } from '../../../../proto/model/ids.ts';
import { topicIdFor } from './group-builders.ts';

describe('group record codec', () => {
  it('round-trips a member with more partitions than a client request may list', () => {
    const keys = Array.from({ length: 20_001 }, (_, at) => partitionKey(topicIdFor('a'), at));
    const record: GroupRecord = {
      kind: 'member',
      group: 'g',
      member: {
        memberId: 'm',
        instanceId: '',
        clientId: '',
        subscription: { topics: ['a'], pattern: '' },
        sessionTimeoutMs: 10_000,
        held: new Map(keys.map((key) => [key, { assignedGeneration: 1, revoked: undefined }])),
        target: new Set(keys),
      },
    };
    const { key, value } = encodeGroupRecord(record);
    const read = decodeGroupRecord(key, value);
    expect(read?.kind === 'member' && read.member.held.size).toBe(keys.length);
  });
});
