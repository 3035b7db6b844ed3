/**
 * Costly answers are made a few at a time for each source, such as a topic or a partition. One holds much memory while
 * it waits for a disk or another node, where the callers' turns do not see it: a thousand at once would take
 * gigabytes, and go on long after their callers have given up.
 */
import { FewAtOnce } from './few-at-once.ts';
import { afterTurn } from './once-per-turn.ts';
import type { RpcCallContext } from './rpc.ts';

const atOnce = 2;

/**
 * Each source has a line of its own, so one that is large or stalled holds up no other. Who gives up leaves it at
 * once: no bound counts that call any more, and it would keep its stream and its connection as long as the stall lasts.
 */
export class FewPerSource<Source> {
  readonly #lines = new Map<Source, { readonly few: FewAtOnce; askers: number }>();

  async run<Answer>(
    source: Source,
    asker: Pick<RpcCallContext, 'signal' | 'soon'>,
    answer: () => Promise<Answer>,
  ): Promise<Answer> {
    const line = this.#lines.get(source) ?? { few: new FewAtOnce(atOnce), askers: 0 };
    this.#lines.set(source, line);
    const waits = ++line.askers > atOnce;
    try {
      return await line.few.run(async () => {
        // Where none has to wait for anything, the whole line would else be done in one turn.
        if (waits) await afterTurn(asker);
        asker.signal.throwIfAborted();
        return answer();
      }, asker.signal);
    } finally {
      if (--line.askers === 0) this.#lines.delete(source);
    }
  }
}
