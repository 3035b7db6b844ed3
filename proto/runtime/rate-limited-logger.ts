import type { Clock } from './clock.ts';
import type { LogFields, Logger } from './logger.ts';

type Level = 'info' | 'warn' | 'error';

interface RateLimit {
  /** The length of a window. With `Infinity`, a window lasts until `reset`. */
  readonly windowMs: number;
  /** Lines logged per key in each window. @defaultValue 1 */
  readonly burst?: number;
  /**
   * What happens to lines over the limit:
   * - `count` drops them. The key's next line reports how many in its `suppressed` field.
   * - `summarize` logs them at debug level, and logs their count when the window ends.
   *
   * @defaultValue 'count'
   */
  readonly overflow?: 'count' | 'summarize';
}

interface LogWindow {
  readonly startMs: number;
  lines: number;
  /** Cancels the window's timer and logs its summary. Set only with `summarize`. */
  flush?: () => void;
}

/**
 * Keeps repetitive events from flooding the log, such as one incident that affects thousands of
 * partitions, or an error that remote clients can trigger at will.
 *
 * Each key has its own limit. The key defaults to the event name and must come from a bounded set.
 */
export class RateLimitedLogger {
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #limit: Required<RateLimit>;
  readonly #windows = new Map<string, LogWindow>();

  constructor(logger: Logger, clock: Clock, limit: RateLimit) {
    this.#logger = logger;
    this.#clock = clock;
    this.#limit = { burst: 1, overflow: 'count', ...limit };
  }

  info(event: string, message: string, fields?: LogFields, key = event): void {
    this.#log('info', key, event, message, fields);
  }

  warn(event: string, message: string, fields?: LogFields, key = event): void {
    this.#log('warn', key, event, message, fields);
  }

  error(event: string, message: string, fields?: LogFields, key = event): void {
    this.#log('error', key, event, message, fields);
  }

  /** Ends the window of `key`, so that its next line is logged. */
  reset(key: string): void {
    this.#windows.get(key)?.flush?.();
    this.#windows.delete(key);
  }

  /** Logs pending summaries and cancels their timers. */
  close(): void {
    for (const key of this.#windows.keys()) this.reset(key);
  }

  #log(level: Level, key: string, event: string, message: string, fields?: LogFields): void {
    const { windowMs, burst, overflow } = this.#limit;
    let window = this.#windows.get(key);
    let suppressed = 0;
    if (
      overflow === 'count' &&
      window !== undefined &&
      this.#clock.now() - window.startMs >= windowMs
    ) {
      suppressed = window.lines - burst;
      window = undefined;
    }
    window ??= this.#openWindow(level, key, event, message);
    if (++window.lines <= burst)
      this.#logger[level](event, message, suppressed > 0 ? { ...fields, suppressed } : fields);
    else if (overflow === 'summarize') this.#logger.debug(event, message, fields);
  }

  #openWindow(level: Level, key: string, event: string, message: string): LogWindow {
    const { windowMs, burst, overflow } = this.#limit;
    const window: LogWindow = { startMs: this.#clock.now(), lines: 0 };
    this.#windows.set(key, window);
    if (overflow === 'count') return window;
    const timer = Number.isFinite(windowMs)
      ? this.#clock.after(windowMs, () => this.reset(key))
      : undefined;
    window.flush = () => {
      timer?.cancel();
      const suppressed = window.lines - burst;
      if (suppressed <= 0) return;
      const summary = `${message} (${suppressed} similar messages suppressed; set log-level=debug to see them.)`;
      this.#logger[level](event, summary, { suppressed });
    };
    return window;
  }
}
