import { describe, it } from 'vitest';
import * as scenarios from './queue-storage.ts';

describe('a queue', () => {
  it('delivers local jobs while the bucket refuses requests', { tags: 'slow' }, () =>
    scenarios.expectLocalJobsRunInOutage(1),
  );

  it('delivers local jobs while the bucket hangs', { tags: 'slow' }, () =>
    scenarios.expectLocalJobsRunInOutage(8_000),
  );

  it(
    'delivers a local job that was reserved together with an unreadable one',
    { tags: 'slow' },
    () => scenarios.expectReceiveSkipsUnreadableJob(),
  );

  it('reads a recreated topic in full, even if it started at the latest record', () =>
    scenarios.expectRecreatedTopicIsReadInFull());
});

describe('a topic with a queue', () => {
  it('keeps a delayed job past its retention on every replica', () =>
    scenarios.expectDelayedJobOutlivesRetention('disk'));

  it('refuses a longer delay, but not the jobs sent with it', () =>
    scenarios.expectLongDelayIsRefusedAlone());
});

describe('a topic with unfinished jobs', { tags: 'slow' }, () => {
  it('keeps them in the bucket', () => scenarios.expectDelayedJobOutlivesRetention('bucket'));

  it("keeps them while the queue's progress is unknown", () =>
    scenarios.expectUnknownProgressHolds());

  it('keeps them for its slowest queue, until that is deleted', () =>
    scenarios.expectSlowestQueueHolds());

  it('is compacted only after they are finished', () => scenarios.expectCompactionWaits());

  const shortExtension = { 'retention.ms': '500', 'queue.retention.extension.ms': '1000' };
  it.each([
    ['queue-records-dropped', shortExtension],
    ['queue-records-dropped', { ...shortExtension, ...scenarios.tiered }],
    ['queue-records-dropped', { 'retention.bytes': '1' }],
    ['queue-records-dropped', { 'retention.bytes': '1', ...scenarios.tiered }],
    ['log-compacted', { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': '500' }],
  ])('stops waiting for them, and logs %s, with %o', async (event, config) => {
    const { world, time, send, until } = await scenarios.startJobs({
      ...config,
      'segment.ms': '100',
    });
    await send('first', { key: 'k' });
    await time.advance(500);
    await send('second', { key: 'k' });
    await until(`${event} is logged`, () => world.reached.has(event));
  });
});
