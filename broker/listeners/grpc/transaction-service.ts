/** Translates `TransactionService` to the transaction API. */
import { transactionService } from '../../../proto/generated/highwater/v1/transaction.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { MethodRouter } from './method-router.ts';

export function registerTransactionService(
  router: MethodRouter,
  { transactions }: BrokerApi,
): void {
  router.unary(transactionService.findTransactionCoordinator, (context, { transactionalId }) =>
    transactions.findCoordinator(context, transactionalId),
  );
  router.unary(
    transactionService.initTransactions,
    async (context, { transactionalId, ...request }) => ({
      transactionalId,
      ...(await transactions.init(context, transactionalId, request)),
    }),
  );
  router.unary(transactionService.endTransaction, async (context, { transaction, commit }) => {
    if (transaction === undefined)
      throw new HighwaterError('INVALID_REQUEST', 'the request names no transaction');
    return {
      ...transaction,
      ...(await transactions.end(context, { ...transaction, isCommit: commit, bumpsEpoch: true })),
    };
  });
  router.unary(transactionService.listTransactions, (context, request) =>
    transactions.list(context, request),
  );
  router.unary(transactionService.describeTransaction, (context, { transactionalId }) =>
    transactions.describe(context, transactionalId),
  );
  router.unary(
    transactionService.abortTransaction,
    async (context, { transactionalId, number }) => {
      await transactions.abort(context, transactionalId, number);
      return {};
    },
  );
}
