/**
 * Lookups by time take turns at the disk. On a busy one, those of a wide topic take longer than a call may: what was
 * found is told in time and the rest refused, so that the caller asks again for the rest only, and comes to an end.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { Semaphore } from '../../proto/runtime/concurrency.ts';
import type { RpcCallContext } from '../../proto/runtime/rpc.ts';

/** Each holds a piece of a file: one question may name as many partitions as a topic has. */
const atOnce = 8;

/** Rejects with OVERLOADED where its turn has not come in time. */
export type LookUp = <Found>(find: () => Promise<Found>) => Promise<Found>;

/** One for each broker. */
export class TimeLookups {
  readonly #line = new Semaphore(atOnce);
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** None begins after half of the call's time: the other half is for those under way, and for the way back. */
  async ofCall<Answer>(
    { signal, deadlineMs }: Pick<RpcCallContext, 'signal' | 'deadlineMs'>,
    answer: (lookUp: LookUp) => Promise<Answer>,
  ): Promise<Answer> {
    const over = new AbortController();
    const end = (): void =>
      over.abort(new HighwaterError('OVERLOADED', 'the disk was too busy to look the time up'));
    const timer = this.#clock.after(deadlineMs / 2, end);
    signal.addEventListener('abort', end, { once: true });
    // Only a few of one call stand in the line: a question for one partition does not wait for thousands.
    const own = new Semaphore(atOnce);
    try {
      return await answer((find) => own.run(() => this.#line.run(find, over.signal)));
    } finally {
      timer.cancel();
      signal.removeEventListener('abort', end);
    }
  }
}
