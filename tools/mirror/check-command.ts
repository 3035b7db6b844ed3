/** `highwater mirror check`. */

import { validateName } from '../../proto/model/access/acls.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { type Command, type CommandContext, exitCodes } from '../lib/command-line/command.ts';
import { plural } from '../lib/command-line/output.ts';
import {
  type Clusters,
  describeRefusedGroup,
  type NewTopic,
  type TopicChoices,
} from './clusters.ts';
import {
  groupsOption,
  mirrorOptions,
  newTopicOptions,
  noGroupsWarning,
  parseTopicChoices,
  printAll,
  requireOptions,
  withClusters,
} from './command-support.ts';
import { countWanted } from './core/acls.ts';
import { type Obstacle, selectCommitted } from './core/committed-batches.ts';
import { describeStop, partitionName } from './core/progress.ts';
import { type SourceSetting, type TopicPair } from './core/topics.ts';
import {
  readAcls,
  readGroups,
  readSettings,
  requireAllAclsVisible,
  settingsOf,
} from './kafka-admin.ts';
import { inspect } from './promotion.ts';

export const mirrorCheckCommand: Command = {
  options: mirrorOptions('By default, all.', groupsOption, ...newTopicOptions),
  examples: [
    'highwater mirror check --from kafka-1:9092',
    "highwater mirror check --from kafka-1:9093 --from-tls --from-user mirror --topics 'shop.*'",
  ],
  run(context) {
    requireOptions(context, 'from');
    const choices = parseTopicChoices(context);
    return withClusters(context, (open) => check(context, open(), choices));
  },
};

interface Findings {
  readonly copied: string[];
  readonly left: string[];
  readonly problems: string[];
}

const neverCopied = [
  'users, passwords and quotas',
  'producer IDs and transactional IDs, so producers must restart at the switch',
  'the progress of queues and share groups, and locks',
];

async function check(
  context: CommandContext,
  clusters: Clusters,
  choices: TopicChoices,
): Promise<number> {
  const { output } = context;
  await clusters.identify();
  const pairs = await clusters.survey();
  if (pairs.length === 0)
    throw new HighwaterError(
      'UNKNOWN_TOPIC',
      'no topic of the source matches --topics, which takes regular expressions such as shop.*, or this user may describe none',
    );
  const findings: Findings = { copied: [], left: [], problems: [] };
  const plans = await checkTopics(clusters, pairs, choices, findings);
  const { partitions } = await inspect(clusters, pairs);
  for (const state of partitions)
    if (state.stop !== undefined)
      findings.problems.push(describeStop(partitionName(state), state.stop));
  await checkGroupsAndAcls(clusters, pairs, findings);
  output.rows(
    ['topic', 'state', 'partitions', 'replicas', 'settings'],
    pairs.map((pair) => ({
      topic: pair.name,
      state:
        pair.state === 'new' && !plans.has(pair.name)
          ? 'stopped'
          : pair.state.replace('copying', 'mirror'),
      partitions: pair.state === 'stopped' ? undefined : pair.source.partitions,
      replicas: 'local' in pair ? pair.local.replicas : plans.get(pair.name)?.replicas,
      settings: Array.from(plans.get(pair.name)?.changes ?? [], (setting) => setting.join('=')),
    })),
  );
  output.print('');
  printAll(context, 'To copy', findings.copied);
  printAll(context, 'Not copied', [...neverCopied, ...findings.left], Infinity);
  printAll(context, 'Problem', findings.problems, Infinity);
  output.print(`Found ${plural(findings.problems.length, 'problem')}. Nothing was changed.`);
  return findings.problems.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
}

/** Resolves to the plans of the new topics that can be created. */
async function checkTopics(
  clusters: Clusters,
  pairs: readonly TopicPair[],
  choices: TopicChoices,
  { left, problems }: Findings,
): Promise<Map<string, NewTopic>> {
  const planTopic = await clusters.topicPlanner(choices);
  const settings = await readSettings(
    clusters.source,
    pairs.filter(({ state }) => state === 'new').map(({ name }) => name),
  );
  const plans = new Map<string, NewTopic>();
  for (const pair of pairs) {
    if (pair.state === 'stopped') problems.push(pair.problem);
    if (pair.state !== 'new') continue;
    try {
      const own = settingsOf(settings, pair.name);
      const plan = planTopic(pair.source, own);
      await clusters.validateTopic(plan);
      const obstacle = await findObstacle(clusters, pair.name, 0);
      if (obstacle !== undefined)
        problems.push(`${pair.name}/0 would stop at a batch that ${obstacle.reason}`);
      plans.set(pair.name, plan);
      if (plan.omitted.length > 0) left.push(`${plan.omitted.join(', ')} of topic "${pair.name}"`);
      if (allowsOversizedBatches(own))
        left.push(
          `any batch of topic "${pair.name}" above ${limits.maxBatchBytes} bytes, which its max.message.bytes allows. The partition would stop there`,
        );
    } catch (caught) {
      clusters.signal.throwIfAborted();
      problems.push(
        `topic "${pair.name}" cannot be copied: ${HighwaterError.from(caught).message}`,
      );
    }
  }
  return plans;
}

/** Reads the first batches of a partition, which needs more rights than describing it, and finds old formats. */
function findObstacle(
  clusters: Clusters,
  topic: string,
  partition: number,
): Promise<Obstacle | undefined> {
  const { sourceLogs, signal } = clusters;
  return clusters.persist(async () => {
    const place = await sourceLogs.locate({ topic, partition }, signal);
    const { start: offset } = await sourceLogs.bounds(place, signal);
    return selectCommitted(
      await sourceLogs.read({ ...place, offset, maxBytes: 64 * 1024 }, signal),
      offset,
      true,
    ).obstacle;
  });
}

function allowsOversizedBatches(settings: readonly SourceSetting[]): boolean {
  return (
    Number(settings.find(({ name }) => name === 'max.message.bytes')?.value) > limits.maxBatchBytes
  );
}

async function checkGroupsAndAcls(
  clusters: Clusters,
  pairs: readonly TopicPair[],
  { copied, left, problems }: Findings,
): Promise<void> {
  const { source } = clusters;
  try {
    const groups = await clusters.persist(() => readGroups(source, clusters.groupQuery(pairs)));
    const names = groups.filter(({ offsets }) => offsets.length > 0).map(({ group }) => group);
    if (names.length === 0) left.push(`group offsets, because ${noGroupsWarning}`);
    for (const name of names) {
      const error = validateName('group name', name);
      if (error !== undefined) problems.push(describeRefusedGroup(name, error));
    }
    copied.push('the committed records of these topics, at their offsets');
    copied.push(
      `the offsets of ${plural(names.length, 'group')}${names.length === 0 ? '' : `: ${names.join(', ')}`}`,
    );
    for (const { group } of groups.filter(({ isShareGroup }) => isShareGroup))
      left.push(`the progress and settings of the queue or share group "${group}"`);
  } catch (caught) {
    problems.push(`the group offsets cannot be copied: ${HighwaterError.from(caught).message}`);
  }
  try {
    await requireAllAclsVisible(source);
    const { acls, unsupported } = await readAcls(source);
    const count = countWanted(
      { acls, unsupported },
      pairs.map(({ name }) => name),
    );
    if (count > 0) copied.push(`${plural(count, 'ACL')}, if you add --acls to "mirror run"`);
    if (acls.length > count)
      left.push(`${plural(acls.length - count, 'ACL')} on the cluster, or for other topics`);
    left.push(...unsupported.map(({ description }) => description));
  } catch (caught) {
    left.push(`ACLs: ${HighwaterError.from(caught).message}`);
  }
}
