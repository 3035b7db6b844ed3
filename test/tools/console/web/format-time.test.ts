import { describe, expect, it } from 'vitest';
import { formatTime } from '../../../../tools/console/web/format-time.ts';

describe('formatTime', () => {
  it('includes the date only when the time is not today', () => {
    const at = new Date(2026, 2, 4, 5, 6, 7, 8).getTime();
    expect(formatTime(at, at + 3_600_000)).toBe('05:06:07.008');
    expect(formatTime(at, at + 86_400_000)).toBe('2026-03-04 05:06:07.008');
  });
});
