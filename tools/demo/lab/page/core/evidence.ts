/** Answers the course's questions about a run, from its facts. */
import type { Fact, FactOf, Message, Totals } from '../../../../console/lesson-messages.ts';

const noRecords = { sent: 0, acknowledged: 0, failed: 0, read: 0, lost: 0 };

export class Evidence {
  readonly #facts: readonly Fact[];

  constructor(facts: readonly Fact[]) {
    this.#facts = facts;
  }

  all<Kind extends Fact['kind']>(kind: Kind): FactOf<Kind>[] {
    return this.#facts.filter((fact): fact is FactOf<Kind> => fact.kind === kind);
  }

  totalsAt(atMs = Infinity): Omit<Totals, 'kind' | 'atMs'> {
    return this.all('totals').findLast((totals) => totals.atMs <= atMs) ?? noRecords;
  }

  /** How long after record number `count` was sent that many were acknowledged or read. Infinity if never. */
  delayMs(count: number, until: 'acknowledged' | 'read'): number {
    const reachedMs = (name: 'sent' | typeof until) =>
      this.all('totals').find((totals) => totals[name] >= count)?.atMs ?? Infinity;
    return reachedMs(until) - reachedMs('sent');
  }

  /** When a node first had stored this many records. Infinity if never. */
  storedMs(node: number, count: number): number {
    return (
      this.all('replica').find((log) => log.node === node && log.storedEnd >= count)?.atMs ??
      Infinity
    );
  }

  /** The producer's attempts to write. */
  writes(): Message[] {
    return this.all('message').filter(({ acks }) => acks !== undefined);
  }

  /** The first moment at which two nodes were both running, and both believed that they led. */
  splitBrainMs(): number | undefined {
    const leaders = new Set<number>();
    const isAwake = new Map<number, boolean>();
    for (const fact of this.#facts) {
      if (fact.kind === 'node') {
        isAwake.set(fact.node, fact.condition !== 'frozen');
        if (['killed', 'powered off'].includes(fact.condition)) leaders.delete(fact.node);
      } else if (fact.kind !== 'replica') continue;
      else if (fact.leadingEpoch === null) leaders.delete(fact.node);
      else leaders.add(fact.node);
      if ([...leaders].filter((node) => isAwake.get(node) !== false).length > 1) return fact.atMs;
    }
    return undefined;
  }
}
