/** A broker outlives any number of replicas that were moved away from it. */

import { expect, it } from 'vitest';
import { FormerReplicas } from '../../../broker/partitions/former-replicas.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { theTopic } from '../../proto/metadata/metadata-builders.ts';
import { liveHeapBytes } from '../../support/live-heap.ts';

it('replicas that have ended leave nothing in memory', () => {
  const count = 100_000;
  const former = new FormerReplicas(() => undefined);
  const keyOf = (number: number) => ({ topicId: theTopic, partition: partitionNumber(number) });
  const before = liveHeapBytes();
  const state = { streams: 1, forfeitedEpoch: 1 };
  for (let number = 0; number < count; number++) {
    former.add({ ...keyOf(number), state, log: { cutting: undefined, verifying: undefined } });
    former.forget(keyOf(number));
  }
  expect(liveHeapBytes() - before).toBeLessThan(count * 16);
  expect(former.isChanging(keyOf(0))).toBe(false);
});
