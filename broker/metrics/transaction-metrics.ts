/** Transaction metrics. A transaction's coordinator exports them, so sum them over all nodes. */
import type { TransactionStats } from '../coordinator/transaction/transaction-coordinators.ts';
import type { NodeView } from './node-view.ts';
import type { MetricsRegistry } from './registry.ts';

type Sample = readonly [labels: Record<string, string>, value: number];

export function addTransactionMetrics(registry: MetricsRegistry, node: NodeView): void {
  const from = (select: (stats: TransactionStats) => Sample[]) => (): Sample[] => {
    const stats = node.transactions();
    return stats === undefined ? [] : select(stats);
  };
  registry.counter(
    'highwater_transactions_total',
    'Transactions that this coordinator has finished, by outcome.',
    from(({ committed, aborted }) => [
      [{ outcome: 'committed' }, committed],
      [{ outcome: 'aborted' }, aborted],
    ]),
  );
  registry.counter(
    'highwater_transaction_timeouts_total',
    'Transactions that this coordinator aborted because they exceeded their timeout.',
    from(({ timedOut }) => [[{}, timedOut]]),
  );
  registry.counter(
    'highwater_hanging_transactions_resolved_total',
    'Transactions that this node ended in a partition or group because no coordinator would have.',
    from(({ hanging }) => [[{}, hanging]]),
  );
  registry.gauge(
    'highwater_transactions_unfinished',
    'Transactions of this coordinator, by state: open, or ending (decided, with markers outstanding).',
    from(({ open, ending }) => [
      [{ state: 'open' }, open],
      [{ state: 'ending' }, ending],
    ]),
  );
  registry.gauge(
    'highwater_transaction_oldest_age_seconds',
    "Age of this coordinator's oldest unfinished transaction, which delays committed reads of its partitions.",
    from(({ oldestMs }) => [[{}, oldestMs / 1_000]]),
  );
  registry.gauge(
    'highwater_transactional_ids',
    'Transactional IDs that this coordinator remembers.',
    from(({ ids }) => [[{}, ids]]),
  );
}
