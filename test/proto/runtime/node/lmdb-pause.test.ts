import { expect, test } from 'vitest';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import { lmdbKeyValueOpener } from '../../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { putOf } from '../key-value.conformance.ts';
import { scratch } from './scratch.ts';

test('a commit outlives a pause of the process, after which all timers come before the disk is heard', async () => {
  const timers: (() => void)[] = [];
  const after: Clock['after'] = (_, callback) => {
    timers.push(callback);
    return { cancel() {} };
  };
  const { root, dispose } = await scratch();
  const opener = lmdbKeyValueOpener({ clock: { ...nodeClock, after } });
  const store = await opener.open(`${root}/meta`, { durability: 'synced', tables: ['state'] });
  try {
    const committed = store.commit([putOf('key', 'value')]);
    for (let turn = 0; turn < 100 && timers.length === 0; turn++) await Promise.resolve();
    expect(timers).toHaveLength(1);
    timers[0]?.();
    await expect(committed).resolves.toBeUndefined();
  } finally {
    await store.close();
    await dispose();
  }
});
