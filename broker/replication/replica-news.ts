/**
 * What replicas tell the log. One incident may concern thousands of them: a few are told one by one, the
 * others are counted, so that the log at `info` still tells its story.
 */
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { LogFields, Logger } from '../../proto/runtime/logger.ts';

const spanMs = 1_000;
/** Of one event within a span. */
const singlesMax = 10;

interface Span {
  count: number;
  readonly end: () => void;
  readonly timer: Timer;
}

export class ReplicaNews {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #spans = new Map<string, Span>();

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  tell(event: string, message: string, fields: LogFields): void {
    const span = this.#spans.get(event) ?? this.#begin(event, message);
    span.count++;
    if (span.count <= singlesMax) this.#logger[levelOf(event)](event, message, fields);
    else this.#logger.debug(event, message, fields);
  }

  /** Tells what is counted so far. */
  close(): void {
    for (const { timer, end } of [...this.#spans.values()]) {
      timer.cancel();
      end();
    }
  }

  #begin(event: string, message: string): Span {
    const end = (): void => {
      this.#spans.delete(event);
      const more = span.count - singlesMax;
      if (more <= 0) return;
      const text = `${message} The same holds for ${more} more: log-level=debug tells of each.`;
      this.#logger[levelOf(event)](event, text, { more });
    };
    const span: Span = { count: 0, end, timer: this.#clock.after(spanMs, end) };
    this.#spans.set(event, span);
    return span;
  }
}

/** Replicas come and go, and cut what nobody was promised: only a loss needs an operator. */
function levelOf(event: string): 'info' | 'warn' {
  return event === 'committed-records-cut' || event === 'dropped-after-loss' ? 'warn' : 'info';
}
