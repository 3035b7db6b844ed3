/**
 * Descriptions of topics and groups are made a few at a time (row F29). One that measures lag holds a row for each
 * partition while it waits for the disk, where the callers' turns do not see it: a thousand at once would take
 * gigabytes, and go on long after their callers have given up.
 */
import { FewAtOnce } from '../../proto/ports/few-at-once.ts';
import { afterTurn } from '../../proto/ports/once-per-turn.ts';
import type { RpcCallContext } from '../../proto/ports/rpc.ts';

const atOnce = 2;

/**
 * Each source has a line of its own, so one that is large or stalled holds up no other. Who gives up leaves it at
 * once: no bound counts that call any more, and it would keep its stream and its connection as long as the stall lasts.
 */
export class Descriptions<Source> {
  readonly #lines = new Map<Source, { readonly few: FewAtOnce; askers: number }>();

  async make<Description>(
    source: Source,
    context: Pick<RpcCallContext, 'signal' | 'soon'>,
    describe: () => Promise<Description>,
  ): Promise<Description> {
    const line = this.#lines.get(source) ?? { few: new FewAtOnce(atOnce), askers: 0 };
    this.#lines.set(source, line);
    const waits = ++line.askers > atOnce;
    try {
      return await line.few.run(async () => {
        // Where none needs the disk, the whole line would else be done in one turn.
        if (waits) await afterTurn(context);
        context.signal.throwIfAborted();
        return describe();
      }, context.signal);
    } finally {
      if (--line.askers === 0) this.#lines.delete(source);
    }
  }
}
