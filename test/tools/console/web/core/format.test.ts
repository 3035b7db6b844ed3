import { describe, expect, it } from 'vitest';
import { formatGroupLag } from '../../../../../tools/console/web/core/format.ts';

describe('formatGroupLag', () => {
  it('distinguishes unknown lag from zero lag', () => {
    expect(formatGroupLag(['2', '1000'])).toBe('1,002 records behind');
    expect(formatGroupLag(['2', null])).toBe('at least 2 records behind');
    expect(formatGroupLag(['0', null])).toBe('lag unknown');
    expect(formatGroupLag([])).toBe('nothing committed');
  });
});
