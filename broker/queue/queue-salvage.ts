/** Corrects what is left of a damaged `__queues` partition, so that no unfinished job counts as finished. */

import { type MetadataImage, type QueueImage, topicNamed } from '../../proto/metadata/image.ts';
import type { Salvage } from '../coordinator/runtime/salvage.ts';
import { isUnaffected, markLoss } from './core/lost-progress.ts';
import {
  parseShareKey,
  type QueueRecord,
  rewindShare,
  type ShareStore,
  shareKey,
} from './core/share-store.ts';
import { queueMachine } from './queue-machine.ts';

/** `queues` are those of the partition. Returns a sentence for each share partition that goes back. */
export function salvageQueues(
  salvage: Salvage,
  image: MetadataImage,
  queues: readonly QueueImage[],
): Iterable<string> {
  const store = salvage.stateOf(queueMachine);
  const isCertain = (record: QueueRecord) => salvage.isCertain(queueMachine.encode(record));
  const rewound = [...new Set([...store.heads.keys(), ...store.blocks.keys()])].filter(
    (share) => !isUnaffected(store, share, isCertain),
  );
  for (const record of [
    ...queues.map(markLoss),
    ...rewound.flatMap((share) => rewindShare(store, share)),
  ])
    salvage.correct(queueMachine.encode(record));
  const rewinds = [...describeRewinds(store, rewound, image, queues)];
  return rewinds.length > 0 ? rewinds : ['No queue loses progress here, so none needs a reset.'];
}

function* describeRewinds(
  store: ShareStore,
  rewound: readonly string[],
  image: MetadataImage,
  queues: readonly QueueImage[],
): Generator<string> {
  const names = new Map(queues.map(({ queueId, name }) => [queueId, name]));
  const describe = (share: string): string[] => {
    const { queueId, topicId, partition } = parseShareKey(share);
    const [queue, topic] = [names.get(queueId), image.topics.get(topicId)?.name];
    if (queue === undefined || topic === undefined) return [];
    const start = store.heads.get(share)?.position?.startOffset;
    const from = start === undefined ? 'the start of the log' : `offset ${start}`;
    return [`Queue "${queue}" runs every job of ${topic}/${partition} again from ${from}.`];
  };
  for (const share of rewound) yield* describe(share);
  for (const { queueId, settings } of queues)
    for (const { topicId, partitions } of settings.topics.flatMap(
      (name) => topicNamed(image, name) ?? [],
    ))
      for (const partition of partitions.keys()) {
        const share = shareKey({ queueId, topicId, partition });
        if (!store.heads.has(share) && !store.blocks.has(share)) yield* describe(share);
      }
}
