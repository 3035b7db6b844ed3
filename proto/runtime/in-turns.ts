import type { Clock } from './clock.ts';
import { afterTurn } from './once-per-turn.ts';

/** What is done with each costs microseconds; beyond this many the node would keep its peers waiting. */
const perTurn = 100;

/** The same things, some in each turn: with very many of them everything else goes on in between. */
export async function* inTurns<Thing>(
  things: readonly Thing[],
  clock: Pick<Clock, 'soon'>,
): AsyncGenerator<Thing> {
  for (const [at, thing] of things.entries()) {
    if (at > 0 && at % perTurn === 0) await afterTurn(clock);
    yield thing;
  }
}
