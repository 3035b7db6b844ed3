/**
 * What a node reads from the operator's files at its start, and again whenever they may have changed.
 *
 * Invariant: what is in use was read whole. Files that cannot be used stop a start; later they change nothing.
 */
import { HighwaterError } from '../../proto/model/errors.ts';

export interface Renewable<Value> {
  /** What is in use, as read last. */
  readonly current: Value;
  /** Calls back with what was renewed. */
  use(renewed: (value: Value) => void): void;
  /** Looks at the files again. */
  renew(): void;
}

export interface RenewableOptions<Value> {
  /** Throws for files that cannot be used. */
  read(): Value;
  isSame(one: Value, other: Value): boolean;
  onRenewed(value: Value): void;
  onRefused(message: string): void;
}

/** Reads at once, and throws what that throws. */
export function renewable<Value>(options: RenewableOptions<Value>): Renewable<Value> {
  let current = options.read();
  const users = new Set<(value: Value) => void>();
  return {
    get current() {
      return current;
    },
    use: (renewed) => users.add(renewed),
    renew() {
      try {
        const found = options.read();
        if (options.isSame(found, current)) return;
        for (const renewed of users) renewed(found);
        current = found;
        options.onRenewed(found);
      } catch (caught) {
        options.onRefused(HighwaterError.from(caught).message);
      }
    },
  };
}
