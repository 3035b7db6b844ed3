/**
 * A batch is a view of the message or frame that brought it. Where a log trickles beside a busy one, its few bytes
 * wait behind the journal long after all else of that message is gone, and keep all of it. Such batches get
 * memory of their own.
 */
import { RetentionMonitor } from '../../proto/model/buffer-retention.ts';

/** The batches of one log. */
export interface ViewHolder {
  readonly isEmpty: boolean;
  /** Those behind the journal that still lie where they came. */
  views(): readonly Buffer[];
  copyViews(): void;
}

/** One per data directory. */
export class WaitingViews {
  readonly #watch: RetentionMonitor;
  readonly #holders = new Set<ViewHolder>();

  constructor(spareBytes: number) {
    this.#watch = new RetentionMonitor(spareBytes);
  }

  /** Told only while the journal is in use: at other times every batch is written at once. */
  added(holder: ViewHolder, batch: Buffer): void {
    this.#holders.add(holder);
    if (!this.#watch.track(batch)) return;
    for (const one of this.#holders) if (one.isEmpty) this.#holders.delete(one);
    const holders = [...this.#holders];
    if (!this.#watch.shouldCopy(holders.flatMap((one) => one.views()))) return;
    for (const one of holders) one.copyViews();
  }
}
