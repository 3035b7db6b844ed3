import { expect, it } from 'vitest';
import {
  decideAfterElection,
  exemptTopic,
  mayHaveLostProgress,
} from '../../../../broker/queue/core/lost-progress.ts';
import { type QueueRecord, shareKey } from '../../../../broker/queue/core/share-store.ts';
import { queueMachine } from '../../../../broker/queue/queue-machine.ts';
import type { QueueImage } from '../../../../proto/metadata/image.ts';
import { partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { defaultQueueSettings } from '../../../../proto/model/settings/queue-settings.ts';

const jobs = { topic: 'jobs', topicId: topicId('00000000-0000-4000-8000-000000000001') };
const queue: QueueImage = {
  name: 'mail',
  queueId: '00000000-0000-4000-8000-000000000002',
  config: new Map(),
  settings: { ...defaultQueueSettings, topics: ['jobs'] },
  charge: { owner: '', bytes: 0 },
  topicIds: new Map(),
};

it('forgets a loss in a topic whose progress an operator deletes, until the next unclean election', () => {
  const store = queueMachine.initialState();
  const isLostAfter = (records: readonly QueueRecord[]): boolean => {
    for (const { key, value } of records.map((record) => queueMachine.encode(record)))
      queueMachine.replay(store, queueMachine.decode(key, value) ?? expect.unreachable(), 0);
    return mayHaveLostProgress(store, queue, jobs);
  };
  const share = shareKey({ ...queue, ...jobs, partition: partitionNumber(0) });
  const load = (uncleanEpoch: number) => decideAfterElection(store, uncleanEpoch, () => [queue]);

  expect(isLostAfter(load(0))).toBe(false);
  expect(isLostAfter(load(3))).toBe(true);
  expect(isLostAfter(exemptTopic(store, share))).toBe(false);
  expect(isLostAfter(load(3))).toBe(false);
  expect(isLostAfter(load(5))).toBe(true);
});
