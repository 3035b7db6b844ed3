import { describe, expect, it } from 'vitest';
import type { MetadataHistory } from './metadata-writer.ts';
import { auditMetadata, type LoggedChanges } from './quorum-audit.ts';

const clean = { lost: 0, doubled: 0, disordered: 0, forked: 0 };

function history(failures: readonly (readonly [string, number])[] = []): MetadataHistory {
  const created = ['w-25'];
  return { topic: 'w', topicId: 'id', set: [1, 2], created, failures: new Map(failures) };
}

function log(change: (times: Map<string, number>) => void = () => undefined): LoggedChanges {
  const times = new Map(['w', 'w-25', 'id 1', 'id 2'].map((key) => [key, 1] as const));
  change(times);
  const entries = new Map([...times.keys()].map((key, at) => [at + 1, key] as const));
  return { times, disordered: 0, entries };
}

function verdict(logs: readonly LoggedChanges[], written = history()): object {
  const { acknowledged, ...violations } = auditMetadata([written], logs);
  expect(acknowledged).toBe(4);
  return violations;
}

describe('audit of controller metadata logs', () => {
  it('passes when every log has each change exactly once', () => {
    expect(verdict([log(), log(), log()])).toEqual(clean);
  });

  it('tolerates a lagging minority', () => {
    const behind = log((times) => times.delete('id 2'));
    expect(verdict([behind, log(), log()])).toEqual(clean);
  });

  it('counts a change missing from a majority as lost', () => {
    const behind = log((times) => times.delete('id 2'));
    expect(verdict([behind, behind, log()])).toEqual({ ...clean, lost: 1 });
  });

  it('counts repeated log entries and TOPIC_EXISTS failures as duplicates', () => {
    const twice = log((times) => times.set('id 1', 2));
    expect(verdict([twice, log(), log()])).toEqual({ ...clean, doubled: 1 });
    const rejected = history([['TOPIC_EXISTS', 1]]);
    expect(verdict([log(), log(), log()], rejected)).toEqual({ ...clean, doubled: 1 });
  });

  it('detects divergent logs and reordered changes', () => {
    const entries = new Map([...log().entries, [2, 'other'] as const]);
    expect(verdict([{ ...log(), entries }, log(), log()])).toMatchObject({ forked: 4 });
    expect(verdict([{ ...log(), disordered: 3 }, log()])).toMatchObject({ disordered: 3 });
  });
});
