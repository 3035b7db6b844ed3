/** `highwater mirror status`, `verify` and `promote`. */

import { HighwaterError } from '../../proto/model/errors.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { durationOption } from '../lib/command-line/arguments.ts';
import { type Command, type CommandContext, exitCodes } from '../lib/command-line/command.ts';
import { plural } from '../lib/command-line/output.ts';
import type { Clusters } from './clusters.ts';
import {
  groupsOption,
  lockPrefix,
  type MirrorClaim,
  mirrorOptions,
  noGroupsWarning,
  printAll,
  requireOptions,
  topicSelector,
  withClusters,
} from './command-support.ts';
import { describeStop, type PartitionState, partitionName } from './core/progress.ts';
import { isMirror, type TopicPair } from './core/topics.ts';
import { readGroups } from './kafka-admin.ts';
import { forcePromotion, inspect, type Promotion, partitionsOf, promote } from './promotion.ts';

const allMirrors = 'By default, all that are mirrors of the source.';
/** A promotion that gives up closes its topics again, which another must not have opened meanwhile. */
const promotionLock = 'mirror/promotion';
const concurrentVerifications = 4;

export const mirrorStatusCommand: Command = {
  options: mirrorOptions(allMirrors),
  examples: ['highwater mirror status --from kafka-1:9092'],
  run(context) {
    requireOptions(context, 'from');
    return withClusters(context, (open) => printStatus(context, open()));
  },
};

export const mirrorVerifyCommand: Command = {
  options: mirrorOptions(allMirrors),
  examples: ["highwater mirror verify --from kafka-1:9092 --topics 'shop.*'"],
  run(context) {
    requireOptions(context, 'from');
    return withClusters(context, (open) => verify(context, open()));
  },
};

export const mirrorPromoteCommand: Command = {
  options: mirrorOptions(
    'Required.',
    groupsOption,
    {
      name: 'settle',
      value: 'DURATION',
      description: 'How long the source must stay unchanged.',
      default: '6s',
    },
    {
      name: 'force',
      description:
        'Promote whatever has been copied. Lists what may be missing, and then exits with 6. Needs no source.',
    },
  ),
  examples: [
    "highwater mirror promote --from kafka-1:9092 --topics 'shop.*'",
    "highwater mirror promote --topics 'shop.*' --force",
  ],
  run(context) {
    requireOptions(context, 'topics', ...(context.has('force') ? [] : ['from']));
    const settleMs = durationOption(context, 'settle') ?? 0;
    return withClusters(context, async (open) => {
      const { signal, output } = context;
      const { client } = open();
      const free = await client.tryLock(promotionLock, { signal });
      if (free === undefined) output.note('Waiting for another promotion to end.');
      await using lock = free ?? (await client.lock(promotionLock, { signal }));
      const clusters = open(AbortSignal.any([signal, lock.signal]));
      return printPromotion(context, await runPromotion(context, clusters, settleMs));
    });
  },
};

/** Without --topics, the source's other topics are of no concern. */
async function findMirrors(
  context: CommandContext,
  clusters: Clusters,
  clusterId: string,
): Promise<TopicPair[]> {
  const own = (await clusters.localTopics()).filter(({ config }) =>
    config.get('mirrored.from')?.startsWith(`${clusterId}/`),
  );
  const names = new Set(own.map(({ name }) => name));
  const pairs = (await clusters.survey()).filter(
    ({ name }) => context.has('topics') || names.has(name),
  );
  if (pairs.length > 0) return pairs;
  throw new HighwaterError(
    'UNKNOWN_TOPIC',
    'no matching topic is a mirror of this source; start one with "highwater mirror run", or look for problems in its output if it is running',
  );
}

async function printStatus(context: CommandContext, clusters: Clusters): Promise<number> {
  const { output, signal } = context;
  const clusterId = await clusters.identify();
  const pairs = await findMirrors(context, clusters, clusterId);
  const { topics, partitions, problems: unread } = await inspect(clusters, pairs);
  const locks = await clusters.client.locks.list({ signal });
  const running = locks.flatMap(({ name, holder }) =>
    name.startsWith(lockPrefix(clusterId)) && holder
      ? (JSON.parse(holder.value) as MirrorClaim)
      : [],
  );
  const selectors = running.map(topicSelector);
  const idle = topics.filter(({ name }) => !selectors.some((selects) => selects(name)));
  const promoted = pairs.filter(({ state }) => state === 'promoted');
  output.rows(['topic', 'partition', 'state', 'sourceEnd', 'mirrorEnd', 'lag'], [
    ...partitions.map((state) => {
      const { topic, partition, source, mirror } = state;
      return {
        topic,
        partition,
        state: describeState(state),
        sourceEnd: source.end,
        mirrorEnd: mirror.end,
        lag: Math.max(0, source.end - Math.max(mirror.end, source.start)),
      };
    }),
    ...promoted.map(({ name }) => ({ topic: name, state: 'promoted' })),
  ] as Record<string, string | number>[]);
  const problems = [
    ...idle.map(
      ({ name }) => `no mirror of topic "${name}" is running; start "highwater mirror run"`,
    ),
    ...topics
      .filter(({ state }) => state === 'promoting')
      .map(
        ({ name }) =>
          `the promotion of topic "${name}" is unfinished; if it has stopped, run "highwater mirror promote" again`,
      ),
    ...unread,
    ...partitions.flatMap((state) =>
      state.stop === undefined ? [] : describeStop(partitionName(state), state.stop),
    ),
  ];
  printAll(
    context,
    'Running',
    running.map((claim) => `${claim.process}, for ${claim.topics ?? 'many topics'}`),
  );
  printAll(context, 'Groups', [
    await describeGroups(clusters, topics).catch(
      (caught: unknown) => HighwaterError.from(caught).message,
    ),
  ]);
  printAll(context, 'Problem', problems);
  return problems.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
}

async function describeGroups(clusters: Clusters, topics: readonly TopicPair[]): Promise<string> {
  const read = async (client: Clusters['source']) =>
    (await readGroups(client, clusters.groupQuery(topics))).flatMap(({ group, offsets }) =>
      offsets.length > 0 ? group : [],
    );
  const [theirs, ours] = await Promise.all([read(clusters.source), read(clusters.local)]);
  if (theirs.length === 0 && topics.length > 0) return noGroupsWarning;
  const missing = theirs.filter((group) => !ours.includes(group));
  const summary = `${theirs.length - missing.length} of ${theirs.length} have offsets here`;
  return missing.length === 0
    ? summary
    : `${summary}. The others, such as "${missing[0]}", get theirs a few seconds after every partition has caught up`;
}

function describeState({ source, mirror, stop }: PartitionState): string {
  if (stop !== undefined) return 'stopped';
  if (mirror.end === source.end) return 'caught up';
  return mirror.end === source.stableEnd ? 'open transaction' : 'behind';
}

async function verify(context: CommandContext, clusters: Clusters): Promise<number> {
  const { output } = context;
  const pairs = await findMirrors(context, clusters, await clusters.identify());
  const { problems: unread } = await inspect(
    clusters,
    pairs.filter((pair) => !('local' in pair) || pair.local.partitions < pair.source.partitions),
  );
  const problems = [...unread];
  const keys = partitionsOf(pairs.flatMap((pair) => ('local' in pair ? pair : [])));
  const rows: { topic: string; partition: number; equalRecords: number; notCopiedYet: number }[] =
    [];
  await forEachConcurrent(
    keys.entries(),
    concurrentVerifications,
    async ([index, { topic, partition }]) => {
      const compare = async () => {
        const pair = await clusters.openPair(topic, partition);
        return { ...pair.state, ...(await pair.verify()) };
      };
      const name = `${topic.name}/${partition}`;
      // A long scan has used up its time for retries when its leader changes.
      const result = await clusters
        .persist(compare)
        .catch(() => clusters.persist(compare))
        .catch((caught: unknown) => HighwaterError.from(caught));
      context.signal.throwIfAborted();
      if (result instanceof HighwaterError)
        return void problems.push(`${name} cannot be compared: ${result.message}`);
      const { source, mirror, stop, matched, problems: found } = result;
      const notCopiedYet = Math.max(0, source.end - Math.max(mirror.end, source.start));
      rows[index] = { topic: topic.name, partition, equalRecords: matched, notCopiedYet };
      problems.push(...found.map((problem) => `in ${name}, ${problem}`));
      // After a promotion, this cluster's log grows by itself.
      if (stop !== undefined && topic.state !== 'promoted') problems.push(describeStop(name, stop));
      if (notCopiedYet > 0 && topic.state === 'promoted')
        problems.push(
          `${name} lacks the source's offsets from ${mirror.end} on, so its promotion was forced, or a producer still writes to the source`,
        );
    },
  );
  output.rows(['topic', 'partition', 'equalRecords', 'notCopiedYet'], rows.flat());
  printAll(context, 'Problem', problems);
  const sum = (field: 'equalRecords' | 'notCopiedYet'): number =>
    rows.reduce((total, row) => total + row[field], 0);
  const rest =
    sum('notCopiedYet') === 0
      ? ''
      : ` Not copied yet, and so not compared: ${plural(sum('notCopiedYet'), 'offset')}.`;
  output.print(
    `Found ${plural(sum('equalRecords'), 'equal record')} and ${plural(problems.length, 'problem')}.${rest}`,
  );
  return problems.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
}

async function runPromotion(
  context: CommandContext,
  clusters: Clusters,
  settleMs: number,
): Promise<Promotion> {
  const { output } = context;
  const topics = await clusters.localTopics();
  if (!topics.some((topic) => isMirror(topic) || topic.config.has('mirrored.from')))
    throw new HighwaterError(
      'UNKNOWN_TOPIC',
      'no topic that matches --topics is a mirror; start one with "highwater mirror run"',
    );
  const failure = context.has('from')
    ? await clusters.identify().then(
        () => undefined,
        (caught: unknown) => HighwaterError.from(caught),
      )
    : undefined;
  if (failure !== undefined && !failure.retriable) throw failure;
  if (context.has('force')) {
    if (failure !== undefined) output.note(`Promoting without the source: ${failure.message}.`);
    return forcePromotion(clusters, context.has('from') && failure === undefined);
  }
  if (failure !== undefined)
    throw new HighwaterError(
      failure.code,
      `${failure.message}; if it is gone for good, add --force`,
      { details: failure.details },
    );
  output.note(`Checking that the source stays unchanged for ${settleMs / 1_000} s.`);
  return promote(clusters, settleMs);
}

function printPromotion(
  context: CommandContext,
  { topics, groups, blockers, omissions, warnings }: Promotion,
): number {
  if (groups?.length === 0 && topics.length > 0) printAll(context, 'Warning', [noGroupsWarning]);
  else if (groups?.length) printAll(context, 'Groups', [groups.join(', ')]);
  printAll(context, 'Problem', blockers);
  printAll(context, 'Left out', omissions, Infinity);
  printAll(context, 'Warning', warnings, Infinity);
  const done =
    topics.length === 0
      ? 'Every matching topic was already promoted.'
      : `Promoted ${plural(topics.length, 'topic')}${omissions.length === 0 ? '' : ', but without what is listed as left out'}. Start the applications on this cluster.`;
  context.output.result(blockers.length === 0 ? done : 'Nothing was promoted.', {
    promoted: topics,
  });
  if (blockers.length > 0) return exitCodes.failed;
  return omissions.length === 0 ? exitCodes.ok : exitCodes.incomplete;
}
