import { describe, it } from 'vitest';
import { repairRules } from './repair-rules.ts';

describe('automatic repair', () => {
  it.each(Object.entries(repairRules))('%s', (_, check) => check());
});
