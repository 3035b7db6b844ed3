/**
 * Truncates what cannot be trusted in a corrupt or suspect replica, so that replication refills it
 * from the leader. From feature level 2, `repair/` replaces damaged batches in place, and this is
 * left with the logs whose damaged part the leader does not have.
 *
 * Nothing is truncated while the replica may be needed: another replica must lead, and this one
 * must be out of the ISR. It stays suspect until it rejoins (rule 6.6). Even a corrupt replica
 * reports in elections, so that an operator can elect its intact part if all others are lost.
 *
 * At level 1, a compacted log is copied again in full. It may hold a record whose newer version it
 * lost, and the leader may already have dropped the tombstone that would delete it. From level 2
 * it follows, and its records are replaced only if the leader's batches show that (rule B5.14).
 */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import { predatesUncleanElection } from '../../proto/metadata/eligibility.ts';
import type { HostedPartition } from '../../proto/metadata/image.ts';
import type { NodeId, TopicIdPartition } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { FileSystemError } from '../../proto/runtime/file-system.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { logName } from '../storage/log-key.ts';
import { agreedEpoch } from './core/verified-epoch.ts';
import type { PartitionDriver } from './partition-driver.ts';
import { isOutdated } from './repair/repair-attempt.ts';

/** `wait` keeps the replica closed: it needs a repair, or a truncation that is not allowed yet. */
export type RepairVerdict = 'open' | 'wait' | 'truncate';

export interface RepairTarget {
  readonly log: PartitionLog;
  readonly partition: PartitionState;
  /** The log cannot be continued once it has lost records. */
  readonly mustStartOver: boolean;
}

export function repairTarget(
  log: PartitionLog,
  { topic, partition }: HostedPartition,
): RepairTarget {
  return { log, partition, mustStartOver: topic.settings.compacts && !log.repairsBatches };
}

export class ReplicaRepair {
  readonly #self: NodeId;
  /**
   * Logs that were truncated for repair, or will be as followers, and have not rejoined the ISR.
   */
  readonly #refilling = new Set<string>();
  /** Suspect replicas that kept their records because their topic was not compacted at the time. */
  readonly #keptRecords = new Set<string>();

  constructor(self: NodeId) {
    this.#self = self;
  }

  decide(replica: RepairTarget): RepairVerdict {
    const { log, partition } = replica;
    if (log.awaitsBatches) {
      if (this.#wasElectedUncleanly(partition)) return 'truncate';
      return partition.leader === undefined ? 'open' : 'wait';
    }
    if (isOutdated(log, partition)) return 'wait';
    if (this.#refilling.has(logName(log.key))) return 'open';
    if (log.damage === undefined && this.#keptRecords.has(logName(log.key))) return 'open';
    const isCorrupt = holdsDamage(log);
    const hasOldRecords = replica.mustStartOver && this.#isSuspect(replica) && !isEmpty(log);
    if (!isCorrupt && !hasOldRecords) return 'open';
    if (this.#isDispensable(partition)) return 'truncate';
    const isNeededForElection =
      partition.leader === undefined || this.#wasElectedUncleanly(partition);
    return isCorrupt && !isNeededForElection ? 'wait' : 'open';
  }

  /** Durably removes the part of the log that cannot be trusted. */
  async truncate({ log, partition, mustStartOver }: RepairTarget): Promise<void> {
    if (log.awaitsBatches && log.damage !== undefined) return acceptLoss(log, log.damage.at);
    // Never truncate the refill: the leader may already have proposed this replica for the ISR.
    this.#refilling.add(logName(log.key));
    const agreed = agreedEpoch(log.verifiedEpoch, log.epochs);
    // This may be the only copy of records lost in an unclean election. Leave the truncation to the
    // follower role, which saves a copy.
    const isOnlyCopy = predatesUncleanElection(agreed, partition.uncleanEpoch);
    if (isOnlyCopy && !holdsDamage(log)) return;
    if (isOnlyCopy && log.damage !== undefined) await truncateWithCopy(log, log.damage.at);
    // Deletes nothing, but waits for a deletion in flight, which may move the start past the
    // damage.
    const logStartOffset = await log.deleteRecords(log.logStartOffset);
    const { damage } = log;
    // Only the metadata of such a log was lost. Its records are still copies until it has caught up.
    if (
      mustStartOver &&
      damage !== undefined &&
      !holdsDamage(log) &&
      log.verifiedEpoch === undefined
    )
      await truncateWithCopy(log, logStartOffset);
    if (mustStartOver || damage === undefined || damage.at <= logStartOffset) {
      // With the old epoch, a partial refill would beat a complete log in an unclean election.
      await log.setVerifiedEpoch(undefined);
      await log.resetTo(logStartOffset);
      return;
    }
    // Lowering the high watermark is safe, because the leader has every committed record.
    if (damage.at < log.highWatermark) log.setHighWatermark(damage.at);
    await log.truncateTo(damage.at, { keepCopy: false });
  }

  /** Resets a log's repair state after new corruption was found or the log was removed. */
  forget(log: Pick<PartitionLog, 'key'>): void {
    this.#refilling.delete(logName(log.key));
    this.#keptRecords.delete(logName(log.key));
  }

  /**
   * A suspect replica may join the ISR on the strength of the records it kept. It must then not be
   * emptied if its topic becomes compacted, or it would be trusted with an empty log.
   */
  onMetadata(key: TopicIdPartition, { topic, partition }: HostedPartition): void {
    if (!topic.settings.compacts && partition.suspects.includes(this.#self))
      this.#keptRecords.add(logName(key));
  }

  /**
   * Records that a newly opened replica is refilling, if it has a damage marker or is suspect and
   * empty, as after a disk replacement. What it copies from now on must not be truncated again.
   */
  onOpened(replica: RepairTarget): void {
    const { log } = replica;
    if (holdsDamage(log)) return;
    if (log.damage !== undefined || (this.#isSuspect(replica) && isEmpty(log)))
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

  #isSuspect({ log, partition }: RepairTarget): boolean {
    return log.damage !== undefined || partition.suspects.includes(this.#self);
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
 * admitted for records that it no longer has must stay suspect until it has them again (rule 6.6).
 */
export class RepairTracker {
  readonly #logs: LogDirectory;
  readonly #clock: Clock;
  readonly #onChange: (driver: PartitionDriver) => void;
  readonly #before = new WeakMap<
    PartitionLog,
    { readonly end: number; readonly verifiedEpoch: number }
  >();
  readonly #watched = new Set<PartitionDriver>();

  constructor(logs: LogDirectory, clock: Clock, onChange: (driver: PartitionDriver) => void) {
    this.#logs = logs;
    this.#clock = clock;
    this.#onChange = onChange;
  }

  /** Records the log's position, unless it is still short of the one before an earlier repair. */
  beforeTruncation(log: PartitionLog): void {
    if (this.#isShort(log)) return;
    this.#before.set(log, { end: log.logEndOffset, verifiedEpoch: log.verifiedEpoch ?? 0 });
  }

  /** True while the replica lacks records that it had. A leader's loss has been accepted. */
  isCatchingUp(driver: PartitionDriver): boolean {
    const log = driver.log.isDamaged ? this.#logs.get(driver) : undefined;
    return (
      log !== undefined && this.#isShort(log) && driver.state.metadata?.leader !== driver.nodeId
    );
  }

  /** For a replica that is catching up inside the ISR, calls `onChange` when that ends. */
  watch(driver: PartitionDriver): void {
    const isOver = (): boolean => driver.isStopped || !driver.isInIsr || !this.isCatchingUp(driver);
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
    return log.storedEnd < before.end && (log.verifiedEpoch ?? 0) <= before.verifiedEpoch;
  }
}

/**
 * An unclean winner leads with the intact part that it reported, and keeps a copy of the rest.
 * Without space for that copy, it leads with its damage.
 */
async function acceptLoss(log: PartitionLog, at: Offset): Promise<void> {
  await log.markDamage(at);
  await truncateWithCopy(log, at);
}

/** Does nothing if the disk has no space for the copy. */
async function truncateWithCopy(log: PartitionLog, at: Offset): Promise<void> {
  await log.truncateTo(at, { keepCopy: true }).catch((error: unknown) => {
    if (!(error instanceof FileSystemError && error.isFull)) throw error;
  });
}

/** True if the log still contains the corrupt range. */
function holdsDamage({ damage, logEndOffset }: PartitionLog): boolean {
  return damage !== undefined && damage.at < logEndOffset;
}

function isEmpty({ logStartOffset, logEndOffset }: PartitionLog): boolean {
  return logEndOffset === logStartOffset;
}
