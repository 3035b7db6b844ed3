import type { Clock } from '../../../../proto/runtime/clock.ts';
import { realClock } from './grpc-fixture.ts';

/** Work of which each piece takes a second on its clock, counted by turns of the event loop. */
export class SlowWork {
  count = 0;
  maxPerTick = 0;
  #inTurn = 0;
  readonly clock: Clock = { ...realClock, now: () => realClock.now() + 1_000 * this.count };

  do(): void {
    this.count++;
    this.maxPerTick = Math.max(this.maxPerTick, ++this.#inTurn);
    realClock.soon(() => (this.#inTurn = 0));
  }
}
