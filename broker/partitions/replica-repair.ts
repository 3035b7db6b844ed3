/**
 * What a replica with damage or suspect storage does before it takes part again: what is bad goes, and
 * the leader's copy takes its place.
 *
 * Nothing is cut while this replica may be needed: only when another one leads and the committed
 * in-sync set does without this one. Until the in-sync set takes it in again it is suspect, by the
 * mark in its record and by its answers in election rounds (rule 6.6). It gives these with its bad bytes too:
 * where all others are lost an operator may have it lead with what is good.
 *
 * A compacted log is copied from its beginning: this replica may still hold a record whose newer
 * version it lost, and the leader no longer has the mark that would delete it.
 */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import { predatesUncleanElection } from '../../proto/metadata/eligibility.ts';
import type { HostedPartition } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { agreedEpoch } from '../replication/core/verified-epoch.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import { type LogKey, logName } from '../storage/log-key.ts';

/** `wait`: it must be cut and may not be yet, so it is not hosted. */
export type RepairVerdict = 'host' | 'wait' | 'cut';

/** One replica, as far as it matters here. */
export interface RepairedReplica {
  readonly log: PartitionLog;
  readonly partition: PartitionState;
  readonly isCompacted: boolean;
}

export function repairedReplica(
  log: PartitionLog,
  { topic, partition }: HostedPartition,
): RepairedReplica {
  return { log, partition, isCompacted: topic.settings.compacts };
}

export class ReplicaRepair {
  readonly #self: NodeId;
  /** Cut by this process or left to its follower for that, and not in the in-sync set since. */
  readonly #refilling = new Set<string>();
  /** Suspects that have taken part with their records, in a topic that was not compacted then. */
  readonly #kept = new Set<string>();

  constructor(self: NodeId) {
    this.#self = self;
  }

  judge(replica: RepairedReplica): RepairVerdict {
    const { log, partition } = replica;
    if (this.#refilling.has(logName(log.key))) return 'host';
    if (log.damage === undefined && this.#kept.has(logName(log.key))) return 'host';
    const hasBadBytes = holdsDamage(log);
    const hasOldRecords = replica.isCompacted && this.#isSuspect(replica) && !isEmpty(log);
    if (!hasBadBytes && !hasOldRecords) return 'host';
    if (this.#isDispensable(partition)) return 'cut';
    const isAsked = partition.leader === undefined || this.#isChosen(partition);
    return hasBadBytes && !isAsked ? 'wait' : 'host';
  }

  /** Cuts what is not to be trusted. Durable when it resolves. */
  async cut({ log, partition, isCompacted }: RepairedReplica): Promise<void> {
    // What it copies from here on is not to be cut: the leader may have proposed it for the in-sync set by then.
    this.#refilling.add(logName(log.key));
    const agreed = agreedEpoch(log.verifiedEpoch, log.epochs);
    // It may have the only copy of what is lost. As a follower it cuts all of this log too, and keeps that aside.
    if (predatesUncleanElection(agreed, partition.uncleanEpoch) && !holdsDamage(log)) return;
    // Deletes nothing, and waits for a deletion that is under way: that may take the start beyond the damage.
    const logStartOffset = await log.deleteRecords(log.logStartOffset);
    const { damage } = log;
    if (isCompacted || damage === undefined || damage.at <= logStartOffset) {
      // With the epoch that it had, the little that is copied so far would win an unclean election over a whole log.
      await log.setVerifiedEpoch(undefined);
      await log.resetTo(logStartOffset);
      return;
    }
    // All below the leader's watermark is at the leader, which is not suspect.
    if (damage.at < log.highWatermark) log.setHighWatermark(damage.at);
    await log.truncateTo(damage.at, { keepCopy: false });
  }

  /** Bad bytes were found in it, or it goes: what was copied before does not count. */
  forget(log: Pick<PartitionLog, 'key'>): void {
    this.#refilling.delete(logName(log.key));
    this.#kept.delete(logName(log.key));
  }

  /**
   * A replica goes by this from now on. A suspect may be let into the in-sync set for the records that it keeps:
   * emptied when its topic becomes compacted, it would be believed with nothing.
   */
  told(key: LogKey, { topic, partition }: HostedPartition): void {
    if (!topic.settings.compacts && partition.suspects.includes(this.#self))
      this.#kept.add(logName(key));
  }

  /**
   * A replica is hosted: with a damage mark it is being refilled. A suspect one without a record, as on a
   * disk that was lost, is copied from its beginning too; what it copies is not to be cut once more.
   */
  hosted(replica: RepairedReplica): void {
    const { log } = replica;
    if (holdsDamage(log)) return;
    if (log.damage !== undefined || (this.#isSuspect(replica) && isEmpty(log)))
      this.#refilling.add(logName(log.key));
  }

  /** The in-sync set has taken a refilled replica in, which is told once; or what is left of it is all there is. */
  isWhole(driver: PartitionDriver, partition: PartitionState): boolean {
    // A snapshot may pass over its time in the set. One that has been eligible since before its cut is still suspect.
    const wasLetIn = partition.elr.includes(this.#self) && !driver.state.isSuspect;
    if (!partition.isr.includes(this.#self) && !wasLetIn) return false;
    return this.#refilling.delete(logName(driver)) || this.#isChosen(partition);
  }

  /** Its loss was accepted when it was elected. */
  #isChosen({ leader, leaderEpoch, uncleanEpoch, isr }: PartitionState): boolean {
    return leader === this.#self && leaderEpoch === uncleanEpoch && isr.length === 1;
  }

  #isSuspect({ log, partition }: RepairedReplica): boolean {
    return log.damage !== undefined || partition.suspects.includes(this.#self);
  }

  #isDispensable({ leader, isr }: PartitionState): boolean {
    return leader !== undefined && leader !== this.#self && !isr.includes(this.#self);
  }
}

/** Bad bytes that were not cut yet. */
function holdsDamage({ damage, logEndOffset }: PartitionLog): boolean {
  return damage !== undefined && damage.at < logEndOffset;
}

function isEmpty({ logStartOffset, logEndOffset }: PartitionLog): boolean {
  return logEndOffset === logStartOffset;
}
