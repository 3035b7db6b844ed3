/** Calls to the controller that is active, whoever that is by then, until one answers. */
import type { ControlMethod } from '../../proto/link/control-methods.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { type ControllerLinks, isTransient } from '../cluster/controller-links.ts';
import type { MetadataSource } from './metadata-source.ts';

export interface ActiveControllerOptions {
  readonly links: ControllerLinks;
  readonly source: Pick<MetadataSource, 'activeController' | 'isOver' | 'watch'>;
  readonly clock: Clock;
}

const attemptMs = 5_000;
const pauseMs = 50;

export class ActiveController {
  readonly #options: ActiveControllerOptions;

  constructor(options: ActiveControllerOptions) {
    this.#options = options;
  }

  /**
   * Asks again until there is an answer or a refusal; what is asked must bear that. Not after `signal`: no bound
   * counts a call that was given up, and its change would be made long after its caller has done something else.
   */
  async call<Request, Response>(
    method: ControlMethod<Request, Response>,
    message: Request,
    deadlineMs: number,
    signal?: AbortSignal,
  ): Promise<Response> {
    const { clock, links, source } = this.#options;
    // The caller is to hear of it before its own deadline.
    const giveUpMs = clock.now() + deadlineMs * 0.9;
    let last: HighwaterError | undefined;
    // An attempt may have been applied: only an answer settles that, no failure of a later attempt.
    let isUnsure = false;
    // A broker that stops reaches no controller any more: its caller is better off with another one.
    while (clock.now() < giveUpMs && !source.isOver) {
      signal?.throwIfAborted();
      const active = source.activeController;
      if (active !== undefined) {
        try {
          const waitMs = Math.min(attemptMs, giveUpMs - clock.now());
          return await links.call(active, method, message, waitMs);
        } catch (caught) {
          last = HighwaterError.from(caught);
          isUnsure ||= last.mayHaveBeenApplied;
          const isUnheard = isUnsure && last.code === 'OVERLOADED';
          if (!isUnheard && !isTransient(last)) throw last;
        }
      }
      await this.#pause(active);
    }
    throw new HighwaterError(
      isUnsure ? 'OUTCOME_UNKNOWN' : 'CONTROLLER_NOT_AVAILABLE',
      source.isOver ? 'this broker stops' : 'no active controller answered in time',
      { cause: last },
    );
  }

  /** Until another controller than this one is known to be active or this broker stops, but not for long. */
  #pause(active: NodeId | undefined): Promise<void> {
    const { clock, source } = this.#options;
    const hasNews = (): boolean => {
      const present = source.activeController;
      return source.isOver || (present !== active && present !== undefined);
    };
    // It may have become known while the last one was asked.
    if (hasNews()) return Promise.resolve();
    return new Promise((resolve) => {
      const end = (): void => {
        stop();
        timer.cancel();
        resolve();
      };
      const timer = clock.after(pauseMs, end);
      const stop = source.watch(() => {
        if (hasNews()) end();
      });
    });
  }
}
