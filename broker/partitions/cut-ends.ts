/**
 * What logs had before a repair cut them. A leader may have proposed the replica for the in-sync set by then, and
 * nothing tells the controller of the cut: let in for what it no longer has, it stays suspect until it has that
 * again (rule 6.6).
 */
import type { Clock } from '../../proto/runtime/clock.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import type { LogDirectory } from '../storage/log-directory.ts';

interface Had {
  readonly end: number;
  readonly verifiedEpoch: number;
}

/** Between two looks at such a replica: no metadata comes with the end of its refill. */
const lookMs = 50;

export class CutEnds {
  readonly #logs: LogDirectory;
  readonly #clock: Clock;
  readonly #lookAgain: (driver: PartitionDriver) => void;
  readonly #had = new WeakMap<PartitionLog, Had>();
  readonly #awaited = new Set<PartitionDriver>();

  constructor(logs: LogDirectory, clock: Clock, lookAgain: (driver: PartitionDriver) => void) {
    this.#logs = logs;
    this.#clock = clock;
    this.#lookAgain = lookAgain;
  }

  /** The log is about to be cut. What it still lacks from an earlier cut is more than it has. */
  note(log: PartitionLog): void {
    if (this.#lacks(log)) return;
    this.#had.set(log, { end: log.logEndOffset, verifiedEpoch: log.verifiedEpoch ?? 0 });
  }

  /** True while it is without what it had; in the in-sync set it is then looked at again. Of a leader the loss was accepted. */
  awaits(driver: PartitionDriver): boolean {
    const { self, metadata } = driver.state;
    const log = driver.log.isDamaged ? this.#logs.get(driver) : undefined;
    if (log === undefined || !this.#lacks(log)) return false;
    if (metadata?.leader === self) return false;
    if (metadata?.isr.includes(self) !== true || this.#awaited.has(driver)) return true;
    this.#awaited.add(driver);
    this.#clock.after(lookMs, () => {
      this.#awaited.delete(driver);
      this.#lookAgain(driver);
    });
    return true;
  }

  /** A later leader may have less than that, and has all that was acknowledged below the start of its epoch. */
  #lacks(log: PartitionLog): boolean {
    const had = this.#had.get(log);
    if (had === undefined) return false;
    return log.storedEnd < had.end && (log.verifiedEpoch ?? 0) <= had.verifiedEpoch;
  }
}
