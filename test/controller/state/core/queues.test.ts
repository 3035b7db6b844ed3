import { describe, expect, it } from 'vitest';
import type { Outcome } from '../../../../controller/state/core/decision.ts';
import {
  decideAlterQueue,
  decideCreateQueue,
  decideDeleteQueue,
} from '../../../../controller/state/core/queues.ts';
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import { eachRecord, encodeRecords } from '../../../../proto/metadata/records.ts';
import { replaySnapshot } from '../../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../../proto/metadata/snapshot.ts';
import { after, clusterOf, state, topicWith } from '../../../proto/metadata/metadata-builders.ts';

const name = 'mail';
const [queueId, otherId] = [
  '00000000-0000-4000-8000-000000000001',
  '00000000-0000-4000-8000-000000000002',
];
const empty = after(clusterOf(1), topicWith(state([1])));

function create(image: MetadataImage, config: Record<string, string> = {}) {
  return decideCreateQueue(
    image,
    { name, config: new Map(Object.entries({ 'queue.topics': 'orders', ...config })) },
    queueId,
  );
}

function apply(image: MetadataImage, outcome: Outcome<unknown>): MetadataImage {
  if (outcome.kind === 'rejected') throw new Error(outcome.message);
  return after(image, ...outcome.records);
}

describe('queue changes', () => {
  const created = apply(empty, create(empty));
  const edit = { name, set: new Map([['queue.order', 'key']]), reset: [] };

  it("keep the queue's ID and other settings, and survive a snapshot", () => {
    const altered = apply(created, decideAlterQueue(created, edit, otherId));
    const { image } = replaySnapshot(
      altered.revision,
      eachRecord(encodeRecords(snapshotRecords(altered))),
    );
    expect(image.queues.values()).toMatchObject([
      { queueId, settings: { topics: ['orders'], from: 'earliest', order: 'key' } },
    ]);
  });

  it('depend on whether the queue exists', () => {
    const deleted = apply(created, decideDeleteQueue(created, { name }));
    expect([
      create(created),
      decideAlterQueue(deleted, edit, otherId),
      decideDeleteQueue(deleted, { name }),
    ]).toMatchObject([
      { code: 'QUEUE_EXISTS' },
      { code: 'UNKNOWN_QUEUE' },
      { code: 'UNKNOWN_QUEUE' },
    ]);
  });

  it('allow uncommitted reads', () => {
    const config = { 'share.isolation.level': 'read_uncommitted' };
    expect(apply(empty, create(empty, config)).queues.get(name)?.settings.readUncommitted).toBe(
      true,
    );
  });

  it.each([
    ['queue.topics', '', 'INVALID_CONFIG'],
    ['queue.topics', 'absent', 'UNKNOWN_TOPIC'],
    ['queue.ordr', 'key', 'INVALID_CONFIG'],
    ['share.delivery.count.limit', '0', 'INVALID_CONFIG'],
    ['errors.deadletterqueue.topic.name', 'absent', 'UNKNOWN_TOPIC'],
    ['errors.deadletterqueue.topic.name', 'orders', 'INVALID_CONFIG'],
  ])('with %s="%s" fail with %s', (setting, value, code) => {
    expect(create(empty, { [setting]: value })).toMatchObject({ code });
  });
});
