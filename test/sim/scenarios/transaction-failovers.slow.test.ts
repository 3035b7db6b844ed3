import { describe, it } from 'vitest';
import { transactionFailovers } from './transaction-failovers.ts';

describe('when steps of transactions overlap', () => {
  it.each(Object.entries(transactionFailovers))('%s', (_, scenario) => scenario());
});
