import { describe, expect, it } from 'vitest';
import { degradationRules } from './degradation-rules.ts';

describe('degraded brokers', () => {
  it.each(Object.entries(degradationRules))('%s', (_, check) => {
    expect(check).not.toThrow();
  });
});
