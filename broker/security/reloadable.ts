/**
 * A value loaded from operator-managed files and reloaded at runtime. Invalid files prevent
 * start-up; on a reload they are reported and the previous value stays in use.
 */
import { HighwaterError } from '../../proto/model/errors.ts';

export interface Reloadable<Value> {
  /** The last value that loaded successfully. */
  readonly current: Value;
  /** Calls `listener` with each new value. A listener that throws fails the reload. */
  onChange(listener: (value: Value) => void): void;
  reload(): void;
}

export interface ReloadableOptions<Value> {
  /** Throws if the files are invalid. */
  read(): Value;
  equals(a: Value, b: Value): boolean;
  onReloaded(value: Value): void;
  onError(message: string): void;
}

/** Reads the initial value immediately, and throws if that fails. */
export function reloadable<Value>(options: ReloadableOptions<Value>): Reloadable<Value> {
  let current = options.read();
  const listeners = new Set<(value: Value) => void>();
  return {
    get current() {
      return current;
    },
    onChange: (listener) => listeners.add(listener),
    reload() {
      try {
        const next = options.read();
        if (options.equals(next, current)) return;
        for (const listener of listeners) listener(next);
        current = next;
        options.onReloaded(next);
      } catch (caught) {
        options.onError(HighwaterError.from(caught).message);
      }
    },
  };
}
