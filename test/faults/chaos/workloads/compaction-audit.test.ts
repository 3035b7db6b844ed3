import { describe, expect, it } from 'vitest';
import { auditTable } from './compaction-audit.ts';

const first = { key: 'a', value: 'old', offset: 0 };
const update = { key: 'a', value: 'new', offset: 1 };
const tombstone = { key: 'a', value: null, offset: 1 };

describe('the audit of a compacted log', () => {
  it('accepts a log that has lost replaced values and expired tombstones', () => {
    expect(auditTable([first, update], [update])).toEqual([]);
    expect(auditTable([first, tombstone], [])).toEqual([]);
  });

  it('accepts the value of an unacknowledged write only after the last acknowledged one', () => {
    const unknown = { key: 'a', value: 'maybe' };
    expect(auditTable([unknown, update], [{ ...unknown, offset: 2 }])).toEqual([]);
    expect(auditTable([unknown, update], [{ ...unknown, offset: 0 }])).toHaveLength(1);
  });

  it('finds a lost key, and a deleted key that has come back', () => {
    expect(auditTable([first], [])).toEqual(['a is missing, but was last written at offset 0']);
    expect(auditTable([first, tombstone], [first])).toEqual([
      'a has the value of offset 0, but was last deleted at offset 1',
    ]);
  });
});
