import type { MetadataImage, TopicImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, PartitionNumber } from '../../proto/model/ids.ts';
import type { Revision, Term } from '../../proto/model/offset.ts';
import { internalPartition } from '../../proto/records/internal-partition.ts';
import { keepActivity } from '../../proto/runtime/activity.ts';
import { type Clock, responseDeadline } from '../../proto/runtime/clock.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import type { ControllerGateway, ControllerWait } from './controller-gateway.ts';

/** This broker's view of the cluster metadata. */
export interface MetadataSource {
  readonly image: MetadataImage;
  /** An earlier image, if it is still cached. */
  imageAt(revision: Revision): MetadataImage | undefined;
  /** True while the broker has no lease from the controllers, so the image may be outdated. */
  readonly isStale: boolean;
  /** True once the broker is shutting down. The image will not change again. */
  readonly isClosed: boolean;
  readonly activeController: NodeId | undefined;
  /** The Raft term that the active controller last reported. */
  readonly term: Term;
  /** Calls `listener` after any of the above changes. Returns a function that unsubscribes. */
  watch(listener: () => void): () => void;
}

/** A partition's entry in the metadata image. */
export type PartitionImage = NonNullable<ReturnType<TopicImage['partitions']['get']>>;

interface Dependencies {
  readonly metadata: MetadataSource;
  readonly clock: Clock;
}

/** Resolves once the image includes everything that was committed before the call. */
export async function waitForLatestMetadata(
  dependencies: Dependencies & { readonly controller: ControllerGateway },
  wait: ControllerWait,
): Promise<void> {
  const deadlineMs = responseDeadline(wait, dependencies.clock);
  const revision = await keepActivity(dependencies.controller.committedRevision(wait));
  await waitForRevision(dependencies, revision, deadlineMs, wait.signal);
}

/**
 * Resolves once the image reaches `minRevision`. Rejects with STALE_METADATA at the deadline. Pass
 * `signal` when a client chose the revision, because nothing else limits its abandoned waits.
 */
export async function waitForRevision(
  { metadata, clock }: Dependencies,
  minRevision: Revision,
  deadlineMs: number,
  signal?: AbortSignal,
): Promise<void> {
  const isReached = (): boolean => metadata.image.revision >= minRevision;
  await waitUntil(() => isReached() || metadata.isClosed, {
    clock,
    deadlineMs,
    signal,
    subscribe: (wake) => metadata.watch(wake),
  });
  if (isReached()) return;
  if (metadata.isClosed) throw brokerShuttingDown();
  const { revision } = metadata.image;
  const message = `timed out waiting for metadata revision ${minRevision}; this broker is at ${revision}`;
  throw new HighwaterError('STALE_METADATA', message, { details: { revision, minRevision } });
}

export function brokerShuttingDown(): HighwaterError {
  return new HighwaterError('SHUTTING_DOWN', 'this broker is shutting down');
}

/** The partition of an internal topic that owns `key`, such as a group name. */
export function coordinatorPartition(key: string, topic: TopicImage): PartitionNumber {
  return internalPartition(key, topic.partitions.size);
}

/** Throws a retriable error until the broker has metadata. An empty image would make everything look missing. */
export function requireLoaded(image: MetadataImage): void {
  if (image.clusterId === undefined)
    throw new HighwaterError('LEADER_NOT_AVAILABLE', 'this broker is still starting; retry later');
}

/**
 * Waits between the attempts of a call to another node, but only until the metadata names a new
 * target. Resolves to false if this broker is shutting down or the signal has aborted.
 */
export async function waitToRetry(
  { clock, metadata }: { clock: Clock; metadata: Pick<MetadataSource, 'isClosed' | 'watch'> },
  hasMoved: () => boolean,
  delayMs: number,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  await waitUntil(() => metadata.isClosed || hasMoved(), {
    clock,
    deadlineMs: clock.now() + delayMs,
    subscribe: (wake) => metadata.watch(wake),
  });
  return !metadata.isClosed && signal?.aborted !== true;
}
