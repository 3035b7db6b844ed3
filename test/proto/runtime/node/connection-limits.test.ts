import { describe, it } from 'vitest';
import { connectionRules } from './connection-rules.ts';

describe('connection limits', () => {
  it.each(Object.entries(connectionRules))('%s', (_title, check) => check());
});
