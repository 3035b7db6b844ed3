/** `highwater topic create|list|describe|alter|delete`. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionStats } from '../../admin/statistics.ts';
import type { TopicInfo, TopicSummary } from '../../admin/topic-admin.ts';
import type { Client } from '../../client.ts';
import { integerOption, parseNodeList, parsePairs } from '../arguments.ts';
import { type Command, type CommandContext, exitCodes, UsageError } from '../command.ts';
import { clusterOptions, withClient } from '../connection.ts';
import type { Row } from '../output.ts';
import { warnIfStale } from '../progress.ts';

const configOption = {
  name: 'config',
  value: 'NAME=VALUE',
  description: 'Set a topic setting. Repeatable.',
  repeated: true,
} as const;

/** How long `topic list` waits for current metadata. Longer than a controller election. */
const listTimeoutMs = 10_000;

export const topicCreateCommand: Command = {
  positionals: ['<topic>'],
  options: [
    { name: 'partitions', value: 'COUNT', description: 'Number of partitions.', default: '1' },
    {
      name: 'replication-factor',
      value: 'COUNT',
      description: 'Replicas per partition (default 3, or the number of brokers if lower).',
    },
    configOption,
    {
      name: 'assign',
      value: 'NODES',
      description:
        'Replicas of one partition, preferred leader first, such as 1,2,3. Repeat for each partition.',
      repeated: true,
    },
    { name: 'validate-only', description: 'Validate the request without creating the topic.' },
    ...clusterOptions,
  ],
  examples: [
    'highwater topic create orders --partitions 6',
    'highwater topic create audit --config flush=ack --config min.insync.replicas=2',
    'highwater topic create pinned --assign 1,2,3 --assign 2,3,1',
  ],
  run(context) {
    const [name = ''] = context.positionals;
    const assignment = context.options('assign').map((text) => parseNodeList(text, '--assign'));
    const conflicting = ['partitions', 'replication-factor'].find((option) => context.has(option));
    if (assignment.length > 0 && conflicting !== undefined)
      throw new UsageError(`--assign cannot be combined with --${conflicting}`);
    const replicationFactor = integerOption(context, 'replication-factor', 1);
    const topic = {
      name,
      partitions: integerOption(context, 'partitions', 1) ?? 1,
      config: Object.fromEntries(parseSettings(context)),
      validateOnly: context.has('validate-only'),
      ...(replicationFactor === undefined ? {} : { replicationFactor }),
      ...(assignment.length === 0 ? {} : { assignment }),
    };
    return withClient(context, async (client) => {
      const { topicId } = await client.admin.createTopic(topic, { signal: context.signal });
      context.output.value(
        topic.validateOnly ? { topic: name, created: false } : { topic: name, topicId },
      );
      if (topic.validateOnly) context.output.note('The request is valid. Nothing was changed.');
      return exitCodes.ok;
    });
  },
};

export const topicListCommand: Command = {
  options: [{ name: 'internal', description: 'Include internal topics.' }, ...clusterOptions],
  examples: ['highwater topic list', 'highwater topic list --json | jq .topic'],
  run: (context) =>
    withClient(context, async (client) => {
      const topics = await listTopics(client, context);
      const shown = topics.filter((topic) => context.has('internal') || !topic.isInternal);
      context.output.rows(
        ['topic', 'partitions', 'replicas', 'offline', 'underReplicated'],
        shown.map(({ name, partitions, replicationFactor, offline, underReplicated, topicId }) => ({
          topic: name,
          partitions,
          replicas: replicationFactor,
          offline,
          underReplicated,
          topicId,
        })),
      );
      return exitCodes.ok;
    }),
};

export const topicDescribeCommand: Command = {
  positionals: ['<topic>'],
  options: clusterOptions,
  examples: [
    'highwater topic describe orders',
    `highwater topic describe orders --json | jq 'select(.source == "topic")'`,
  ],
  run: (context) =>
    withClient(context, async (client) => {
      const [name = ''] = context.positionals;
      const limits = { signal: context.signal };
      const { controller } = await client.admin.describeCluster(limits);
      const topic = await client.admin.describeTopic(name, limits);
      warnIfStale(context.output, 'topic', controller);
      const [stats] = await client.admin.topicStats({ ...limits, topic: name });
      context.output.rows(
        [
          'partition',
          'leader',
          'epoch',
          'replicas',
          'isr',
          'elr',
          'start',
          'watermark',
          'bytes',
          'waitingFor',
        ],
        partitionRows(topic, stats?.partitions ?? []),
      );
      context.output.print('');
      context.output.rows(
        ['setting', 'value', 'source'],
        topic.settings.map(({ name: setting, value, isDefault }) => ({
          setting,
          value,
          source: isDefault ? 'default' : 'topic',
          default: isDefault,
        })),
      );
      return exitCodes.ok;
    }),
};

export const topicAlterCommand: Command = {
  positionals: ['<topic>'],
  options: [
    configOption,
    {
      name: 'reset',
      value: 'NAME',
      description: 'Reset a setting to its default. Repeatable.',
      repeated: true,
    },
    {
      name: 'partitions',
      value: 'COUNT',
      description: 'Increase the partition count to this total.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater topic alter orders --config retention.ms=86400000',
    'highwater topic alter orders --partitions 12',
  ],
  run(context) {
    const [name = ''] = context.positionals;
    const partitions = integerOption(context, 'partitions', 1);
    const changes = parseSettingChanges(context);
    if (partitions === undefined && Object.keys(changes).length === 0)
      throw new UsageError('nothing to change: specify --config, --reset or --partitions');
    return withClient(context, async (client) => {
      const limits = { signal: context.signal };
      const changesSettings = Object.keys(changes).length > 0;
      if (changesSettings) await client.admin.alterTopic(name, changes, limits);
      if (partitions !== undefined)
        await client.admin.addPartitions(name, partitions, limits).catch((caught: unknown) => {
          if (changesSettings)
            context.output.note('The settings were changed, but adding partitions failed:');
          throw caught;
        });
      context.output.print(`Updated topic "${name}".`);
      return exitCodes.ok;
    });
  },
};

export const topicDeleteCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'partition',
      value: 'NUMBER',
      description: 'Partition to delete records from. Requires --before.',
    },
    {
      name: 'before',
      value: 'OFFSET',
      description: 'Delete only the records below this offset, and keep the topic.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater topic delete orders',
    'highwater topic delete orders --partition 3 --before 120000',
  ],
  run(context) {
    const [topic = ''] = context.positionals;
    const partition = integerOption(context, 'partition', 0);
    const before = integerOption(context, 'before', 0);
    if ((partition === undefined) !== (before === undefined))
      throw new UsageError('--partition and --before must be used together');
    return withClient(context, async (client) => {
      const limits = { signal: context.signal };
      if (partition === undefined || before === undefined) {
        await client.admin.deleteTopic(topic, limits);
        context.output.print(`Deleted topic "${topic}".`);
        return exitCodes.ok;
      }
      const target = { topic, partition, before: BigInt(before) };
      const { logStartOffset } = await client.admin.deleteRecords(target, limits);
      context.output.value({ topic, partition, logStartOffset });
      return exitCodes.ok;
    });
  },
};

/** Rejects duplicates instead of letting the last one win: a wrong retention deletes data. */
function parseSettings(context: CommandContext): [string, string][] {
  const pairs = parsePairs(context.options('config'), '--config');
  const duplicate = pairs.find(
    ([name], index) => pairs.findIndex(([other]) => other === name) < index,
  );
  if (duplicate !== undefined) throw new UsageError(`--config sets ${duplicate[0]} more than once`);
  return pairs;
}

/**
 * Combines `--config` and `--reset`. A conflict must be caught here, because `alterTopic` takes one
 * value per setting and the controller would never see it.
 */
function parseSettingChanges(context: CommandContext): Record<string, string | undefined> {
  const set = parseSettings(context);
  const reset = context.options('reset');
  const both = set.find(([setting]) => reset.includes(setting));
  if (both !== undefined)
    throw new UsageError(`${both[0]} cannot be used in both --config and --reset`);
  return Object.fromEntries([...set, ...reset.map((setting) => [setting, undefined] as const)]);
}

/** Lists the topics, falling back to cached metadata if no controller is active. */
async function listTopics(
  { admin }: Client,
  { signal, output }: CommandContext,
): Promise<readonly TopicSummary[]> {
  try {
    return await admin.listTopics({ signal, timeoutMs: listTimeoutMs });
  } catch (caught) {
    if (HighwaterError.from(caught).code !== 'CONTROLLER_NOT_AVAILABLE') throw caught;
    output.note('No controller is active. Showing the last known state of the topics.');
    return admin.listTopics({ cached: true });
  }
}

function partitionRows(topic: TopicInfo, stats: readonly PartitionStats[]): Row[] {
  return topic.partitions.map((info) => ({
    partition: info.partition,
    leader: info.leader,
    epoch: info.leaderEpoch,
    replicas: info.replicas,
    isr: info.isr,
    elr: info.elr,
    start: stats[info.partition]?.logStart,
    watermark: stats[info.partition]?.highWatermark,
    bytes: stats[info.partition]?.sizeBytes,
    semiSyncMembers: info.semiSyncMembers,
    waitingFor: info.waitingFor === '' ? undefined : info.waitingFor,
  }));
}
