/** Checks that committed and acknowledged records survive, and that deleted ones stay deleted. */

import type { Acks } from '../../../proto/model/acks.ts';
import { offset } from '../../../proto/model/offset.ts';
import { type BatchHeader, readBatchHeader } from '../../../proto/records/batch-header.ts';
import { Violation, type World } from '../world.ts';
import { LossTracker, reachedEpoch } from './losses.ts';
import type { ReplicaChange, ReplicaChecker, SeenReplica } from './replica-watch.ts';

interface CommittedBatch {
  readonly baseOffset: number;
  readonly endOffset: number;
  readonly fingerprint: string;
}

interface CommittedPartition {
  /** By base offset. */
  readonly batches: Map<number, CommittedBatch>;
  /** Where the next batch begins. */
  end: number;
  /** Peak high watermark across all replicas. */
  watermark: number;
  /** Highest epoch that has had a leader. */
  epoch: number;
  /**
   * An unclean election truncated this history in the current event. The new leader may have
   * committed different batches at those offsets.
   */
  isTruncated: boolean;
}

/** A replica and the epoch it had reached when the read began. */
type ReadReplica = SeenReplica & { readonly epoch: number };

/**
 * Checks that all replicas hold the same batches below their high watermarks (rules isr-logs-are-identical,
 * same-epoch-same-prefix and one-value-per-offset) and that a new leader has every committed record
 * (rule leader-has-acked-records), except those lost in an unclean election.
 */
export class CommittedRecordsChecker implements ReplicaChecker {
  readonly #world: World;
  readonly #isRewritten: (partitionKey: string) => boolean;
  readonly #losses: LossTracker;
  readonly #partitions = new Map<string, CommittedPartition>();

  /**
   * @param isRewritten - Selects partitions whose replicas rewrite batches independently, as in
   * compaction. Only their offsets are compared.
   */
  constructor(
    world: World,
    isRewritten: (partitionKey: string) => boolean = () => false,
    losses = new LossTracker(),
  ) {
    this.#world = world;
    this.#isRewritten = isRewritten;
    this.#losses = losses;
    losses.onLoss((partitionKey, from) => {
      const known = this.#partition(partitionKey);
      for (const base of known.batches.keys()) if (base >= from) known.batches.delete(base);
      known.end = Math.min(known.end, from);
      known.watermark = Math.min(known.watermark, from);
      known.isTruncated = true;
    });
  }

  /** Returns the partition's peak high watermark. */
  watermark(partitionKey: string): number {
    return this.#partitions.get(partitionKey)?.watermark ?? 0;
  }

  /** Whether the batch was below a high watermark and, if its offset has been compared, is the same. */
  isCommitted(partitionKey: string, header: BatchHeader): boolean {
    const { watermark, batches } = this.#partition(partitionKey);
    const known = batches.get(header.baseOffset);
    return (
      header.lastOffset < watermark &&
      (known === undefined || known.fingerprint === fingerprintOf(header))
    );
  }

  changed({ replica, before }: ReplicaChange): void {
    const known = this.#partition(replica.partitionKey);
    const { role, end, node, partitionKey, driver } = replica;
    const watermark = this.#losses.survivingOffset(replica, replica.watermark);
    const isNew = role.kind === 'leader' && before?.role !== role;
    // A leader that learns of its election late may lack records committed in a later epoch.
    const isLatest = role.kind === 'leader' && role.epoch >= known.epoch;
    if (isLatest) known.epoch = role.epoch;
    if (isNew && isLatest && end < known.watermark)
      throw new Violation(
        'leader-completeness',
        `node ${node} leads ${partitionKey} with ${end} records, ${known.watermark} were committed`,
      );
    if (watermark > known.watermark) known.watermark = watermark;
    const from = known.isTruncated ? known.end : (before?.watermark ?? 0);
    known.isTruncated = false;
    if (watermark > from && !this.#isRewritten(replica.partitionKey))
      this.#compare({ ...replica, epoch: reachedEpoch(driver.state) }, from, watermark);
  }

  #compare(replica: ReadReplica, from: number, to: number): void {
    for (let at = from; at < to;) {
      const read = replica.driver.reader.read({
        from: offset(at),
        maxBytes: 1_000_000,
        upTo: offset(to),
      });
      if (read instanceof Promise) {
        const start = at;
        read.then(
          ({ buffers }) =>
            this.#reportViolations(() => this.#compareFrom(replica, buffers, start, to)),
          () => this.#world.reach('comparison of a dead replica'),
        );
        return;
      }
      const next = this.#compareBatches(replica, read.buffers, to);
      if (next <= at) return;
      at = next;
    }
  }

  #compareFrom(replica: ReadReplica, batches: readonly Buffer[], from: number, to: number): void {
    const next = this.#compareBatches(replica, batches, to);
    if (next > from && next < to) this.#compare(replica, next, to);
  }

  /** Compares the batches with the committed history and returns the next offset to read. */
  #compareBatches(replica: ReadReplica, batches: readonly Buffer[], to: number): number {
    const known = this.#partition(replica.partitionKey);
    let next = 0;
    for (const bytes of batches) {
      for (let at = 0; at < bytes.length;) {
        const header = readBatchHeader(bytes, at);
        if (header.kind !== 'batch')
          throw new Violation(
            'committed-records',
            `node ${replica.node} ${replica.partitionKey}: no batch where one was committed`,
          );
        at += header.byteLength;
        next = header.lastOffset + 1;
        if (next > Math.min(to, this.#losses.lostFrom(replica.partitionKey, replica.epoch)))
          continue;
        const { baseOffset } = header;
        const fingerprint = fingerprintOf(header);
        const committed = known.batches.get(baseOffset);
        if (committed === undefined && baseOffset === known.end) {
          known.batches.set(baseOffset, { baseOffset, endOffset: next, fingerprint });
          known.end = next;
        } else if (
          committed !== undefined &&
          (committed.fingerprint !== fingerprint || committed.endOffset !== next)
        ) {
          throw new Violation(
            'committed-records',
            `node ${replica.node} ${replica.partitionKey} has ${fingerprint} at ${baseOffset}, committed was ${committed.fingerprint}`,
          );
        } else if (committed === undefined && baseOffset < known.end) {
          throw new Violation(
            'committed-records',
            `node ${replica.node} ${replica.partitionKey} begins a batch at ${baseOffset}, inside a committed one`,
          );
        }
      }
    }
    return next;
  }

  /**
   * Reports violations through the world, since a throw in a promise callback would not end the
   * run.
   */
  #reportViolations(work: () => void): void {
    try {
      work();
    } catch (caught) {
      if (!(caught instanceof Violation)) throw caught;
      this.#world.fail(caught.invariant, caught.message);
    }
  }

  #partition(partitionKey: string): CommittedPartition {
    return this.#partitions.getOrInsertComputed(partitionKey, () => ({
      batches: new Map(),
      end: 0,
      watermark: 0,
      epoch: 0,
      isTruncated: false,
    }));
  }
}

function fingerprintOf({ crc, leaderEpoch }: BatchHeader): string {
  return `${crc} epoch ${leaderEpoch}`;
}

interface AcknowledgedPartition {
  offsets: number[];
  /** Highest epoch that has had a leader. */
  epoch: number;
  deletedBelow: number;
}

/**
 * Checks that every new leader's log covers all offsets acknowledged at `all` or `semi-sync`
 * (rule leader-has-acked-records). The final audit compares the contents. After an unclean election,
 * offsets deleted in the lost history are reused, so this also checks that no log starts past an
 * acknowledged record that was never deleted. Later deletions would hide that from the audit.
 */
export class AcknowledgedRecordsChecker implements ReplicaChecker {
  readonly #losses: LossTracker;
  readonly #partitions = new Map<string, AcknowledgedPartition>();

  constructor(losses = new LossTracker()) {
    this.#losses = losses;
    losses.onLoss((partitionKey, from, start) => {
      const acknowledged = this.#partition(partitionKey);
      acknowledged.offsets = acknowledged.offsets.filter((offset) => offset < from);
      acknowledged.deletedBelow = Math.max(start, Math.min(acknowledged.deletedBelow, from));
    });
  }

  /** Records an acknowledgement that a producer received. */
  acknowledged(partitionKey: string, offset: number): void {
    this.#partition(partitionKey).offsets.push(offset);
  }

  changed({ replica, before, earlier }: ReplicaChange): void {
    const { role, partitionKey, end, node, logStart, driver } = replica;
    const acknowledged = this.#partition(partitionKey);
    const isElected = role.kind === 'leader' && before?.role !== role;
    const previous = before ?? earlier;
    // Applies to any role: a deletion may complete after the leader has stepped down.
    if (previous !== undefined && logStart > previous.logStart && logStart <= previous.watermark)
      acknowledged.deletedBelow = Math.max(
        acknowledged.deletedBelow,
        this.#losses.survivingOffset(replica, logStart),
      );
    if (driver.state.metadata?.uncleanEpoch !== undefined) this.#expectStart(replica, acknowledged);
    // A leader that learns of its election late may lack records acknowledged in a later epoch.
    if (!isElected || role.epoch < acknowledged.epoch) return;
    acknowledged.epoch = role.epoch;
    const acknowledgedEnd = Math.max(-1, ...acknowledged.offsets) + 1;
    if (end >= acknowledgedEnd) return;
    throw new Violation(
      'leader-has-acknowledged',
      `node ${node} leads ${partitionKey} with end offset ${end}, but records up to ${acknowledgedEnd} were acknowledged`,
    );
  }

  #expectStart(
    replica: SeenReplica,
    { offsets, deletedBelow, epoch }: AcknowledgedPartition,
  ): void {
    const { node, partitionKey, logStart, driver } = replica;
    if (logStart <= deletedBelow || driver.state.verifiedEpoch < epoch) return;
    const missing = offsets.find((offset) => offset >= deletedBelow && offset < logStart);
    if (missing === undefined) return;
    throw new Violation(
      'acknowledged-not-deleted',
      `${partitionKey} starts at ${logStart} on node ${node}, but offset ${missing} was acknowledged and never deleted`,
    );
  }

  #partition(partitionKey: string): AcknowledgedPartition {
    return this.#partitions.getOrInsertComputed(partitionKey, () => ({
      offsets: [],
      epoch: 0,
      deletedBelow: 0,
    }));
  }
}

/**
 * Checks that a record acknowledged at `all` is below the high watermark, and that one acknowledged
 * at `semi-sync` is stored on enough replicas (rule acks-are-accurate).
 */
export class AckLevelChecker implements ReplicaChecker {
  /** The lowest `semi.sync.replicas` that any topic in this run can have. */
  readonly #minSemiSyncReplicas: number;
  readonly #losses: LossTracker;
  readonly #watermarks = new Map<string, number>();
  /** Highest stored offset ever seen, by partition and node. The disk may since have been lost. */
  readonly #stored = new Map<string, Map<number, number>>();

  constructor(minSemiSyncReplicas: number, losses = new LossTracker()) {
    this.#minSemiSyncReplicas = minSemiSyncReplicas;
    this.#losses = losses;
    losses.onLoss((partitionKey, from) => {
      this.#watermarks.set(partitionKey, Math.min(from, this.#watermarks.get(partitionKey) ?? 0));
      const byNode = this.#stored.get(partitionKey);
      for (const [node, stored] of byNode ?? []) byNode?.set(node, Math.min(from, stored));
    });
  }

  changed({ replica }: ReplicaChange): void {
    const { partitionKey, node } = replica;
    const watermark = this.#losses.survivingOffset(replica, replica.watermark);
    const stored = this.#losses.survivingOffset(replica, replica.stored);
    if (watermark > (this.#watermarks.get(partitionKey) ?? 0))
      this.#watermarks.set(partitionKey, watermark);
    const byNode = this.#stored.getOrInsertComputed(partitionKey, () => new Map());
    if (stored > (byNode.get(node) ?? 0)) byNode.set(node, stored);
  }

  /** Validates an acknowledgement that a producer received. Returns the violation, if any. */
  acknowledged(partitionKey: string, offset: number, acks: Acks): string | undefined {
    const watermark = this.#watermarks.get(partitionKey) ?? 0;
    if (acks === 'all' && offset >= watermark)
      return `${partitionKey}: offset ${offset} acknowledged at acks=all, but the high watermark is ${watermark}`;
    if (acks !== 'semi-sync' || offset < watermark) return undefined;
    const ends = [...(this.#stored.get(partitionKey)?.values() ?? [])];
    const holders = ends.filter((end) => end > offset).length;
    if (holders >= this.#minSemiSyncReplicas) return undefined;
    return `${partitionKey}: offset ${offset} acknowledged at acks=semi-sync, but stored by ${holders} of ${this.#minSemiSyncReplicas} required replicas`;
  }
}

/**
 * Checks that the current leader never holds records whose deletion was acknowledged (rule join-isr-when-caught-up).
 * An unclean election voids this guarantee, because it may reuse their offsets.
 */
export class DeletedRecordsChecker implements ReplicaChecker {
  readonly #deletedBelow = new Map<string, number>();
  /** Highest epoch that has had a leader. A leader of an older epoch may have missed a deletion. */
  readonly #epochs = new Map<string, number>();

  acknowledged(partitionKey: string, logStart: number): void {
    this.#deletedBelow.set(
      partitionKey,
      Math.max(logStart, this.#deletedBelow.get(partitionKey) ?? 0),
    );
  }

  changed({ replica }: ReplicaChange): void {
    const { role, partitionKey, node, logStart, driver } = replica;
    if (role.kind !== 'leader' || role.epoch < (this.#epochs.get(partitionKey) ?? 0)) return;
    this.#epochs.set(partitionKey, role.epoch);
    const deletedBelow = this.#deletedBelow.get(partitionKey) ?? 0;
    if (logStart >= deletedBelow || driver.state.metadata?.uncleanEpoch !== undefined) return;
    throw new Violation(
      'deleted-stays-deleted',
      `node ${node} leads ${partitionKey} with log start offset ${logStart}, but deletion up to ${deletedBelow} was acknowledged`,
    );
  }
}
