/**
 * Keeps new partitions from breaking a queue's key order (rule settings-apply-to-waiting-jobs). Order holds
 * within a partition, and producers send most keys elsewhere once a topic has more.
 */

import { topicNamed } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';
import type { AdminChange } from '../../cluster/controller-gateway.ts';
import { waitForLatestMetadata } from '../../cluster/metadata-source.ts';
import type { QueueProgress } from '../../queue/queue-progress.ts';
import type { ApiDependencies } from '../admission.ts';
import type { RequestContext } from '../request.ts';

/** Throws while a queue with key order has unfinished jobs in the topic, or cannot say whether it has. */
export async function checkKeyOrderSurvives(
  dependencies: ApiDependencies & { readonly progress: Pick<QueueProgress, 'describe'> },
  context: RequestContext,
  { name, partitions: total }: AdminChange<'addPartitions'>,
): Promise<void> {
  const { admission, metadata, progress } = dependencies;
  await waitForLatestMetadata(dependencies, context);
  const topic = topicNamed(metadata.image, name);
  // The controller answers these, which include the repeat of a request that has succeeded.
  if (topic === undefined || total <= topic.partitions.size) return;
  // The source has already moved the keys, and a refusal would only stop the mirror.
  if (topicState(topic.settings.guardLock).kind === 'mirroring') return;
  for (const queue of metadata.image.queues.values()) {
    if (queue.settings.order !== 'key' || !queue.settings.topics.includes(name)) continue;
    const unfinished = (await progress.describe(queue.name)).find(
      ({ topicId, failure, startOffset, endOffset }) =>
        topicId === topic.topicId && (failure !== undefined || startOffset < endOffset),
    );
    if (unfinished === undefined) continue;
    const isVisible = admission.allows(context, 'describe', { kind: 'group', name: queue.name });
    throw new HighwaterError(
      'INVALID_REQUEST',
      `cannot add partitions to topic "${name}": ${isVisible ? `queue "${queue.name}"` : 'a queue'} runs its jobs in key order and ${unfinished.failure === undefined ? 'has' : 'may have'} unfinished ones in partition ${unfinished.partition}, which jobs in a new partition would overtake. Stop adding jobs until the queue is empty, or set its queue.order to none for the change`,
    );
  }
}
