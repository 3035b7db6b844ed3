/**
 * Once somebody was told that records are deleted, no leader of the latest epoch has them (rule B3.4). An unclean
 * election ends that promise: their offsets may be those of new records.
 */
import type { ReplicaChange, ReplicaChecker } from '../cluster/replica-watch.ts';
import { Violation } from '../world.ts';

export class DeletedRecords implements ReplicaChecker {
  readonly #deletedBelow = new Map<string, number>();
  /** The highest epoch that anybody has led: who learns late of an earlier one may have missed a deletion. */
  readonly #epochs = new Map<string, number>();

  /** `place` is `topicId/partition`. */
  acknowledged(place: string, logStart: number): void {
    this.#deletedBelow.set(place, Math.max(logStart, this.#deletedBelow.get(place) ?? 0));
  }

  changed({ replica }: ReplicaChange): void {
    const { role, place, node, logStart, driver } = replica;
    if (role.kind !== 'leader' || role.epoch < (this.#epochs.get(place) ?? 0)) return;
    this.#epochs.set(place, role.epoch);
    const deletedBelow = this.#deletedBelow.get(place) ?? 0;
    if (logStart >= deletedBelow || driver.state.metadata?.uncleanEpoch !== undefined) return;
    throw new Violation(
      'deleted-stays-deleted',
      `node ${node} leads ${place} from ${logStart} on, all below ${deletedBelow} was said to be deleted`,
    );
  }
}
