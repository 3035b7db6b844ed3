import { expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted.ts';
import { hostedPartitions } from '../../../broker/main/hosted-partitions.ts';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';

it('repeats no more of an unknown name than a topic may have (F32)', () => {
  const partitions = hostedPartitions(
    nodeId(1),
    () => emptyImage,
    // Nothing is looked up in it for a topic that does not exist.
    () => ({}) as never,
  );
  const longest = 'x'.repeat(limits.maxTopicNameBytes);
  const name = { topicId: noTopicId, topic: longest.repeat(2), partition: partitionNumber(0) };
  expect(partitions.find(name)).toMatchObject({
    failure: { code: 'UNKNOWN_TOPIC', message: `no topic "${longest}"…` },
  });
});
