/** The web console's list of transactions. */

import type { Client, RequestOptions } from '../../../client/index.ts';
import type { TransactionsResponse } from '../messages.ts';
import type { RequestFields } from './request-fields.ts';

/** Maximum transactional IDs per response. A filter finds the others. */
const maxTransactions = 500;

/** Puts the oldest unfinished transactions first, because they hold back readers. */
export async function listTransactions(
  { transactions }: Client,
  fields: RequestFields,
  limits: RequestOptions,
): Promise<TransactionsResponse> {
  const options = { ...limits, contains: fields.text('filter') ?? '' };
  const [unfinished, first] = await Promise.all([
    transactions.list({ ...options, unfinished: true }),
    transactions.list({ ...options, limit: maxTransactions + 1 }),
  ]);
  const isListed = new Set(unfinished.map(({ transactionalId }) => transactionalId));
  const matches = [
    ...unfinished.sort((a, b) => (a.startedAtMs ?? 0) - (b.startedAtMs ?? 0)),
    ...first.filter(({ transactionalId }) => !isListed.has(transactionalId)),
  ];
  const hasMore = matches.length > maxTransactions;
  const shown = matches.slice(0, maxTransactions);
  return { count: shown.length, hasMore, transactions: shown };
}
