/**
 * Tells the leaders of this node that brokers came, went or were fenced: who may be proposed for an in-sync set has
 * changed. When a broker is back, each of them proposes it as soon as it is told. Thousands at once become one change
 * that every node applies in one turn, and meanwhile no write is acknowledged anywhere. So they are told in portions,
 * each when the proposals of the one before are answered.
 *
 * To be told late is to be slow: a proposal names the incarnation that it was judged on, and the controller refuses
 * one that is fenced or gone (rule B3.3). What is committed about a partition itself never comes this way.
 *
 * Invariant: a partition that has fewer in sync than its minimum is told in the turn of the change.
 */
import type { Clock } from '../../proto/runtime/clock.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';

/** A change of so many partitions holds a node for some milliseconds. */
export const refreshBatchSize = 200;
const lookEveryMs = 10;

export interface BrokerNewsOptions {
  readonly node: { readonly clock: Clock };
  /** Of one portion, where a simulation has so few that there are several. */
  readonly refreshBatchSize?: number | undefined;
}

export class BrokerNews {
  readonly #clock: Clock;
  readonly #atOnce: number;
  readonly #tell: (driver: PartitionDriver) => void;
  /** In the order in which they became due. */
  readonly #untold = new Set<PartitionDriver>();
  #isWaiting = false;

  constructor(options: BrokerNewsOptions, tell: (driver: PartitionDriver) => void) {
    this.#clock = options.node.clock;
    this.#atOnce = options.refreshBatchSize ?? refreshBatchSize;
    this.#tell = tell;
  }

  changed(replicas: Iterable<PartitionDriver>): void {
    for (const driver of replicas) {
      const { metadata, self } = driver.state; // Not its role: one that waits to lead is told too.
      if (metadata?.leader !== self) continue;
      if (metadata.isr.length < metadata.settings.minInsyncReplicas) this.#tell(driver);
      else this.#untold.add(driver);
    }
    if (!this.#isWaiting) this.#tellPortion();
  }

  #tellPortion(): void {
    const portion: PartitionDriver[] = [];
    for (const driver of this.#untold) {
      if (portion.length === this.#atOnce) break;
      portion.push(driver);
      this.#untold.delete(driver);
      this.#tell(driver);
    }
    this.#isWaiting = this.#untold.size > 0;
    if (this.#isWaiting) this.#awaitAnswers(portion);
  }

  /** An answer that does not come counts as one after a while, so this ends without a controller too. */
  #awaitAnswers(told: readonly PartitionDriver[]): void {
    this.#clock.after(lookEveryMs, () => {
      const asking = told.filter(awaitsAnswer);
      if (asking.length > 0) this.#awaitAnswers(asking);
      else this.#tellPortion();
    });
  }
}

function awaitsAnswer({ state: { role } }: PartitionDriver): boolean {
  return role.kind === 'leader' && role.pending?.outcome === 'asked';
}
