import { describe, expect, it } from 'vitest';
import { retentionStart, shouldRoll } from '../../../../broker/storage/core/log-policies.ts';

describe('shouldRoll', () => {
  it('rolls by size and by age, but never an empty segment', () => {
    const settings = { segmentBytes: 100, segmentMs: 1000 };
    const active = { bytes: 1, firstWriteMs: 1, firstTimestamp: -1 };
    const next = { bytes: 60, timestamp: -1, nowMs: 500 };
    const huge = { ...next, bytes: 500, nowMs: 9999 };
    expect(shouldRoll(settings, { ...active, bytes: 0, firstWriteMs: undefined }, huge)).toBe(
      false,
    );
    expect(shouldRoll(settings, { ...active, bytes: 40 }, next)).toBe(false);
    expect(shouldRoll(settings, { ...active, bytes: 41 }, next)).toBe(true);
    const late = { bytes: 1, timestamp: -1, nowMs: 1500 };
    expect(shouldRoll(settings, { ...active, firstWriteMs: 500 }, late)).toBe(true);
    expect(shouldRoll(settings, { ...active, firstWriteMs: 501 }, late)).toBe(false);
    // Without a write or a first timestamp, the age is unknown.
    expect(shouldRoll(settings, { ...active, firstWriteMs: undefined }, late)).toBe(false);
  });

  it('rolls by age less often as a log gains segments', () => {
    const settings = { segmentBytes: 100, segmentMs: 100 };
    const active = { bytes: 1, firstWriteMs: 0, firstTimestamp: -1 };
    const next = { bytes: 1, timestamp: -1, nowMs: 5_000 };
    expect([500, 501].map((count) => shouldRoll(settings, active, next, count))).toEqual([
      true,
      false,
    ]);
  });

  it('uses record timestamps for the age until the first write after loading', () => {
    const settings = { segmentBytes: 100, segmentMs: 1000 };
    const active = { bytes: 1, firstWriteMs: undefined, firstTimestamp: 50 };
    const next = { bytes: 1, nowMs: 1_000_000 };
    expect(shouldRoll(settings, active, { ...next, timestamp: 1049 })).toBe(false);
    expect(shouldRoll(settings, active, { ...next, timestamp: 1050 })).toBe(true);
    expect(shouldRoll(settings, active, { ...next, timestamp: -1 })).toBe(false);
    // After the first write, record timestamps no longer matter.
    const begun = { ...active, firstWriteMs: 999_999 };
    expect(shouldRoll(settings, begun, { ...next, timestamp: 900_000 })).toBe(false);
  });
});

describe('retentionStart', () => {
  it('never passes the high watermark or deletes the active segment by size', () => {
    const segments = [0, 10, 20].map((baseOffset) => ({
      baseOffset,
      endOffset: baseOffset + 10,
      bytes: 100,
      largestTimestamp: baseOffset,
    }));
    const input = { segments, highWatermark: 20, logStartOffset: 0, nowMs: 1000 };
    expect(retentionStart({ retentionMs: 10, retentionBytes: -1 }, input)).toBe(20);
    const all = { ...input, highWatermark: 30 };
    expect(retentionStart({ retentionMs: 10, retentionBytes: -1 }, all)).toBe(30);
    expect(retentionStart({ retentionMs: -1, retentionBytes: 0 }, all)).toBe(20);
    expect(retentionStart({ retentionMs: -1, retentionBytes: 150 }, all)).toBe(10);
    expect(retentionStart({ retentionMs: -1, retentionBytes: -1 }, all)).toBe(0);
  });
});
