import { describe, expect, it } from 'vitest';
import { emptyImage, topicNamed } from '../../../proto/metadata/image.ts';
import { normalizeTopicName } from '../../../proto/metadata/topic-name.ts';
import { limits } from '../../../proto/model/limits/limits.ts';

describe('topic lookup by name', () => {
  it('skips the lookup for a name longer than the limit', () => {
    let lookups = 0;
    const image = {
      ...emptyImage,
      get topicIds() {
        lookups++;
        return emptyImage.topicIds;
      },
    };
    expect(topicNamed(image, '.'.repeat(limits.maxTopicNameBytes + 1))).toBeUndefined();
    expect(lookups).toBe(0);
    topicNamed(image, '.'.repeat(limits.maxTopicNameBytes));
    expect(lookups).toBe(1);
  });

  it('normalization replaces dots with underscores and nothing else', () => {
    expect(['', 'a-b', '.a..b_.', 'Į.€'].map(normalizeTopicName)).toEqual([
      '',
      'a-b',
      '_a__b__',
      'Į_€',
    ]);
  });
});
