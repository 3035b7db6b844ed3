import { describe, expect, it } from 'vitest';
import { readinessCases } from './readiness-cases.ts';

describe('readiness of a starting node', () => {
  it.each(Object.entries(readinessCases))('%s', (_, check) => expect(check).not.toThrow());
});
