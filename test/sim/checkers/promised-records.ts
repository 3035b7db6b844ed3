/**
 * S1 for what was acknowledged at `all` or `semi-sync`: from the acknowledgement on, the log of every
 * new leader reaches beyond the record. That it is the same record is found at the end, by the audit.
 *
 * Nor does a log begin behind it after an unclean election, unless it was deleted: offsets that were
 * deleted in the lost history are those of new records. The audit cannot tell, since more is deleted until then.
 */
import type { ReplicaChange, ReplicaChecker, SeenReplica } from '../cluster/replica-watch.ts';
import { Violation } from '../world.ts';
import { Losses } from './losses.ts';

interface Promised {
  offsets: number[];
  /** The highest epoch that anybody has led. */
  epoch: number;
  deletedBelow: number;
}

export class PromisedRecords implements ReplicaChecker {
  readonly #losses: Losses;
  readonly #partitions = new Map<string, Promised>();

  constructor(losses = new Losses()) {
    this.#losses = losses;
    losses.onLoss((place, from, start) => {
      const promised = this.#of(place);
      promised.offsets = promised.offsets.filter((offset) => offset < from);
      promised.deletedBelow = Math.max(start, Math.min(promised.deletedBelow, from));
    });
  }

  /** A writer was told; `place` is `topicId/partition`. */
  acknowledged(place: string, offset: number): void {
    this.#of(place).offsets.push(offset);
  }

  changed({ replica, before, earlier }: ReplicaChange): void {
    const { role, place, end, node, logStart, driver } = replica;
    const promised = this.#of(place);
    const isElected = role.kind === 'leader' && before?.role !== role;
    const was = before ?? earlier;
    // In any role: a deletion may be carried out only after the lead in which it was asked for.
    if (was !== undefined && logStart > was.logStart && logStart <= was.watermark)
      promised.deletedBelow = Math.max(promised.deletedBelow, this.#losses.kept(replica, logStart));
    if (driver.state.metadata?.uncleanEpoch !== undefined) this.#expectStart(replica, promised);
    // Whoever learns late that it was elected may lack what a later epoch has acknowledged.
    if (!isElected || role.epoch < promised.epoch) return;
    promised.epoch = role.epoch;
    const promisedEnd = Math.max(-1, ...promised.offsets) + 1;
    if (end >= promisedEnd) return;
    throw new Violation(
      'leader-has-promised',
      `node ${node} leads ${place} with ${end} records, ${promisedEnd} were promised`,
    );
  }

  #expectStart(replica: SeenReplica, { offsets, deletedBelow, epoch }: Promised): void {
    const { node, place, logStart, driver } = replica;
    if (logStart <= deletedBelow || driver.state.verifiedEpoch < epoch) return;
    const missing = offsets.find((offset) => offset >= deletedBelow && offset < logStart);
    if (missing === undefined) return;
    throw new Violation(
      'promised-not-deleted',
      `node ${node} begins ${place} at ${logStart}, ${missing} was promised and nobody has deleted it`,
    );
  }

  #of(place: string): Promised {
    let known = this.#partitions.get(place);
    if (known === undefined)
      this.#partitions.set(place, (known = { offsets: [], epoch: 0, deletedBelow: 0 }));
    return known;
  }
}
