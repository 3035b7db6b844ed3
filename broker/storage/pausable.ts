/** Work that says where it may be left for a while: one batch may hold millions of records. */

/** Whoever runs it decides at each `yield` whether others come first. */
export type Pausable<Result> = Generator<undefined, Result, undefined>;

/** True of every so many records: they take milliseconds together. */
export function mayPauseAt(index: number): boolean {
  return index % 1_024 === 1_023;
}
