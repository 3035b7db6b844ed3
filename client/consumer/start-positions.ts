/**
 * Finds the start position of newly assigned partitions: the committed offset, or else the `from`
 * option. A position from `from` is committed before reading, so that a member that takes over
 * before the first commit does not start at a later "latest".
 *
 * Invariant: a partition never starts below an offset that this member has committed or is still
 * committing. Pending commits from an earlier ownership are awaited first.
 */
import type { OffsetCommit } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionKey, partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { ClientContext } from '../context/client-context.ts';
import {
  fetchCommittedOffsets,
  type GroupCoordinatorClient,
} from '../context/group-coordinator-client.ts';
import type { ClusterView, TopicView } from '../metadata/cluster-view.ts';
import type { EpochStart } from '../reader/core/read-epochs.ts';
import { type OffsetTarget, resolveStart, toReadPosition } from '../reader/offset-resolver.ts';
import type { ReadPosition } from '../reader/partition-cursor.ts';
import type { ConsumerSettings } from './consumer-options.ts';
import {
  type OffsetCommitter,
  parseEpochStart,
  parseFinished,
  parseInitialPartitionCounts,
} from './offset-committer.ts';
import { OwnedPartition } from './owned-partition.ts';

/** A partition of an assignment. */
export interface AssignedPartition {
  readonly topicId: TopicId;
  readonly partition: number;
  /** The generation in which the partition was assigned. */
  readonly generation: number;
}

export interface OpenOptions {
  readonly context: ClientContext;
  readonly settings: ConsumerSettings;
  readonly coordinator: GroupCoordinatorClient;
  readonly committer: OffsetCommitter;
  readonly signal: AbortSignal;
  readonly generation: () => number;
  /** The topics as they were when the consumer was created. */
  readonly topicsAtStart: ClusterView['topicsById'];
}

interface CommittedPosition {
  readonly start: ReadPosition;
  readonly epochStart: EpochStart | undefined;
  readonly finished: string;
}

/** The partitions that were opened, and the error that prevented opening the rest. */
interface OpenResult {
  readonly taken: readonly OwnedPartition[];
  readonly failure: HighwaterError | undefined;
}

/** How long an assigned partition may be missing from the metadata, which is pushed. */
const metadataTimeoutMs = 10_000;
/** Limits how long one unresponsive leader delays the other partitions. The caller retries. */
const offsetLookupTimeoutMs = 5_000;
/** Matches the size of one ListOffsets request. */
const maxConcurrentOpens = 1_000;

/** Opens the partitions, omitting those that were revoked in the meantime. */
export async function openPartitions(
  options: OpenOptions,
  partitions: readonly AssignedPartition[],
  isWanted: (assigned: AssignedPartition) => boolean,
): Promise<OpenResult> {
  await Promise.all(
    partitions.map((assigned) =>
      options.committer.flush(partitionKey(assigned.topicId, assigned.partition)),
    ),
  );
  const { coordinator, settings, generation } = options;
  const identity = { group: settings.group, generation: generation() };
  const commits = await fetchCommittedOffsets(coordinator, identity, partitions);
  const committed = indexCommits(commits);
  const isAllCommitted = partitions.every((assigned) =>
    committed.has(partitionKey(assigned.topicId, assigned.partition)),
  );
  const needsAllCommits = !isAllCommitted && settings.from === 'latest';
  // Only the commit metadata is needed. In a busy group, some offset is always part of a transaction.
  const initialCount = parseInitialPartitionCounts(
    needsAllCommits
      ? await fetchCommittedOffsets(coordinator, identity, [], { allowUnstable: true })
      : commits,
  );
  const opened: { readonly assigned: AssignedPartition; readonly owned: OwnedPartition }[] = [];
  let failure: HighwaterError | undefined;
  for (
    let from = 0;
    from < partitions.length && failure === undefined;
    from += maxConcurrentOpens
  ) {
    const opening = partitions.slice(from, from + maxConcurrentOpens).map(async (assigned) => {
      const commit = committed.get(partitionKey(assigned.topicId, assigned.partition));
      const owned = await openPartition(
        options,
        { ...assigned, initialCount: initialCount.get(assigned.topicId) },
        commit,
      );
      if (commit === undefined && isWanted(assigned)) await commitStartIfNeeded(options, owned);
      return { assigned, owned };
    });
    for (const outcome of await Promise.allSettled(opening)) {
      if (outcome.status === 'fulfilled') opened.push(outcome.value);
      // A retriable error must not hide a fatal one.
      else if (failure?.retriable !== false) failure = HighwaterError.from(outcome.reason);
    }
  }
  return {
    taken: opened.flatMap(({ assigned, owned }) => (isWanted(assigned) ? [owned] : [])),
    failure,
  };
}

async function openPartition(
  options: OpenOptions,
  assigned: AssignedPartition & { readonly initialCount: number | undefined },
  commit: CommittedPosition | undefined,
): Promise<OwnedPartition> {
  const topic = await awaitTopicView(options, assigned);
  const { context, settings, signal } = options;
  const deadlineMs = context.runtime.clock.now() + offsetLookupTimeoutMs;
  const target = {
    context,
    topic,
    partition: partitionNumber(assigned.partition),
    signal,
    deadlineMs,
  };
  const countAtStart = options.topicsAtStart.get(assigned.topicId)?.partitions.length ?? 0;
  const { initialCount = countAtStart } = assigned;
  // A partition added after the group subscribed contains only records newer than "latest".
  const isNew = assigned.partition >= Math.min(countAtStart, initialCount);
  const start =
    commit?.start ??
    (await resolveStart(
      { ...target, isolation: settings.isolation },
      isNew ? 'earliest' : settings.from,
    ));
  if (commit === undefined && !isNew && !settings.hasOwnStart)
    void warnIfSkipping(settings.group, target, start.offset);
  return new OwnedPartition(topic, assigned.partition, assigned.generation, start, {
    initialPartitionCount: initialCount,
    committed: commit?.start.offset,
    epochStart: commit?.epochStart,
    finished: commit?.finished ?? '',
  });
}

/** Runs in the background, and stays silent if its lookup fails. */
async function warnIfSkipping(group: string, target: OffsetTarget, start: Offset): Promise<void> {
  if (start === 0) return;
  const first = await resolveStart(target, 'earliest').catch(() => undefined);
  if (first === undefined || first.offset >= start) return;
  const { context, topic, partition } = target;
  context.log.warnPeriodically(
    'HIGHWATER_RECORDS_SKIPPED',
    `Group "${group}" has no committed offset in ${topic.name}/${partition}, so it starts at the end and skips offsets ${first.offset} to ${start - 1}. To read them, reset the group with "highwater group reset". Set from to 'earliest' or 'latest' to choose where a new group starts.`,
    { group, topic: topic.name, partition },
  );
}

async function awaitTopicView(
  { context, signal }: OpenOptions,
  assigned: AssignedPartition,
): Promise<TopicView> {
  const { metadata, runtime } = context;
  const isKnown = await metadata.waitFor(
    (view) => view.topicsById.get(assigned.topicId)?.partitions[assigned.partition] !== undefined,
    runtime.clock.now() + metadataTimeoutMs,
    signal,
  );
  const topic = metadata.view.topicsById.get(assigned.topicId);
  if (isKnown && topic !== undefined) return topic;
  throw new HighwaterError(
    'UNKNOWN_TOPIC',
    `assigned partition ${assigned.partition} of topic ID ${assigned.topicId} is not in the client's metadata`,
  );
}

/** Offset 0 under `earliest` needs no commit, because the next owner would start there anyway. */
async function commitStartIfNeeded(
  { committer, settings }: OpenOptions,
  owned: OwnedPartition,
): Promise<void> {
  if (owned.next.offset > 0 || settings.from === 'latest') await committer.commitStart(owned);
}

function indexCommits(commits: readonly OffsetCommit[]): ReadonlyMap<string, CommittedPosition> {
  const found = new Map<string, CommittedPosition>();
  for (const { topicId, partition, position, metadata } of commits) {
    if (position === undefined) continue;
    found.set(partitionKey(topicId, partition), {
      start: toReadPosition(position),
      epochStart: parseEpochStart(metadata),
      finished: parseFinished(metadata),
    });
  }
  return found;
}
