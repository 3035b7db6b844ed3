/** What to do about a topic or partition that the metadata does not show: ask once, wait a little, then say so. */
import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClientParts } from '../client-parts.ts';

/** The broker that answers may not have heard yet of a topic that was just created elsewhere. */
const graceMs = 1_000;
export const askMs = 10_000;

export interface TopicQuestion {
  /** Which of its partitions is wanted; the first unless said. */
  readonly partition?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** How long a broker is looked for that knows; 10 s unless said. */
  readonly timeoutMs?: number;
}

/**
 * Resolves once the view shows the topic; throws UNKNOWN_TOPIC if there is none. What it shows of the topic then
 * is as new as the call, if it did not have the partition.
 */
export async function awaitTopic(
  { machine, metadata, calls }: ClientParts,
  topic: string,
  { partition = 0, signal, timeoutMs = askMs }: TopicQuestion = {},
): Promise<void> {
  const isKnown = (): boolean => metadata.view.topicsByName.has(topic);
  if (metadata.view.topicsByName.get(topic)?.partitions[partition] !== undefined) return;
  const { revision } = await calls.call(
    metadataService.getMetadata,
    { topics: [topic], minRevision: metadata.view.revision, linearizable: true },
    { timeoutMs, ...(signal === undefined ? {} : { signal }) },
  );
  await calls.seen(revision, timeoutMs, signal);
  await metadata.reached(isKnown, machine.clock.now() + graceMs, signal);
  if (!isKnown())
    throw new HighwaterError('UNKNOWN_TOPIC', `no topic ${JSON.stringify(topic)}`, {
      facts: { topic },
    });
}
