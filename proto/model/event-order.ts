/** The order of the events of the flight recorder, whichever controller tells them. */
export interface EventPosition {
  readonly revision: number;
  readonly sequence: number;
}

/** Each controller numbers its own events, but they share no revision: within one the numbers are of one journal. */
export function isEventBefore(one: EventPosition, other: EventPosition): boolean {
  if (one.revision !== other.revision) return one.revision < other.revision;
  return one.sequence < other.sequence;
}
