/**
 * Decides how fast the lab's time passes. A message takes about a millisecond and a timeout several
 * seconds, so no fixed speed shows both: time slows down only while a message is moving.
 */
import { countUntil, type Timed } from '../../../../console/web/core/moments.ts';
import { placeFlights } from '../../../../console/web/core/network-layout.ts';
import type { Replay } from '../../../../console/web/core/replay.ts';

export interface Pace {
  readonly label: string;
  /** Simulated milliseconds for each real one, while no message is moving. */
  readonly rate: number;
  /** The least time that a message is on the screen for. With 0, messages do not slow time down. */
  readonly flightMs: number;
}

export const paces = {
  study: { label: 'Study each message', rate: 0.5, flightMs: 1_400 },
  follow: { label: 'Follow messages', rate: 1, flightMs: 500 },
  brisk: { label: 'Brisk', rate: 2, flightMs: 120 },
  real: { label: 'Real time', rate: 1, flightMs: 0 },
  fast: { label: '10× real time', rate: 10, flightMs: 0 },
} as const satisfies Record<string, Pace>;

export interface Playhead {
  readonly atMs: number;
  readonly pace: keyof typeof paces;
  readonly showsHeartbeats: boolean;
}

/** A frame that comes later than this, as in a tab that was hidden, does not catch up. */
const maxFrameMs = 100;

export function flightsAt(replay: Replay, { atMs, showsHeartbeats }: Playhead) {
  const links = replay.networksAt(atMs)[0]?.links ?? [];
  return placeFlights(replay.traffic.flightsAt(atMs, showsHeartbeats), links, atMs);
}

/** Simulated milliseconds for each real one. A message that waits does not hold time back. */
export function rateAt(replay: Replay, playhead: Playhead): number {
  const { rate, flightMs } = paces[playhead.pace];
  if (flightMs === 0) return rate;
  return flightsAt(replay, playhead)
    .filter(({ state, message }) => state === 'moving' && message.dueMs > message.atMs)
    .reduce<number>(
      (least, { message }) => Math.min(least, (message.dueMs - message.atMs) / flightMs),
      rate,
    );
}

/** Where the playhead is after a frame. It stops where a message leaves, so that none is skipped. */
export function frameEndMs(replay: Replay, playhead: Playhead, frameMs: number): number {
  const { atMs, pace, showsHeartbeats } = playhead;
  const endMs = atMs + Math.min(frameMs, maxFrameMs) * rateAt(replay, playhead);
  if (paces[pace].flightMs === 0) return endMs;
  return Math.min(endMs, replay.traffic.nextDepartureMs(atMs, showsHeartbeats));
}

/** The cluster stops only at whole microseconds, and must not stop short of the playhead. */
export function nextMicrosecond(ms: number): number {
  const nearest = Math.round(ms * 1_000);
  return (nearest / 1_000 < ms ? nearest + 1 : nearest) / 1_000;
}

/** The item that a step leads to. Items that share a time are visited one by one. */
export function neighbour<Item extends Timed>(
  items: readonly Item[],
  { atMs, selected }: { readonly atMs: number; readonly selected: Timed | undefined },
  direction: 1 | -1,
): Item | undefined {
  const count = countUntil(items, atMs);
  if (items[count - 1]?.atMs !== atMs) return items[direction === 1 ? count : count - 1];
  const index = items.lastIndexOf(selected as Item, count - 1);
  return items[(items[index]?.atMs === atMs ? index : count - 1) + direction];
}
