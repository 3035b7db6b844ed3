import { describe, expect, it } from 'vitest';
import { MovePace, reassignmentPolicy } from '../../../broker/replication/move-pace.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import * as metadata from '../../proto/metadata/metadata-builders.ts';
import { VirtualTime } from '../../support/runtime/virtual-time.ts';
import { batchBytes, fed, follower, rate } from './fed-follower.ts';

it('a turn that is far away does not keep a node that has stopped', () => {
  const time = new VirtualTime();
  const pace = new MovePace(time.clock, 1);
  pace.sent(batchBytes);
  pace.whenFree(() => undefined);
  expect(time.isIdle).toBe(false);
  pace.close();
  expect(time.isIdle).toBe(true);
});

describe('a follower that a reassignment adds', () => {
  it('is sent what was there before at the rate, whatever it could take', async () => {
    const time = new VirtualTime();
    const start = time.clock.now();
    const { bytesUntil } = fed(time, () => true, [20, 20]);
    for (const seconds of [1, 2, 3]) {
      await time.advance(1_000);
      // A burst is saved up while nothing was sent, and a batch is never divided.
      const most = rate * (seconds + 0.1) + 2 * batchBytes;
      expect(bytesUntil(start + seconds * 1_000)).toBeLessThanOrEqual(most);
      expect(bytesUntil(start + seconds * 1_000)).toBeGreaterThan(rate * seconds * 0.8);
    }
    await time.advance(2_000);
    expect(bytesUntil(Infinity)).toBeGreaterThan(40 * batchBytes);
  });

  it('is not held back in what is appended meanwhile, so that it catches up', async () => {
    const time = new VirtualTime();
    const { bytesUntil, append } = fed(time, () => true, [10]);
    append(0, 50);
    await time.advance(1_200);
    expect(bytesUntil(Infinity)).toBeGreaterThan(60 * batchBytes);
  });

  it('holds back nobody else', async () => {
    const time = new VirtualTime();
    const { bytesUntil } = fed(time, (partition) => partition === 0, [50, 50]);
    await time.advance(10);
    expect(bytesUntil(Infinity)).toBeGreaterThan(50 * batchBytes);
    expect(bytesUntil(Infinity)).toBeLessThan(55 * batchBytes);
  });

  it('is held back no more once it is in sync, though others are still on their way', async () => {
    const { after, clusterOf, nodes, state, topicWith, theTopic: topic } = metadata;
    const onItsWay = state([1, 2, 3], { isr: nodes(1), adding: nodes(2, 3) });
    const inSync = { ...onItsWay, partition: partitionNumber(1), isr: nodes(1, 2) };
    const image = after(clusterOf(1, 2, 3), topicWith(onItsWay, inSync));
    const rules = reassignmentPolicy(rate, () => image);
    const time = new VirtualTime();
    const { bytesUntil } = fed(
      time,
      (partition) => rules.isAdded(topic, partitionNumber(partition), follower),
      [50, 50],
    );
    await time.advance(10);
    expect(bytesUntil(Infinity)).toBeGreaterThan(50 * batchBytes);
    expect(bytesUntil(Infinity)).toBeLessThan(55 * batchBytes);
  });
});
