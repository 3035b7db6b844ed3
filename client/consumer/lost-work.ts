/** What was finished and not committed when a session was lost or closed: whoever commits everything next is told of it. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { OwnedPartition } from './owned-partition.ts';

export class LostWork {
  /** Of each partition the last holding that was lost with something to commit. */
  readonly #lost = new Map<string, OwnedPartition>();

  /** These are lost now; a record that is under way may be finished yet. */
  keep(held: Iterable<OwnedPartition>): void {
    for (const owned of held)
      if (owned.tracker.inFlight > 0 || isAhead(owned, owned)) this.#lost.set(owned.key, owned);
  }

  /** Throws STALE_GENERATION, once, unless what is held now has been committed as far. */
  check(held: Iterable<OwnedPartition>): void {
    if (this.#lost.size === 0) return;
    const again = new Map(Array.from(held, (owned) => [owned.key, owned]));
    const missed = [...this.#lost.values()].find(
      (lost) => isAhead(lost, lost) && isAhead(lost, again.get(lost.key)),
    );
    for (const [key, { tracker }] of this.#lost) if (tracker.inFlight === 0) this.#lost.delete(key);
    if (missed === undefined) return;
    this.#lost.delete(missed.key);
    const { topic, partition } = missed.place;
    const text = `commit of ${topic}/${partition}: the session in which it was handled is over`;
    throw new HighwaterError('STALE_GENERATION', text, { facts: { topic, partition } });
  }
}

/** True if more is handled in the one holding than the other has committed. */
function isAhead(
  { tracker: { handled } }: OwnedPartition,
  of: OwnedPartition | undefined,
): boolean {
  return handled !== undefined && handled.offset > (of?.committed ?? -1);
}
