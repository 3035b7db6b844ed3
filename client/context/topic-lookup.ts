/** Looks up a topic or partition that is missing from the cached metadata. */
import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClientContext } from './client-context.ts';

/**
 * The responding broker may not yet know a topic that was just created through another. Updates are
 * pushed, so this waits for no round trip of the client's.
 */
const graceMs = 1_000;
/** Long enough to connect and make the call, even during a failover of the controller. */
export const topicLookupTimeoutMs = 10_000;

interface TopicLookupOptions {
  /** The partition that the caller needs. Defaults to 0. */
  readonly partition?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Defaults to `topicLookupTimeoutMs`. */
  readonly timeoutMs?: number;
}

/**
 * Resolves once the cached metadata contains the topic, or throws UNKNOWN_TOPIC. If the partition
 * was missing, the metadata is then at least as recent as this call.
 */
export async function awaitTopic(
  { runtime, metadata, calls }: ClientContext,
  topic: string,
  { partition = 0, signal, timeoutMs = topicLookupTimeoutMs }: TopicLookupOptions = {},
): Promise<void> {
  const isKnown = (): boolean => metadata.view.topicsByName.has(topic);
  if (metadata.view.topicsByName.get(topic)?.partitions[partition] !== undefined) return;
  const { revision } = await calls.call(
    metadataService.getMetadata,
    {
      topics: [topic],
      minRevision: metadata.view.revision,
      linearizable: true,
      failIfDenied: true,
    },
    { timeoutMs, ...(signal === undefined ? {} : { signal }) },
  );
  await calls.awaitRevision(revision, timeoutMs, signal);
  await metadata.waitFor(isKnown, runtime.clock.now() + graceMs, signal);
  if (isKnown()) return;
  const message = `topic ${JSON.stringify(topic)} does not exist; create it with ensure() or "highwater topic create"`;
  throw new HighwaterError('UNKNOWN_TOPIC', message, { details: { topic } });
}
