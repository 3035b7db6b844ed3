/**
 * Turns mirrors into ordinary topics. It first changes their guard, which shuts out every mirror process,
 * then copies the last group offsets, and only then lets producers in. Each step can be repeated.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { guardLockFor, type MirrorPhase } from '../../../proto/model/topic-state.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import type { Clusters } from './clusters.ts';
import {
  describeDeletedPrefixes,
  findBlockers,
  type GroupState,
  type PartitionState,
  partitionName,
  type Sample,
} from './core/progress.ts';
import { isMirror, type LocalTopic, type MirroredTopic, type TopicPair } from './core/topics.ts';
import { findActiveGroups, readGroups } from './kafka-admin.ts';

export interface Promotion {
  /** The names of the promoted topics. Empty if something is in the way. */
  readonly topics: readonly string[];
  /** The groups whose offsets were copied. Undefined if that was not tried. */
  readonly groups?: readonly string[];
  readonly blockers: readonly string[];
  /** What may be missing, or may surprise. */
  readonly warnings: readonly string[];
}

export interface Inspection {
  /** The topics that are still mirrors. */
  readonly topics: readonly MirroredTopic[];
  readonly partitions: readonly PartitionState[];
  /** Topics and partitions that could not be compared. */
  readonly problems: readonly string[];
}

const concurrentPartitions = 128;

/** Reads the state of every mirrored partition from both clusters. */
export async function inspect(
  clusters: Clusters,
  pairs: readonly TopicPair[],
): Promise<Inspection> {
  const topics = pairs.flatMap((pair) =>
    pair.state === 'copying' || pair.state === 'promoting' ? pair : [],
  );
  const problems = pairs.flatMap((pair) => {
    if (pair.state === 'stopped') return pair.problem;
    const copied = pair.state === 'new' ? 0 : pair.local.partitions;
    if (pair.state === 'promoted' || copied >= pair.source.partitions) return [];
    return `topic "${pair.name}" has ${pair.source.partitions} partitions on the source, and ${copied} here; let "highwater mirror run" copy it`;
  });
  const keys = partitionsOf(topics);
  const states: (PartitionState | undefined)[] = [];
  await forEachConcurrent(
    keys.entries(),
    concurrentPartitions,
    async ([index, { topic, partition }]) => {
      const read = async (): Promise<PartitionState> => {
        const pair = await clusters.openPair(topic, partition);
        return { ...pair.state, stop: (await pair.findStop()) ?? (await pair.findObstacle()) };
      };
      states[index] = await clusters.persist(read).catch((caught: unknown) => {
        clusters.signal.throwIfAborted();
        return void problems.push(
          `${topic.name}/${partition} cannot be read: ${HighwaterError.from(caught).message}`,
        );
      });
    },
  );
  return { topics, problems, partitions: states.flatMap((state) => state ?? []) };
}

export function partitionsOf(topics: readonly MirroredTopic[]) {
  return topics.flatMap((topic) =>
    Array.from(
      { length: Math.min(topic.local.partitions, topic.source.partitions) },
      (_, partition) => ({ topic, partition }),
    ),
  );
}

/** Promotes all selected mirrors, or none. The source must stay unchanged for `settleMs`. */
export async function promote(clusters: Clusters, settleMs: number): Promise<Promotion> {
  const before = await sample(clusters);
  if (before.topics.length > 0) await sleep(clusters.clock, settleMs, clusters.signal);
  const settled = await sample(clusters);
  const { topics } = settled;
  const giveUp = async (
    blockers: readonly string[],
    frozen: readonly MirroredTopic[],
  ): Promise<Promotion> => {
    await setPhase(clusters, frozen, 'copying');
    return { topics: [], blockers, warnings: [] };
  };
  const blockers = findBlockers(before, settled);
  if (blockers.length > 0)
    return giveUp(
      blockers,
      topics.filter(({ state }) => state === 'promoting'),
    );
  const finish = async () => {
    await setPhase(clusters, topics, 'promoting');
    const { refusals, warnings } = await copyLastChanges(clusters, settled);
    return { warnings, late: [...refusals, ...findBlockers(settled, await sample(clusters))] };
  };
  const { warnings, late } = await finish().catch((caught: unknown) => ({
    warnings: [],
    late: [HighwaterError.from(caught).message],
  }));
  if (late.length > 0) return giveUp(late, topics);
  await setPhase(clusters, topics, 'promoted');
  const groups = settled.groups.flatMap(({ group, offsets }) => (offsets.length > 0 ? group : []));
  warnings.push(...describeDeletedPrefixes(settled.partitions));
  return { topics: topics.map(({ name }) => name), groups, blockers: [], warnings };
}

/** Promotes whatever has been copied. Without `hasSource`, the source is not asked. */
export async function forcePromotion(clusters: Clusters, hasSource: boolean): Promise<Promotion> {
  const topics = (await clusters.localTopics()).filter(isMirror);
  await setPhase(clusters, topics, 'promoting');
  const last = hasSource ? await sample(clusters).catch(() => undefined) : undefined;
  const warnings =
    last === undefined
      ? await describeEnds(clusters, topics)
      : findBlockers(last, last).map((blocker) => blocker.replace(/(; |\. [A-Z]).*$/, ''));
  const isComplete =
    last?.problems.length === 0 &&
    last.partitions.every(
      ({ source, mirror, stop }) => stop === undefined && source.end === mirror.end,
    );
  // Newer offsets could count inputs as done whose outputs were not copied.
  const copied =
    last !== undefined && isComplete
      ? await copyLastChanges(clusters, last).catch(() => undefined)
      : undefined;
  if (copied !== undefined) warnings.push(...copied.refusals, ...copied.warnings);
  else if (topics.length > 0)
    warnings.push(
      'groups resume from the offsets that were last copied, so they may repeat records. One whose offsets were never copied starts as a new group',
    );
  await setPhase(clusters, topics, 'promoted');
  return { topics: topics.map(({ name }) => name), blockers: [], warnings };
}

/** Reads the offsets before the ends, so that the ends include the outputs of all committed work. */
async function sample(clusters: Clusters): Promise<Sample & Inspection> {
  const pairs = await clusters.persist(() => clusters.survey());
  const query = clusters.groupQuery(
    pairs.filter(({ state }) => state === 'copying' || state === 'promoting'),
  );
  const readSourceGroups = async () => {
    const groups = await readGroups(clusters.source, query);
    const withOffsets = new Set(
      groups.filter(({ offsets }) => offsets.length > 0).map(({ group }) => group),
    );
    const activeGroups = await findActiveGroups(clusters.source, query, withOffsets);
    if (activeGroups.some((name) => !groups.some(({ group }) => group === name)))
      throw new HighwaterError('STALE_METADATA', 'the groups of the source keep changing');
    return { groups, activeGroups };
  };
  return { ...(await clusters.persist(readSourceGroups)), ...(await inspect(clusters, pairs)) };
}

/** Applies the deletions and group offsets that the mirror has not. */
async function copyLastChanges(
  clusters: Clusters,
  { groups, topics, partitions }: Sample & Inspection,
) {
  const topicIds = new Map(topics.map(({ name, local }) => [name, local.topicId]));
  await forEachConcurrent(partitions, 16, async ({ topic, partition, source, mirror }) => {
    const topicId = topicIds.get(topic);
    if (topicId === undefined || mirror.start >= source.start) return;
    const target = { topic, topicId, partition: partitionNumber(partition) };
    await clusters.persist(
      () => clusters.writer.deleteRecords(target, offset(source.start), 'promoting'),
      'GUARD_REQUIRED',
    );
  });
  const ends = new Map(partitions.map((state) => [partitionName(state), state.mirror.end]));
  // A coordinator refuses the commit until it has seen the new phase.
  const { locals, refusing, failures } = await clusters.persist(
    () => clusters.copyOffsets(groups, topics, ends, 'promoting'),
    'GUARD_REQUIRED',
  );
  const isAhead = ({ group, offsets }: GroupState): boolean => {
    const theirs = new Map(offsets.map((entry) => [partitionName(entry), entry.offset]));
    const local = locals.get(group);
    return (
      local?.hasHadMembers === true &&
      local.offsets.some((entry) => entry.offset > (theirs.get(partitionName(entry)) ?? Infinity))
    );
  };
  return {
    refusals: failures.concat(
      refusing.map(
        (group) =>
          `group "${group}" has members here, so it cannot take the source's newer offsets; stop them`,
      ),
    ),
    warnings: groups
      .filter(isAhead)
      .map(
        ({ group }) =>
          `group "${group}" has already read further here than on the source, and keeps its offsets`,
      ),
  };
}

async function describeEnds(clusters: Clusters, topics: readonly LocalTopic[]): Promise<string[]> {
  const { localLogs, signal } = clusters;
  const keys = topics.flatMap(({ name: topic, partitions }) =>
    Array.from({ length: partitions }, (_, partition) => ({ topic, partition })),
  );
  return Promise.all(
    keys.map(async (key) => {
      const read = () => localLogs.boundsOf(key, signal);
      const bounds = await clusters.persist(read).catch(() => undefined);
      const from = bounds === undefined ? 'that were not copied' : `from offset ${bounds.end} on`;
      return `${partitionName(key)} lacks any records that the source had ${from}`;
    }),
  );
}

/** Leaves alone a topic that another promotion has opened meanwhile. */
async function setPhase(
  clusters: Clusters,
  topics: readonly { readonly name: string }[],
  phase: MirrorPhase | 'promoted',
): Promise<void> {
  const { client, signal } = clusters;
  const guard = phase === 'promoted' ? undefined : guardLockFor({ kind: 'mirroring', phase });
  const names = new Set(topics.map(({ name }) => name));
  const mirrors = (await clusters.localTopics()).filter(
    (topic) => isMirror(topic) && names.has(topic.name),
  );
  await forEachConcurrent(mirrors, 16, ({ name }) =>
    client.admin.alterTopic(name, { 'guard.lock': guard }, { signal }),
  );
}
