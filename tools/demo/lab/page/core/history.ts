/**
 * Bounds what the lab's page remembers. A record gives rise to about fifty facts, so a stream that runs
 * to the end would leave a million, and a browser needs several times their size to work with them.
 */
import type { Fact } from '../../../../console/lesson-messages.ts';
import { countUntil, latestAt, type Timed } from '../../../../console/web/core/moments.ts';

/** The messages that every record causes. The others belong to an event. */
const routineMessages = new Set(['records', 'ack', 'watermark', 'heartbeat']);
const sampleMs = 1_000;

/**
 * Of the facts up to `untilMs`, drops the routine messages that had ended by then, and keeps the logs
 * and totals only as they were at each whole second and at each event. Takes facts in time order.
 */
export function thinOut(facts: readonly Fact[], untilMs: number): Fact[] {
  const old = facts.slice(0, countUntil(facts, untilMs));
  const events = old.filter(({ kind }) => kind === 'narration');
  const ended = new Set<number>();
  const dropped = new Set<number>();
  for (const fact of old) if (fact.kind === 'arrival') ended.add(fact.id);
  for (const fact of old)
    if (fact.kind === 'message' && routineMessages.has(fact.type) && ended.has(fact.id))
      dropped.add(fact.id);
  /** Going backwards, the moment that each subject's last kept state stands for. */
  const moments = new Map<string | number, number>();
  const isKept = (fact: Fact): boolean => {
    if (fact.kind === 'message' || fact.kind === 'arrival') return !dropped.has(fact.id);
    if (!['replica', 'totals', 'acknowledgements'].includes(fact.kind)) return true;
    while ((events.at(-2)?.atMs ?? -1) >= fact.atMs) events.pop();
    const eventMs = events.at(-1)?.atMs ?? -1;
    const secondMs = Math.ceil(fact.atMs / sampleMs) * sampleMs;
    const momentMs = eventMs < fact.atMs ? secondMs : Math.min(eventMs, secondMs);
    const subject = fact.kind === 'replica' ? fact.node : fact.kind;
    if (moments.get(subject) === momentMs) return false;
    moments.set(subject, momentMs);
    return true;
  };
  return [...old.toReversed().filter(isKept).reverse(), ...facts.slice(old.length)];
}

/** The latest moment, up to this time, at which facts that were thinned out are still exact. */
export function sampledMs(events: readonly Timed[], atMs: number): number {
  return Math.max(Math.floor(atMs / sampleMs) * sampleMs, latestAt(events, atMs)?.atMs ?? 0);
}
