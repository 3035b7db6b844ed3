/** A walk in the background leaves the event loop to others. */
import { expect, test } from 'vitest';
import { scanThrottled } from '../../../broker/storage/cleaner/throttled-scan.ts';
import { HandlePool } from '../../../broker/storage/segment/handle-pool.ts';
import { writeAll } from '../../../proto/runtime/file-system.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { MemoryDisk } from '../../support/runtime/memory-disk.ts';
import { keyedBatch } from './cleaner/keyed-batches.ts';

test('small batches that take long are visited in several steps, each once', async () => {
  const handles = new HandlePool(new MemoryDisk().mount(), 10);
  const batches = [0, 1, 2, 3, 4].map((baseOffset) =>
    keyedBatch({ baseOffset }, [{ key: 'k', value: 'v' }]),
  );
  await writeAll((await handles.lease('/0.log', 'create')).handle, batches, 0);
  const segment = { path: '/0.log', bytes: Buffer.concat(batches).length, baseOffset: 0 };
  let nowMs = 0;
  const clock = { ...nodeClock, now: () => nowMs };
  const throttle = new TokenBucket(clock, 1e9);
  const visited: number[] = [];
  const steps: number[][] = [];
  const afterStep = () => Promise.resolve(void steps.push(visited.splice(0)));
  const options = { handles, clock, throttle, loadCodecs: true, afterStep };
  const end = await scanThrottled(segment, options, ({ header }) => {
    nowMs += 15;
    visited.push(header.baseOffset);
    return 'continue';
  });
  expect(end.kind).toBe('whole');
  expect(steps).toEqual([[0, 1], [2, 3], [4]]);
});
