/** For what a verb tells of while it waits: it looks, since nothing calls back when nothing happens. */
import { type CommandContext, clockOf } from './command.ts';

const lookMs = 1_000;

/** Looks until it is disposed of. */
export function eachSecond(input: CommandContext, look: () => void): Disposable {
  const clock = clockOf(input);
  const again = (): void => {
    timer = clock.after(lookMs, again);
    look();
  };
  let timer = clock.after(lookMs, again);
  return { [Symbol.dispose]: () => timer.cancel() };
}
