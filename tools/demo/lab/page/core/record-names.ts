/**
 * Learns which record is at which place. A leader's messages say so. One that is cut off may send none, so
 * what it appends is taken to be the records that have reached it from the producer.
 */
import type { Fact, Message, Party, ReplicaState } from '../../../../console/lesson-messages.ts';

export class RecordNames {
  readonly #names = new Map<string, string>();
  /** The producer's messages that are on their way. */
  readonly #writes = new Map<number, Message>();
  /** For each node, the records that have reached it since it last appended. */
  readonly #arrived = new Map<Party, Set<string>>();
  readonly #logEnds = new Map<number, number>();

  get(leaderEpoch: number, offset: number): string | undefined {
    return this.#names.get(`${leaderEpoch} ${offset}`);
  }

  observe(fact: Fact): void {
    if (fact.kind === 'replica') this.#onLog(fact);
    else if (fact.kind === 'arrival') this.#onArrival(fact.id, fact.isDropped);
    else if (fact.kind === 'message' && fact.from === 'producer') this.#writes.set(fact.id, fact);
    else if (fact.kind === 'message')
      for (const { leaderEpoch, offset, name } of fact.records ?? [])
        this.#names.set(`${leaderEpoch} ${offset}`, name);
  }

  #onArrival(id: number, isDropped: boolean): void {
    const write = this.#writes.get(id);
    this.#writes.delete(id);
    if (write === undefined || isDropped) return;
    for (const { name } of write.records ?? [])
      this.#arrived.getOrInsert(write.to, new Set()).add(name);
  }

  #onLog({ node, leadingEpoch, logEnd }: ReplicaState): void {
    const count = logEnd - (this.#logEnds.get(node) ?? 0);
    this.#logEnds.set(node, logEnd);
    if (count <= 0) return;
    const names = [...(this.#arrived.get(node) ?? [])];
    this.#arrived.delete(node);
    // With more arrivals than records, some were refused, and there is no telling which.
    if (leadingEpoch === null || names.length !== count) return;
    for (const [index, name] of names.entries())
      this.#names.getOrInsert(`${leadingEpoch} ${logEnd - count + index}`, name);
  }
}
