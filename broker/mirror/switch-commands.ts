/** `highwater mirror status`, `verify` and `promote`. */

import { durationOption } from '../../client/cli/arguments.ts';
import { type Command, type CommandContext, exitCodes } from '../../client/cli/command.ts';
import { plural } from '../../client/cli/output.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { Clusters } from './clusters.ts';
import {
  groupsOption,
  lockPrefix,
  mirrorOptions,
  printAll,
  requireOptions,
  withClusters,
} from './command-support.ts';
import { describeStop, type PartitionState, partitionName } from './core/progress.ts';
import { isMirror, type TopicPair } from './core/topics.ts';
import { forcePromotion, inspect, type Promotion, partitionsOf, promote } from './promotion.ts';

const allMirrors = 'By default, all that are mirrors of the source.';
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
        'Promote whatever has been copied, and say what may be missing. Needs no source.',
    },
  ),
  examples: [
    "highwater mirror promote --from kafka-1:9092 --topics 'shop.*'",
    "highwater mirror promote --topics 'shop.*' --force",
  ],
  run(context) {
    requireOptions(context, 'topics', ...(context.has('force') ? [] : ['from']));
    const settleMs = durationOption(context, 'settle') ?? 0;
    return withClusters(context, async (open) =>
      printPromotion(context, await runPromotion(context, open(), settleMs)),
    );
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
    'no matching topic is a mirror of this source; start one with "highwater mirror run"',
  );
}

async function printStatus(context: CommandContext, clusters: Clusters): Promise<number> {
  const { output, signal } = context;
  const clusterId = await clusters.identify();
  const pairs = await findMirrors(context, clusters, clusterId);
  const { topics, partitions, problems: unread } = await inspect(clusters, pairs);
  const locks = await clusters.client.locks.list({ signal });
  const running = locks.flatMap(({ name, holder }) =>
    name.startsWith(lockPrefix(clusterId)) && holder ? holder.value : [],
  );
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
    ...(running.length === 0 && topics.length > 0
      ? ['no mirror is running; start "highwater mirror run"']
      : []),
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
  printAll(context, 'Running', running);
  printAll(context, 'Problem', problems);
  return problems.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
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
      const { source, mirror, stop, matched, problems: found } = await clusters.persist(compare);
      const name = `${topic.name}/${partition}`;
      const notCopiedYet = Math.max(0, source.end - Math.max(mirror.end, source.start));
      rows[index] = { topic: topic.name, partition, equalRecords: matched, notCopiedYet };
      problems.push(...found.map((problem) => `in ${name}, ${problem}`));
      // After a promotion, this cluster's log grows by itself.
      if (stop !== undefined && topic.state !== 'promoted') problems.push(describeStop(name, stop));
      if (notCopiedYet > 0 && topic.state === 'promoted')
        problems.push(`${name} was promoted without the source's offsets from ${mirror.end} on`);
    },
  );
  output.rows(['topic', 'partition', 'equalRecords', 'notCopiedYet'], rows);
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
    ? await clusters.identify().then(() => undefined, HighwaterError.from)
    : undefined;
  if (failure !== undefined && !failure.retriable) throw failure;
  if (context.has('force')) {
    if (failure !== undefined) output.note(`Promoting without the source: ${failure.message}.`);
    return forcePromotion(clusters, context.has('from') && failure === undefined);
  }
  if (failure !== undefined)
    throw new HighwaterError(
      'INVALID_REQUEST',
      `${failure.message}; if the source is gone for good, add --force`,
    );
  output.note(`Checking that the source stays unchanged for ${settleMs / 1_000} s.`);
  return promote(clusters, settleMs);
}

function printPromotion(
  context: CommandContext,
  { topics, blockers, warnings }: Promotion,
): number {
  printAll(context, 'Problem', blockers);
  printAll(context, 'Warning', warnings, Infinity);
  const done =
    topics.length === 0
      ? 'Every matching topic was already promoted.'
      : `Promoted ${plural(topics.length, 'topic')}. Start the applications on this cluster.`;
  context.output.result(blockers.length === 0 ? done : 'Nothing was promoted.', {
    promoted: topics,
  });
  return blockers.length === 0 ? exitCodes.ok : exitCodes.failed;
}
