/**
 * Truncates a corrupt replica at its damage, so that replication refills it from the leader. This is
 * the last resort, for damage that the leader does not have: `repair/` replaces batches in place.
 *
 * Nothing is truncated while the replica may be needed: another replica must lead, and this one
 * must be out of the ISR. It stays suspect until it rejoins (rule replica-eligibility). Even a corrupt replica
 * reports in elections, so that an operator can elect its intact part if all others are lost.
 */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import { predatesUncleanElection } from '../../proto/metadata/eligibility.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import { FileSystemError } from '../storage/disk/file-system.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import { logName } from '../storage/log-key.ts';
import { agreedEpoch } from './core/verified-epoch.ts';
import type { PartitionDriver } from './partition-driver.ts';
import { isOutdated } from './repair/repair-attempt.ts';

/** `wait` keeps the replica closed: it needs a repair, or a truncation that is not allowed yet. */
export type RepairVerdict = 'open' | 'wait' | 'truncate';

export class ReplicaRepair {
  readonly #self: NodeId;
  /** Logs that have lost records, and have not rejoined the ISR. */
  readonly #refilling = new Set<string>();

  constructor(self: NodeId) {
    this.#self = self;
  }

  decide(log: PartitionLog, partition: PartitionState): RepairVerdict {
    if (log.integrity.awaitsBatches) {
      if (this.#wasElectedUncleanly(partition)) return 'truncate';
      return partition.leader === undefined ? 'open' : 'wait';
    }
    if (isOutdated(log, partition)) return 'wait';
    if (this.#refilling.has(logName(log.key)) || log.integrity.intactEnd === Infinity)
      return 'open';
    if (this.#isDispensable(partition)) return 'truncate';
    const isNeededForElection =
      partition.leader === undefined || this.#wasElectedUncleanly(partition);
    return isNeededForElection ? 'open' : 'wait';
  }

  /** Durably removes the part of the log that cannot be trusted. */
  async truncate(log: PartitionLog, partition: PartitionState): Promise<void> {
    const { awaitsBatches, damage: known } = log.integrity;
    if (awaitsBatches && known !== undefined) return acceptLoss(log, known.at);
    // Never truncate the refill: the leader may already have proposed this replica for the ISR.
    this.#refilling.add(logName(log.key));
    const agreed = agreedEpoch(log.metadata.verifiedEpoch, log.epochs);
    // This may be the only copy of records lost in an unclean election.
    const isOnlyCopy = predatesUncleanElection(agreed, partition.uncleanEpoch);
    if (isOnlyCopy && known !== undefined) await truncateWithCopy(log, known.at);
    // Deletes nothing, but waits for a deletion in flight, which may move the start past the
    // damage.
    const logStartOffset = await log.retention.deleteRecords(log.logStartOffset);
    const { damage } = log.integrity;
    if (damage === undefined || damage.at <= logStartOffset) {
      // With the old epoch, a partial refill would beat a complete log in an unclean election.
      await log.metadata.setVerifiedEpoch(undefined, log.storedEnd);
      await log.truncation.resetTo(logStartOffset);
      return;
    }
    // Lowering the high watermark is safe, because the leader has every committed record.
    if (damage.at < log.highWatermark) log.setHighWatermark(damage.at);
    await log.truncation.truncateTo(damage.at, { keepCopy: false });
  }

  /** Resets a log's repair state after new corruption was found or the log was removed. */
  forget(log: Pick<PartitionLog, 'key'>): void {
    this.#refilling.delete(logName(log.key));
  }

  /** Records that a newly opened replica is refilling, if it has a damage marker and no damage. */
  onOpened(log: PartitionLog): void {
    if (log.integrity.damage !== undefined && log.integrity.intactEnd === Infinity)
      this.#refilling.add(logName(log.key));
  }

  /** Returns true once when a refilled replica rejoins the ISR, or if it was elected uncleanly. */
  finishIfRestored(driver: PartitionDriver, partition: PartitionState): boolean {
    // A snapshot can skip its time in the ISR. If it was in the ELR all along, it is still suspect.
    const hasRejoined = partition.elr.includes(this.#self) && !driver.state.isSuspect;
    if (!partition.isr.includes(this.#self) && !hasRejoined) return false;
    return this.#refilling.delete(logName(driver)) || this.#wasElectedUncleanly(partition);
  }

  /** Such an election has accepted the data loss. */
  #wasElectedUncleanly({ leader, leaderEpoch, uncleanEpoch, isr }: PartitionState): boolean {
    return leader === this.#self && leaderEpoch === uncleanEpoch && isr.length === 1;
  }

  #isDispensable({ leader, isr }: PartitionState): boolean {
    return leader !== undefined && leader !== this.#self && !isr.includes(this.#self);
  }
}

/** No metadata change announces the end of a refill, so it is polled. */
const refillPollMs = 50;

/**
 * Remembers how long each log was before a repair truncated it. The leader may already have
 * proposed the replica for the ISR, and the controller does not learn of the truncation. A replica
 * admitted for records that it no longer has must stay suspect until it has them again (rule replica-eligibility).
 */
export class RepairTracker {
  readonly #clock: Clock;
  readonly #onChange: (driver: PartitionDriver) => void;
  readonly #before = new WeakMap<
    PartitionLog,
    { readonly end: number; readonly verifiedEpoch: number }
  >();
  readonly #watched = new Set<PartitionDriver>();

  constructor(clock: Clock, onChange: (driver: PartitionDriver) => void) {
    this.#clock = clock;
    this.#onChange = onChange;
  }

  /** Records the log's position, unless it is still short of the one before an earlier repair. */
  beforeTruncation(log: PartitionLog): void {
    if (this.#isShort(log)) return;
    const { verifiedEpoch = 0 } = log.metadata;
    this.#before.set(log, { end: log.logEndOffset, verifiedEpoch });
  }

  /** True while the replica lacks records that it had. A leader's loss has been accepted. */
  isCatchingUp({ log, state }: PartitionDriver): boolean {
    return log.integrity.isDamaged && this.#isShort(log) && state.metadata?.leader !== state.self;
  }

  /** For a replica that is catching up inside the ISR, calls `onChange` when that ends. */
  watch(driver: PartitionDriver): void {
    const isOver = (): boolean =>
      driver.isStopped || !driver.status.isInIsr || !this.isCatchingUp(driver);
    if (this.#watched.has(driver) || isOver()) return;
    this.#watched.add(driver);
    const options = { clock: this.#clock, deadlineMs: Infinity, pollMs: refillPollMs };
    void waitUntil(isOver, options).then(() => {
      this.#watched.delete(driver);
      this.#onChange(driver);
    });
  }

  /** Verifying a later epoch also suffices: its leader has every acknowledged record. */
  #isShort(log: PartitionLog): boolean {
    const before = this.#before.get(log);
    if (before === undefined) return false;
    return log.storedEnd < before.end && (log.metadata.verifiedEpoch ?? 0) <= before.verifiedEpoch;
  }
}

/**
 * An unclean winner leads with the intact part that it reported, and keeps a copy of the rest.
 * Without space for that copy, it leads with its damage.
 */
async function acceptLoss(log: PartitionLog, at: Offset): Promise<void> {
  await log.integrity.markDamage(at);
  await truncateWithCopy(log, at);
}

/** Does nothing if the disk has no space for the copy. */
async function truncateWithCopy(log: PartitionLog, at: Offset): Promise<void> {
  await log.truncation.truncateTo(at, { keepCopy: true }).catch((error: unknown) => {
    if (!(error instanceof FileSystemError && error.isFull)) throw error;
  });
}
