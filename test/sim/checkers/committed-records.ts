/**
 * Everything that was ever below a watermark, once and for all: every replica has the same batches
 * below its own (S3, S6, S7), and a new leader has all of it (S1). An unclean election takes back what it loses.
 */

import { offset } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import type { ReplicaChange, ReplicaChecker, SeenReplica } from '../cluster/replica-watch.ts';
import { Violation, type World } from '../world.ts';
import { Losses, reachedEpoch } from './losses.ts';

interface CommittedBatch {
  readonly baseOffset: number;
  readonly endOffset: number;
  readonly stamp: string;
}

interface CommittedPartition {
  /** By base offset. */
  readonly batches: Map<number, CommittedBatch>;
  /** Where the next batch begins. */
  end: number;
  /** The highest watermark that any replica has had. */
  watermark: number;
  /** The highest epoch that anybody has led. */
  epoch: number;
  /** In this event, by the election of a replica that may have committed other batches there. */
  isCut: boolean;
}

/** With the epoch that it had reached when the read began. */
type ReadReplica = SeenReplica & { readonly epoch: number };

export class CommittedRecords implements ReplicaChecker {
  readonly #world: World;
  readonly #isRewritten: (place: string) => boolean;
  readonly #losses: Losses;
  readonly #partitions = new Map<string, CommittedPartition>();

  /** `isRewritten`: compaction makes batches anew, each replica for itself; then only offsets are compared. */
  constructor(
    world: World,
    isRewritten: (place: string) => boolean = () => false,
    losses = new Losses(),
  ) {
    this.#world = world;
    this.#isRewritten = isRewritten;
    this.#losses = losses;
    losses.onLoss((place, from) => {
      const known = this.#of(place);
      for (const base of known.batches.keys()) if (base >= from) known.batches.delete(base);
      known.end = Math.min(known.end, from);
      known.watermark = Math.min(known.watermark, from);
      known.isCut = true;
    });
  }

  /** The highest watermark of a partition so far. */
  watermark(place: string): number {
    return this.#partitions.get(place)?.watermark ?? 0;
  }

  changed({ replica, before }: ReplicaChange): void {
    const known = this.#of(replica.place);
    const { role, end, node, place, driver } = replica;
    const watermark = this.#losses.kept(replica, replica.watermark);
    const isNew = role.kind === 'leader' && before?.role !== role;
    // Whoever learns late that it was elected may lack what a later epoch has committed.
    const isLatest = role.kind === 'leader' && role.epoch >= known.epoch;
    if (isLatest) known.epoch = role.epoch;
    if (isNew && isLatest && end < known.watermark)
      throw new Violation(
        'leader-completeness',
        `node ${node} leads ${place} with ${end} records, ${known.watermark} were committed`,
      );
    if (watermark > known.watermark) known.watermark = watermark;
    const from = known.isCut ? known.end : (before?.watermark ?? 0);
    known.isCut = false;
    if (watermark > from && !this.#isRewritten(replica.place))
      this.#compare({ ...replica, epoch: reachedEpoch(driver.state) }, from, watermark);
  }

  #compare(replica: ReadReplica, from: number, to: number): void {
    for (let at = from; at < to; ) {
      const read = replica.driver.log.read(offset(at), { maxBytes: 1_000_000, below: offset(to) });
      if (read instanceof Promise) {
        const start = at;
        read.then(
          (batches) => this.#later(() => this.#compareFrom(replica, batches, start, to)),
          () => this.#world.reach('comparison of a dead replica'),
        );
        return;
      }
      const next = this.#take(replica, read, to);
      if (next <= at) return;
      at = next;
    }
  }

  #compareFrom(replica: ReadReplica, batches: readonly Buffer[], from: number, to: number): void {
    const next = this.#take(replica, batches, to);
    if (next > from && next < to) this.#compare(replica, next, to);
  }

  /** Compares what was read; returns where the next batch begins. */
  #take(replica: ReadReplica, batches: readonly Buffer[], to: number): number {
    const known = this.#of(replica.place);
    let next = 0;
    for (const bytes of batches) {
      for (let at = 0; at < bytes.length; ) {
        const header = readBatchHeader(bytes, at);
        if (header.kind !== 'batch')
          throw new Violation(
            'committed-records',
            `node ${replica.node} ${replica.place}: no batch where one was committed`,
          );
        at += header.byteLength;
        next = header.lastOffset + 1;
        if (next > Math.min(to, this.#losses.lostFrom(replica.place, replica.epoch))) continue;
        const { baseOffset } = header;
        const stamp = `${header.crc} epoch ${header.leaderEpoch}`;
        const committed = known.batches.get(baseOffset);
        if (committed === undefined && baseOffset === known.end) {
          known.batches.set(baseOffset, { baseOffset, endOffset: next, stamp });
          known.end = next;
        } else if (
          committed !== undefined &&
          (committed.stamp !== stamp || committed.endOffset !== next)
        ) {
          throw new Violation(
            'committed-records',
            `node ${replica.node} ${replica.place} has ${stamp} at ${baseOffset}, committed was ${committed.stamp}`,
          );
        } else if (committed === undefined && baseOffset < known.end) {
          throw new Violation(
            'committed-records',
            `node ${replica.node} ${replica.place} begins a batch at ${baseOffset}, inside a committed one`,
          );
        }
      }
    }
    return next;
  }

  /** What is found outside an event ends the run after it. */
  #later(work: () => void): void {
    try {
      work();
    } catch (caught) {
      if (!(caught instanceof Violation)) throw caught;
      this.#world.fail(caught.invariant, caught.message);
    }
  }

  #of(place: string): CommittedPartition {
    let known = this.#partitions.get(place);
    if (known === undefined) {
      known = { batches: new Map(), end: 0, watermark: 0, epoch: 0, isCut: false };
      this.#partitions.set(place, known);
    }
    return known;
  }
}
