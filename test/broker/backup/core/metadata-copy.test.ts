import { describe, expect, it } from 'vitest';
import { planTopics } from '../../../../broker/backup/core/metadata-copy.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { recoveryRevisionJump } from '../../../../proto/metadata/quorum-recovery.ts';
import { topicId } from '../../../../proto/model/ids.ts';
import { revision } from '../../../../proto/model/offset.ts';
import { uuid } from '../../../proto/metadata/metadata-builders.ts';

const orders = {
  topicId: topicId(uuid(1)),
  name: 'orders',
  partitions: 1,
  replicationFactor: 1,
  config: new Map<string, string>(),
  defaults: new Map<string, string>(),
  isLost: false,
};
const hourMs = 3_600_000;

/** Plans two copies in which the topic is absent, `laterMs` apart. */
function planTwice(at: number, laterMs: number) {
  const image = { ...emptyImage, revision: revision(at) };
  const { topics } = planTopics(image, { fence: 1, topics: [orders] }, 0);
  return planTopics(image, { fence: at, topics }, laterMs);
}

describe('planTopics', () => {
  it('keeps a deleted topic for an hour', () => {
    const deleted = [{ ...orders, deletedAtMs: 0 }];
    expect(planTwice(2, hourMs - 1)).toEqual({ topics: deleted, expired: [] });
    expect(planTwice(2, hourMs)).toEqual({ topics: [], expired: deleted });
  });

  it('never expires a topic that vanished in a quorum recovery', () => {
    expect(planTwice(recoveryRevisionJump, 100 * hourMs)).toEqual({
      topics: [{ ...orders, isLost: true }],
      expired: [],
    });
  });
});
