/** The order of the events of the flight recorder, whichever controller tells them. */
export interface EventPlace {
  readonly revision: number;
  readonly sequence: number;
}

/** Each controller numbers its own events, but they share no revision: within one the numbers are of one journal. */
export function isBefore(one: EventPlace, other: EventPlace): boolean {
  if (one.revision !== other.revision) return one.revision < other.revision;
  return one.sequence < other.sequence;
}
