/**
 * Turns mirrors into ordinary topics. It first changes their guard, which shuts out every mirror process,
 * then copies the last ACLs, settings and group offsets, and only then lets producers in. Each step can be repeated.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { offset } from '../../proto/model/offset.ts';
import { guardLockFor, type MirrorPhase } from '../../proto/model/settings/topic-state.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { adoptAcls, copyAcls } from './acl-copy.ts';
import type { Clusters } from './clusters.ts';
import {
  describeDeletedPrefixes,
  findBlockers,
  type GroupState,
  type PartitionState,
  partitionName,
  type Sample,
} from './core/progress.ts';
import {
  isMirror,
  type LocalTopic,
  type MirroredTopic,
  readMark,
  type TopicPair,
} from './core/topics.ts';
import { findActiveGroups, readGroups } from './kafka-admin.ts';

export interface Promotion {
  /** The names of the promoted topics. Empty if something is in the way. */
  readonly topics: readonly string[];
  /** The groups whose offsets were copied. Undefined if that was not tried. */
  readonly groups?: readonly string[];
  readonly blockers: readonly string[];
  /** What should have carried over, but may not have. The topics were promoted without it. */
  readonly omissions: readonly string[];
  /** What may surprise, although nothing is missing. */
  readonly warnings: readonly string[];
}

/** What some last steps have found. */
type Findings = Pick<Promotion, 'blockers' | 'omissions' | 'warnings'>;

export interface Inspection {
  /** The topics that are still mirrors. */
  readonly topics: readonly MirroredTopic[];
  readonly partitions: readonly PartitionState[];
  /** Topics and partitions that could not be compared. */
  readonly problems: readonly string[];
}

const concurrentPartitions = 128;
const oldOffsets =
  'groups resume from the offsets that were last copied, so they may repeat records, or miss those that the source has deleted since. One whose offsets were never copied starts as a new group';
const oldSettings =
  'settings and ACLs are as they were last copied, and a group that the source has deleted keeps its offsets';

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
  // The warnings say what the attempt has changed, which the next one will not find again.
  const giveUp = async (
    { blockers, warnings }: Findings,
    frozen: readonly MirroredTopic[],
  ): Promise<Promotion> => {
    await setPhase(clusters, frozen, 'copying');
    return { topics: [], blockers, omissions: [], warnings };
  };
  const blockers = findBlockers(before, settled);
  if (blockers.length > 0)
    return giveUp(
      merge({ blockers }),
      topics.filter(({ state }) => state === 'promoting'),
    );
  const found = await attempt(async () => {
    await setPhase(clusters, topics, 'promoting');
    const copied = [await reconcile(clusters, settled), await copyLastOffsets(clusters, settled)];
    return merge(...copied, { blockers: findBlockers(settled, await sample(clusters)) });
  });
  if (found.blockers.length > 0) return giveUp(found, topics);
  await open(
    clusters,
    topics.map(({ local }) => local),
  );
  const groups = settled.groups.flatMap(({ group, offsets }) => (offsets.length > 0 ? group : []));
  return { ...found, topics: topics.map(({ name }) => name), groups };
}

/** Promotes whatever has been copied. Without `hasSource`, the source is not asked. */
export async function forcePromotion(clusters: Clusters, hasSource: boolean): Promise<Promotion> {
  const topics = (await clusters.localTopics()).filter(isMirror);
  if (topics.length === 0) return { ...merge(), topics: [] };
  await setPhase(clusters, topics, 'promoting');
  const last = hasSource ? await sample(clusters).catch(() => undefined) : undefined;
  const { blockers, omissions, warnings } =
    last === undefined
      ? merge({ omissions: [...(await describeEnds(clusters, topics)), oldOffsets, oldSettings] })
      : await copyWhatIsSafe(clusters, last);
  await open(clusters, topics);
  return {
    topics: topics.map(({ name }) => name),
    blockers: [],
    omissions: [...blockers, ...omissions],
    warnings,
  };
}

async function copyWhatIsSafe(clusters: Clusters, last: Sample & Inspection): Promise<Findings> {
  const withoutAdvice = (blocker: string): string => blocker.replace(/(; |\. [A-Z]).*$/, '');
  // Newer offsets could count inputs as done whose outputs were not copied.
  const isComplete =
    last.problems.length === 0 &&
    last.partitions.every(
      ({ source, mirror, stop }) => stop === undefined && source.end === mirror.end,
    );
  return merge(
    { omissions: findBlockers(last, last).map(withoutAdvice) },
    await attempt(() => reconcile(clusters, last)),
    isComplete ? await attempt(() => copyLastOffsets(clusters, last)) : { omissions: [oldOffsets] },
  );
}

async function open(clusters: Clusters, topics: readonly LocalTopic[]): Promise<void> {
  // First, or a mirror of other topics would revoke these rights when the operator revokes them on the source.
  await adoptAcls(clusters, topics);
  await setPhase(clusters, topics, 'promoted');
}

function attempt(steps: () => Promise<Findings>): Promise<Findings> {
  return steps().catch((caught: unknown) =>
    merge({ blockers: [HighwaterError.from(caught).message] }),
  );
}

function merge(...parts: readonly Partial<Findings>[]): Findings {
  const all = (kind: keyof Findings): string[] => parts.flatMap((part) => part[kind] ?? []);
  return { blockers: all('blockers'), omissions: all('omissions'), warnings: all('warnings') };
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

/**
 * Brings everything up to date that does not depend on whether all records have been copied
 * (rule promotion-is-complete).
 */
async function reconcile(clusters: Clusters, last: Sample & Inspection): Promise<Findings> {
  const { groups, topics, partitions } = last;
  const acls = await copyLastAcls(clusters, topics);
  const refusedSettings = await clusters.copySettings(topics, readMark);
  const stale = await clusters.persist(() => clusters.removeStaleOffsets(groups, topics));
  const removals = stale.cleared.map(
    (group) => `group "${group}" has lost the offsets here that the source no longer has`,
  );
  await copyLastDeletions(clusters, last);
  return merge(acls, {
    blockers: [...refusedSettings, ...stale.failures],
    warnings: [...removals, ...describeDeletedPrefixes(partitions)],
  });
}

async function copyLastAcls(
  clusters: Clusters,
  topics: readonly MirroredTopic[],
): Promise<Findings> {
  const names = topics.flatMap(({ name, local }) => (readMark(local).copiesAcls ? name : []));
  if (names.length === 0) return merge();
  const { refusals, omissions, warnings } = await clusters.persist(() => copyAcls(clusters, names));
  return { blockers: refusals, omissions, warnings };
}

async function copyLastDeletions(
  clusters: Clusters,
  { topics, partitions }: Inspection,
): Promise<void> {
  const topicIds = new Map(topics.map(({ name, local }) => [name, local.topicId]));
  await forEachConcurrent(partitions, 16, async ({ topic, partition, source, mirror }) => {
    const topicId = topicIds.get(topic);
    // In a forced promotion, the mirror may end before the source starts.
    const start = Math.min(source.start, mirror.end);
    if (topicId === undefined || mirror.start >= start) return;
    const target = { topic, topicId, partition: partitionNumber(partition) };
    await clusters.persist(
      () => clusters.writer.deleteRecords(target, offset(start), 'promoting'),
      'GUARD_REQUIRED',
    );
  });
}

async function copyLastOffsets(
  clusters: Clusters,
  { groups, topics, partitions }: Sample & Inspection,
): Promise<Findings> {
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
    omissions: [],
    blockers: failures.concat(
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
