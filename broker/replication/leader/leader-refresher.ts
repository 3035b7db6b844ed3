/**
 * Refreshes the metadata of this broker's leaders and leaderless replicas, in batches, after brokers
 * have registered, left or been fenced.
 *
 * When a broker returns, each leader proposes it for the ISR as soon as it is refreshed. Thousands
 * of proposals at once would form one metadata change that blocks every node's event loop. Each
 * batch therefore waits for the responses to the previous one.
 *
 * The delay is safe, because the controller rejects a member that is fenced or has restarted
 * (rule reject-ineligible-members). Changes to a partition itself are never delayed, and neither is a
 * partition below min ISR.
 */
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { PartitionDriver } from '../partition-driver.ts';

/** A metadata change of this many partitions blocks a node for a few milliseconds. */
export const refreshBatchSize = 200;
const pollMs = 10;

export interface LeaderRefresherOptions {
  readonly node: { readonly clock: Clock };
  /** Overrides the batch size, so that small simulations also use several batches. */
  readonly refreshBatchSize?: number | undefined;
}

export class LeaderRefresher {
  readonly #clock: Clock;
  readonly #batchSize: number;
  readonly #refresh: (driver: PartitionDriver) => void;
  /** Leaders waiting for a refresh, oldest first. */
  readonly #pending = new Set<PartitionDriver>();
  #isWaiting = false;

  constructor(options: LeaderRefresherOptions, refresh: (driver: PartitionDriver) => void) {
    this.#clock = options.node.clock;
    this.#batchSize = options.refreshBatchSize ?? refreshBatchSize;
    this.#refresh = refresh;
  }

  onBrokersChanged(replicas: Iterable<PartitionDriver>): void {
    for (const driver of replicas) {
      // An election may be waiting for a corrupt replica, which waits for a live broker to repair from.
      if (driver.state.metadata?.leader === undefined) this.#pending.add(driver);
      // Check the metadata rather than the role, to include a replica that is about to lead.
      const { metadata, self } = driver.state;
      if (metadata?.leader !== self) continue;
      if (metadata.isr.length < metadata.settings.minInsyncReplicas) this.#refresh(driver);
      else this.#pending.add(driver);
    }
    if (!this.#isWaiting) this.#refreshBatch();
  }

  #refreshBatch(): void {
    const batch: PartitionDriver[] = [];
    for (const driver of this.#pending) {
      if (batch.length === this.#batchSize) break;
      batch.push(driver);
      this.#pending.delete(driver);
      this.#refresh(driver);
    }
    this.#isWaiting = this.#pending.size > 0;
    if (this.#isWaiting) this.#awaitResponses(batch);
  }

  /**
   * Polls until the batch has no proposal in flight. A request that times out also ends its wait.
   */
  #awaitResponses(batch: readonly PartitionDriver[]): void {
    this.#clock.after(pollMs, () => {
      const proposing = batch.filter(hasProposalInFlight);
      if (proposing.length > 0) this.#awaitResponses(proposing);
      else this.#refreshBatch();
    });
  }
}

function hasProposalInFlight({ state: { role } }: PartitionDriver): boolean {
  return role.kind === 'leader' && role.pending?.outcome === 'in-flight';
}
