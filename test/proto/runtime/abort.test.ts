import { describe, expect, test } from 'vitest';
import { listenForAbort } from '../../../proto/runtime/abort.ts';

describe('listenForAbort', () => {
  test('notifies 100 listeners on one signal without a leak warning', async () => {
    const warnings: string[] = [];
    const onWarning = (warning: Error): void => {
      warnings.push(warning.name);
    };
    process.on('warning', onWarning);
    const abort = new AbortController();
    let notified = 0;
    for (let call = 0; call < 100; call++) listenForAbort(abort.signal, () => notified++);
    abort.abort();
    // Warnings are emitted asynchronously.
    await new Promise((resolve) => setImmediate(resolve));
    process.off('warning', onWarning);
    expect(notified).toBe(100);
    expect(warnings).toEqual([]);
  });
});
