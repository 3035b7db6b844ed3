import type { Clock } from './clock.ts';

/** Resolves when what this turn has produced is done. */
export function afterTurn(clock: Pick<Clock, 'soon'>): Promise<void> {
  return new Promise((resolve) => clock.soon(resolve));
}

/** Makes a call that may come any number of times in a turn; the work is done once, when the turn is over. */
export function oncePerTurn(clock: Pick<Clock, 'soon'>, work: () => void): () => void {
  let isDue = false;
  const run = (): void => {
    isDue = false;
    work();
  };
  return () => {
    if (isDue) return;
    isDue = true;
    clock.soon(run);
  };
}

/** The same for many: when the turn is over the work is done for each that was named in it, in one go. */
export function eachAfterTurn<Item>(
  clock: Clock,
  work: (item: Item) => void,
): (item: Item) => void {
  let due: Item[] = [];
  const workSoon = oncePerTurn(clock, () => {
    const items = due;
    due = [];
    for (const item of items) work(item);
  });
  return (item) => {
    due.push(item);
    workSoon();
  };
}
