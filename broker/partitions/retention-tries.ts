/** Whose retention failed at its last try: it may have left files of which the log's size does not tell. */
import type { PartitionDriver } from '../replication/partition-driver.ts';

export class RetentionTries {
  readonly #failed = new WeakSet<PartitionDriver>();

  hasFailed(driver: PartitionDriver): boolean {
    return this.#failed.has(driver);
  }

  async retain(driver: PartitionDriver): Promise<void> {
    try {
      await driver.retain();
      this.#failed.delete(driver);
    } catch (caught) {
      this.#failed.add(driver);
      throw caught;
    }
  }

  /** Every few seconds, and for thousands of logs: a failure that lasts is left to the usual rounds to tell. */
  async makeRoom(driver: PartitionDriver): Promise<void> {
    const isKnown = this.hasFailed(driver);
    try {
      await this.retain(driver);
    } catch (caught) {
      if (!isKnown) throw caught;
    }
  }
}
