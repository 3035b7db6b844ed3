import { expect, it } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { putOf } from '../../proto/runtime/key-value.conformance.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { singleNodeConfig } from './lone-node.ts';

it('times out a meta store commit after twice disk-stall-ms (B5.9)', async ({ onTestFinished }) => {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  // Fire every timer before the disk can respond.
  const after: Clock['after'] = (_, callback) => {
    queueMicrotask(callback);
    return { cancel() {} };
  };
  const settings = singleNodeConfig(root, { 'disk-stall-ms': '60000' });
  const { keyValue } = createNodeMachine(settings, {}, { ...nodeClock, after });
  const store = await keyValue.open(`${root}/meta`, { durability: 'synced', tables: ['state'] });
  await expect(store.commit([putOf('key', 'value')])).rejects.toThrow(
    'flush timed out after 120000 ms',
  );
  await store.close();
});
