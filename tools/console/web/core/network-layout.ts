/**
 * Places the parties of a cluster in rows (clients, brokers, controllers), and the links and messages
 * between them. Links within a row are arcs, so that no link passes behind a party.
 */
import type { LinkState, Members, Party } from '../../lesson-messages.ts';
import type { Flight } from './traffic.ts';

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Box extends Point {
  readonly party: Party;
  readonly row: 'client' | 'broker' | 'controller';
  readonly column: number;
  readonly width: number;
  readonly height: number;
}

/** How long a message takes between two parties. */
export type Distance = (from: Party, to: Party) => number;

/** Brokers that are this far apart get twice the space between them. */
export const farMs = 10;

export function placeParties(
  members: Members,
  width: number,
  height: number,
  distanceMs?: Distance,
): Box[] {
  const { clients, brokers } = members;
  const controllers = members.controllers.filter((node) => !brokers.includes(node));
  const top = clients.length > 0 ? 18 : -height * 0.3;
  const bottom = height - (controllers.length > 0 ? 36 : clients.length > 0 ? -height * 0.3 : 30);
  const rows = [
    { row: 'client', parties: clients, y: top, share: 0.6, tall: 32 },
    { row: 'broker', parties: brokers, y: top + (bottom - top) * 0.4, share: 1, tall: 46 },
    { row: 'controller', parties: controllers, y: bottom, share: 0.85, tall: 38 },
  ] as const;
  return rows.flatMap(({ row, parties, y, share, tall }) => {
    const slots = slotsOf(
      parties,
      row === 'broker' && parties.length <= 3 ? distanceMs : undefined,
    );
    const lastSlot = slots.at(-1) ?? 0;
    const spacing = (width * share) / (lastSlot + 1);
    return parties.map((party, column) => ({
      party,
      row,
      column,
      x: width / 2 + ((slots[column] ?? 0) - lastSlot / 2) * spacing,
      y,
      width: Math.min(row === 'client' ? 96 : 116, spacing - (spacing > 110 ? 30 : 6)),
      height: tall,
    }));
  });
}

function slotsOf(parties: readonly Party[], distanceMs: Distance | undefined): number[] {
  let slot = 0;
  return parties.map((party, column) => {
    const previous = parties[column - 1];
    if (previous !== undefined) slot += (distanceMs?.(previous, party) ?? 0) >= farMs ? 2 : 1;
    return slot;
  });
}

/** A quadratic curve between the centres of two boxes. */
export class Curve {
  readonly #from: Box;
  readonly #to: Box;
  readonly #control: Point;

  constructor(from: Box, to: Box) {
    this.#from = from;
    this.#to = to;
    const columns = Math.abs(from.column - to.column);
    const hasRoom = columns === 1 && Math.abs(from.x - to.x) - from.width > 70;
    const arc = from.row === 'broker' ? 34 + columns * 12 : 12 + columns * 9;
    const sag = from.row !== to.row || hasRoom ? 0 : arc;
    this.#control = { x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 + 2 * sag };
  }

  get path(): string {
    const [from, control, to] = [this.#from, this.#control, this.#to];
    return `M${from.x} ${from.y}Q${control.x} ${control.y} ${to.x} ${to.y}`;
  }

  /**
   * The point at this share of the way from the edge of one box to that of the other, moved to the
   * right of the direction of travel by `aside`. `angle` is that direction, in degrees.
   */
  at(share: number, aside = 0): Point & { readonly angle: number } {
    const [start, end] = [this.#leave(this.#from, 0, 0.01), this.#leave(this.#to, 1, -0.01)];
    const t = start + (end - start) * share;
    const [{ x, y }, next] = [this.#point(t), this.#point(t + 0.01)];
    const angle = Math.atan2(next.y - y, next.x - x);
    return {
      x: x - Math.sin(angle) * aside,
      y: y + Math.cos(angle) * aside,
      angle: (angle * 180) / Math.PI,
    };
  }

  #leave(box: Box, start: number, step: number): number {
    const isInside = ({ x, y }: Point): boolean =>
      Math.abs(x - box.x) < box.width / 2 + 12 && Math.abs(y - box.y) < box.height / 2 + 8;
    let t = start;
    while (Math.abs(t - start) < 0.45 && isInside(this.#point(t))) t += step;
    return t;
  }

  #point(t: number): Point {
    const along = (axis: keyof Point): number =>
      (1 - t) ** 2 * this.#from[axis] +
      2 * t * (1 - t) * this.#control[axis] +
      t ** 2 * this.#to[axis];
    return { x: along('x'), y: along('y') };
  }
}

/** The state of one direction of a link, unless it simply works. */
export function faultOf(
  links: readonly LinkState[],
  { from, to }: Pick<LinkState, 'from' | 'to'>,
): LinkState | undefined {
  return links.find((link) => link.from === from && link.to === to);
}

export interface PlacedFlight extends Flight {
  readonly state: 'moving' | 'waiting' | 'dropped';
  /** Of the way along its link. */
  readonly share: number;
  /** How many messages are in this place. Only the latest is drawn. */
  readonly count: number;
}

/** The mark of a cut is in the middle of its link, and messages wait just before it. */
const cutShare = 0.125;

export function placeFlights(
  flights: readonly Flight[],
  links: readonly LinkState[],
  atMs: number,
): PlacedFlight[] {
  const places = new Map<string | number, PlacedFlight>();
  for (const flight of flights) {
    const { message, droppedAtMs } = flight;
    const limit = faultOf(links, message)?.condition === 'cut' ? cutShare : 1;
    const flownMs = (droppedAtMs ?? atMs) - message.atMs;
    const share = Math.min(limit, flownMs / (message.dueMs - message.atMs) || 0);
    const state = droppedAtMs !== undefined ? 'dropped' : share < limit ? 'moving' : 'waiting';
    const place = state === 'moving' ? message.id : `${message.from} ${message.to} ${state}`;
    places.set(place, { ...flight, state, share, count: (places.get(place)?.count ?? 0) + 1 });
  }
  return [...places.values()];
}
