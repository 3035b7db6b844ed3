/** `highwater transaction list|describe|abort`. */
import type { TransactionSummary } from '../../../client/admin/transaction-admin.ts';
import { type Command, exitCodes } from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';

export const transactionListCommand: Command = {
  options: [
    {
      name: 'unfinished',
      description: 'Show only transactions that hold back committed reads, oldest first.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater transaction list',
    'highwater transaction list --unfinished --json | jq .transactionalId',
  ],
  run: (context) =>
    withClient(context, async (client) => {
      const unfinished = context.has('unfinished');
      const shown = await client.transactions.list({ unfinished, signal: context.signal });
      if (unfinished) shown.sort((a, b) => (a.startedAtMs ?? 0) - (b.startedAtMs ?? 0));
      context.output.rows(
        ['transactionalId', 'state', 'since', 'timeoutMs', 'producerId', 'producerEpoch'],
        shown.map(summaryRow),
      );
      return exitCodes.ok;
    }),
};

export const transactionDescribeCommand: Command = {
  positionals: ['<transactional-id>'],
  options: clusterOptions,
  examples: ['highwater transaction describe teller-1'],
  run: (context) =>
    withClient(context, async (client) => {
      const [transactionalId = ''] = context.positionals;
      const found = await client.transactions.describe(transactionalId, { signal: context.signal });
      context.output.value({
        ...summaryRow(found),
        partitions: found.partitions.map(({ topic, partition }) => `${topic}/${partition}`),
        groups: found.groups,
      });
      return exitCodes.ok;
    }),
};

export const transactionAbortCommand: Command = {
  positionals: ['<transactional-id>'],
  options: clusterOptions,
  examples: ['highwater transaction abort teller-1'],
  run: (context) =>
    withClient(context, async (client) => {
      const [transactionalId = ''] = context.positionals;
      await client.transactions.abort(transactionalId, { signal: context.signal });
      context.output.result(
        `Aborted the transaction of "${transactionalId}". Committed reads skip its records.`,
        { transactionalId, aborted: true },
      );
      return exitCodes.ok;
    }),
};

function summaryRow({
  transactionalId,
  state,
  startedAtMs,
  timeoutMs,
  producerId,
  producerEpoch,
}: TransactionSummary) {
  const since = startedAtMs === undefined ? undefined : new Date(startedAtMs).toISOString();
  return { transactionalId, state, since, timeoutMs, producerId, producerEpoch };
}
