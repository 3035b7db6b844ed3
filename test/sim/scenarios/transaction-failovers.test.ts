import { describe, it } from 'vitest';
import { transactionFailovers } from './transaction-failovers.ts';

describe('when steps of transactions overlap', { tags: 'slow' }, () => {
  it.each(Object.entries(transactionFailovers))('%s', (_, scenario) => scenario());
});
