/** The records of a state topic. Each has a schedule's name as its key, and JSON as its value. */
import type { SchedulePosition } from './core/occurrences.ts';

export const lockSuffix = '.schedule';
/** A schedule's lock has this prefix and the state topic as its value, so that a listing can find the topic. */
export const lockValuePrefix = 'stateTopic=';

export function isScheduleName(name: unknown): boolean {
  return typeof name === 'string' && /^[!-~]{1,200}$/.test(name);
}

/** Only the position decides anything. The rest is for listings, and version 0.1.0 leaves it out. */
export interface ScheduleState extends SchedulePosition {
  /** The latest occurrence that was produced. */
  readonly lastMs: number | undefined;
  readonly cron: string | undefined;
  readonly timeZone: string | undefined;
  readonly topic: string | undefined;
}

/** Returns undefined if the text is not a schedule's state. */
export function parseState(text: string): ScheduleState | undefined {
  const asText = (value: unknown) => (typeof value === 'string' ? value : undefined);
  try {
    const { afterMs, nextMs, lastMs, cron, timeZone, topic } = JSON.parse(text) as ScheduleState;
    if (!Number.isSafeInteger(afterMs) || !Number.isSafeInteger(nextMs)) return undefined;
    return {
      afterMs,
      nextMs,
      lastMs: Number.isSafeInteger(lastMs) ? lastMs : undefined,
      cron: asText(cron),
      timeZone: asText(timeZone),
      topic: asText(topic),
    };
  } catch {
    return undefined;
  }
}
