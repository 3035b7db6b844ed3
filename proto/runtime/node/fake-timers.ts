/** Detects the fake timers of test frameworks, under which grpc-js and LMDB would wait forever. */
import { HighwaterError } from '../../model/errors.ts';

/** The functions that were last found to be real, so that a check costs only comparisons. */
let real: readonly unknown[] = [];

/** Throws INVALID_CONFIG if the global timers are fake. A fake `Date` does no harm. */
export function rejectFakeTimers(): void {
  const { setTimeout, setImmediate } = globalThis;
  if (setTimeout === real[0] && setImmediate === real[1]) return;
  if (isFake(setTimeout) || isFake(setImmediate))
    throw new HighwaterError(
      'INVALID_CONFIG',
      "fake timers are installed, but Highwater's network calls need real ones. Call useRealTimers() first, or fake only the date, as in vi.useFakeTimers({ toFake: ['Date'] })",
    );
  real = [setTimeout, setImmediate];
}

/** Vitest, Jest and Sinon attach their clock. `node:test` installs bound private methods. */
function isFake(timer: { readonly name: string } | undefined): boolean {
  return timer !== undefined && ('clock' in timer || timer.name.startsWith('bound #'));
}
