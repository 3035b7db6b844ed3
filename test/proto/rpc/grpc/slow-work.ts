import type { Clock } from '../../../../proto/runtime/clock.ts';
import { realClock } from './grpc-fixture.ts';

/** Fake work that advances its clock by a second per call, and counts calls per event-loop tick. */
export class SlowWork {
  count = 0;
  maxPerTick = 0;
  #inThisTick = 0;
  readonly clock: Clock = { ...realClock, now: () => realClock.now() + 1_000 * this.count };

  do(): void {
    this.count++;
    this.maxPerTick = Math.max(this.maxPerTick, ++this.#inThisTick);
    realClock.soon(() => (this.#inThisTick = 0));
  }
}
