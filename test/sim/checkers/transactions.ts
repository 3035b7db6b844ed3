/**
 * Checks replicas, readers and clients' results against the model of each partition
 * (rules one-outcome-per-transaction, committed-reads-are-exact, stable-offset-matches-log and
 * transform-exactly-once).
 */

import { hideTransactions } from '../../../broker/api/fetch/transaction-filter.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import type { TransactionOutcome } from '../../../proto/records/control-batch.ts';
import { decodeBatches } from '../../broker/storage/cleaner/keyed-batches.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { TopicPlan } from '../cluster/swarm.ts';
import { type Checker, Violation } from '../world.ts';
import { TransactionHistory } from './transaction-history.ts';

/** A transaction as its client saw it. */
export interface ClientTransaction {
  readonly name: string;
  /** Unique across the run. */
  readonly values: readonly string[];
  outcome: TransactionOutcome | 'unknown';
}

interface TrackedReplica {
  readonly history: TransactionHistory;
  /** The offsets at the last check. */
  highWatermark: number;
  lastStableOffset: number | undefined;
}

export class TransactionChecker implements Checker {
  readonly name = 'transactions';
  readonly #cluster: SimCluster;
  readonly #histories = new Map<string, TransactionHistory[]>();
  /** Null for the replicas of other topics. */
  readonly #replicas = new WeakMap<PartitionDriver, TrackedReplica | null>();

  constructor(cluster: SimCluster, topics: readonly TopicPlan[]) {
    this.#cluster = cluster;
    for (const { name, partitions, config } of topics) {
      const isCompacted = config['cleanup.policy'] === 'compact';
      this.#histories.set(
        name,
        Array.from(
          { length: partitions },
          (_, index) => new TransactionHistory(`${name}/${index}`, isCompacted),
        ),
      );
    }
  }

  /** Indexed by partition. */
  histories(topic: string): readonly TransactionHistory[] {
    return this.#histories.get(topic) ?? [];
  }

  check(): void {
    for (const node of this.#cluster.nodes)
      for (const replica of node.replicas) {
        const tracked = this.#replicas.getOrInsertComputed(replica, () => this.#track(replica));
        if (tracked !== null) checkStableOffset(replica, tracked);
      }
  }

  /**
   * Checks that each transaction took effect entirely or not at all, as its client was told
   * (rule one-outcome-per-transaction).
   */
  auditOutcomes(transactions: readonly ClientTransaction[]): void {
    const copies = this.#countCommitted([...this.#histories.keys()]);
    for (const { name, values, outcome } of transactions) {
      const counts = values.map((value) => copies.get(value) ?? 0);
      const isCommitted = outcome === 'unknown' ? counts[0] !== 0 : outcome === 'commit';
      if (outcome === 'unknown' && isCommitted)
        this.#cluster.world.reach('transaction committed unknowingly');
      if (counts.some((count) => count !== Number(isCommitted)))
        throw new Violation(
          'rule one-outcome-per-transaction',
          `${name} ended with "${outcome}", but its records are committed ${counts.join(', ')} times`,
        );
    }
  }

  /** Checks that no input was transformed twice, and no aborted one at all (rule transform-exactly-once). */
  auditTransform(input: string, output: string, transform: (value: string) => string): void {
    const expected = new Set([...this.#countCommitted([input]).keys()].map(transform));
    for (const [value, count] of this.#countCommitted([output]))
      if (count > Number(expected.has(value)))
        throw new Violation(
          'rule transform-exactly-once',
          `"${value.trim()}" is in the committed output ${count} times`,
        );
  }

  /** Whether every committed input that was not deleted has its output. */
  isTransformed(input: string, output: string, transform: (value: string) => string): boolean {
    const outputs = this.#countCommitted([output]);
    return this.histories(input).every((history) =>
      history
        .committed(history.firstRequired(0)?.offset ?? history.end)
        .every(({ value }) => outputs.has(transform(value))),
    );
  }

  /** Checks that every replica hides exactly the aborted records (rule stable-offset-matches-log). */
  async auditReplicas(): Promise<void> {
    for (const replica of this.#cluster.nodes.flatMap((node) => [...node.replicas])) {
      const history = this.#replicas.get(replica)?.history;
      const problem = history && (await checkCommittedRead(replica, history));
      if (problem !== undefined)
        throw new Violation(
          'rule stable-offset-matches-log',
          `node ${replica.status.nodeId}: ${problem}`,
        );
    }
  }

  #countCommitted(topics: readonly string[]): Map<string, number> {
    const counts = new Map<string, number>();
    for (const history of topics.flatMap((topic) => this.histories(topic)))
      for (const { value } of history.committed()) counts.set(value, (counts.get(value) ?? 0) + 1);
    return counts;
  }

  /** Observes the replica's appends, because compaction may change them before they could be read. */
  #track(replica: PartitionDriver): TrackedReplica | null {
    const topic = this.#cluster.image.topics.get(replica.topicId)?.name ?? '';
    const history = this.histories(topic)[replica.partition];
    if (history === undefined) return null;
    const append = replica.log.append.bind(replica.log);
    replica.log.append = (batches) => {
      if (replica.isLeader) for (const batch of batches) history.onAppended(batch);
      return append(batches);
    };
    return { history, highWatermark: -1, lastStableOffset: undefined };
  }
}

/**
 * Compares a replica's LSO with the model's (rule stable-offset-matches-log). A replica that is catching up
 * may be ahead of its own high watermark's LSO, by copying transactions that are already resolved or partly
 * deleted.
 */
function checkStableOffset(replica: PartitionDriver, tracked: TrackedReplica): void {
  const { history } = tracked;
  const { highWatermark, log } = replica;
  history.advance(replica);
  if (
    replica.isStopped ||
    replica.state.log.isTruncating ||
    log.transactions.lastStableOffset === undefined
  )
    return;
  const actual = replica.reader.lastStableOffset;
  if (highWatermark === tracked.highWatermark && actual === tracked.lastStableOffset) return;
  tracked.highWatermark = highWatermark;
  tracked.lastStableOffset = actual;
  const expected = history.lastStableOffset(highWatermark);
  const max = history.isCompacted || log.logStartOffset > 0 ? history.lastStableOffset() : expected;
  if (actual < expected || actual > max)
    throw new Violation(
      'rule stable-offset-matches-log',
      `node ${replica.status.nodeId} has LSO ${actual} in ${history.name} at high watermark ${highWatermark}; expected ${expected}`,
    );
}

async function checkCommittedRead(
  { log, reader }: PartitionDriver,
  history: TransactionHistory,
): Promise<string | undefined> {
  const below = reader.lastStableOffset;
  let next: number = log.logStartOffset;
  for (let from = log.logStartOffset; from < below;) {
    const read = hideTransactions(
      await reader.read({ from, maxBytes: 4_000, upTo: below, isCommitted: true }),
    );
    if (read.bytes === 0) return `nothing can be read at ${history.name}@${from}`;
    for (const { offset, value } of read.buffers
      .flatMap(decodeBatches)
      .flatMap(({ records }) => records)) {
      if (offset < from) continue;
      const problem = history.checkRead(next, offset, value);
      if (problem !== undefined) return problem;
      next = offset + 1;
    }
    from = read.endOffset;
  }
  const missing = history.firstRequired(next, below);
  return missing && `the committed record ${history.name}@${missing.offset} is missing`;
}
