/** The name of a topic in a request may be megabytes long. */
import { expect, it } from 'vitest';
import { emptyImage, topicNamed } from '../../../proto/metadata/image.ts';
import { topicNameFolded } from '../../../proto/metadata/topic-name.ts';
import { limits } from '../../../proto/model/limits.ts';

it('a name that is longer than any is not looked for, which would read all of it (F32)', () => {
  let looks = 0;
  const image = {
    ...emptyImage,
    get topicIds() {
      looks++;
      return emptyImage.topicIds;
    },
  };
  expect(topicNamed(image, '.'.repeat(limits.maxTopicNameBytes + 1))).toBeUndefined();
  expect(looks).toBe(0);
  topicNamed(image, '.'.repeat(limits.maxTopicNameBytes));
  expect(looks).toBe(1);
});

it('folding changes every dot and nothing else', () => {
  expect(['', 'a-b', '.a..b_.', 'Į.€'].map(topicNameFolded)).toEqual(['', 'a-b', '_a__b__', 'Į_€']);
});
