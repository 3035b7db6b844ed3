/** The web console's list of transactions. */

import type { Client, RequestOptions } from '../../client/index.ts';
import type { TransactionRow, TransactionsResponse } from '../../proto/console/messages.ts';
import type { RequestFields } from './request-fields.ts';

/** Maximum transactional IDs per response. A filter finds the others. */
const maxTransactions = 500;

/** Puts the oldest unfinished transactions first, because they hold back readers. */
export async function listTransactions(
  { transactions }: Client,
  fields: RequestFields,
  limits: RequestOptions,
): Promise<TransactionsResponse> {
  const filter = (fields.text('filter') ?? '').toLowerCase();
  const rank = ({ startedAtMs }: TransactionRow) => startedAtMs ?? Number.MAX_SAFE_INTEGER;
  const matches = (await transactions.list(limits))
    .filter(({ transactionalId }) => transactionalId.toLowerCase().includes(filter))
    .sort((a, b) => rank(a) - rank(b));
  return { count: matches.length, transactions: matches.slice(0, maxTransactions) };
}
