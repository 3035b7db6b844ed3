/** `highwater topic create|list|describe|alter|defaults|delete`. */

import { planReplicationFactor } from '../../../client/admin/core/replication-factor.ts';
import type { PlannedMove } from '../../../client/admin/core/spread-plan.ts';
import type { PartitionStats } from '../../../client/admin/statistics.ts';
import type { TopicInfo, TopicSpec, TopicSummary } from '../../../client/admin/topic-admin.ts';
import type { Client } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { clusterSettings } from '../../../proto/model/settings/broker-settings.ts';
import { formatSettingError, unknownSetting } from '../../../proto/model/settings/setting.ts';
import {
  brokerSettingName,
  topicDefaultSettings,
} from '../../../proto/model/settings/topic-defaults.ts';
import { acceptedTopicSettings } from '../../../proto/model/settings/topic-settings.ts';
import { integerOption, parseNodeList } from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural } from '../../lib/command-line/output.ts';
import { warnIfStale } from '../../lib/command-line/progress.ts';
import {
  configOption,
  parseSettingChanges,
  parseSettings,
  printSettings,
  resetSettingOption,
} from '../../lib/command-line/settings.ts';
import { confirmDeletion, yesOption } from '../../lib/command-line/stdin.ts';
import { ReassignmentRunner } from '../reassignment-runner.ts';

const settingOption = configOption(
  'Set a topic setting. Accepts durations such as 7d and sizes such as 1GB.',
);

/** How long `topic list` waits for current metadata. Longer than a controller election. */
const listTimeoutMs = 10_000;
const maxConcurrentReassignments = 10;

export const topicCreateCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'partitions',
      short: 'p',
      value: 'COUNT',
      description: "Number of partitions (default: the cluster's num.partitions, or 1).",
    },
    {
      name: 'replication-factor',
      short: 'r',
      value: 'COUNT',
      description:
        "Replicas per partition (default: the cluster's default.replication.factor, or up to 3).",
    },
    settingOption,
    {
      name: 'assign',
      value: 'NODES',
      description:
        'Replicas of one partition, preferred leader first, such as 1,2,3. Repeat for each partition.',
      repeated: true,
    },
    { name: 'if-not-exists', description: 'Succeed without changes if the topic exists.' },
    { name: 'validate-only', description: 'Validate the request without creating the topic.' },
    ...clusterOptions,
  ],
  examples: [
    'highwater topic create orders -p 6 -r 3 -c retention.ms=7d',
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
    const partitions = integerOption(context, 'partitions', 1);
    const topic = {
      name,
      ...(partitions === undefined ? {} : { partitions }),
      config: Object.fromEntries(parseSettings(context, acceptedTopicSettings)),
      validateOnly: context.has('validate-only'),
      ...(replicationFactor === undefined ? {} : { replicationFactor }),
      ...(assignment.length === 0 ? {} : { assignment }),
    };
    return withClient(context, async (client) => {
      const { topicId, created } = await createTopic(context, client, topic);
      // A client that may create the topic but not describe it cannot learn the default count.
      const count =
        assignment.length ||
        (partitions ?? client.context.metadata.view.topicsByName.get(name)?.partitions.length);
      if (topic.validateOnly)
        context.output.result('The request is valid. Nothing was changed.', {
          topic: name,
          created: false,
        });
      else if (!created)
        context.output.result(`Topic "${name}" already exists. Nothing was changed.`, {
          topic: name,
          topicId,
          created,
        });
      else
        context.output.result(
          `Created topic "${name}"${count === undefined ? '' : ` with ${plural(count, 'partition')}`}.`,
          { topic: name, topicId, ...(context.has('if-not-exists') && { created }) },
        );
      return exitCodes.ok;
    });
  },
};

/** Tries without `ifNotExists` first, because that option hides whether the topic was created. */
async function createTopic(
  context: CommandContext,
  { admin }: Client,
  topic: TopicSpec,
): Promise<{ readonly topicId: string; readonly created: boolean }> {
  const options = { signal: context.signal };
  try {
    return { ...(await admin.createTopic(topic, options)), created: true };
  } catch (caught) {
    if (!context.has('if-not-exists') || HighwaterError.from(caught).code !== 'TOPIC_EXISTS')
      throw caught;
    return {
      ...(await admin.createTopic({ ...topic, ifNotExists: true }, options)),
      created: false,
    };
  }
}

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
          'highWatermark',
          'bytes',
          ...(stats?.remoteBytes === undefined
            ? []
            : (['localStart', 'uploadedEnd', 'remoteBytes'] as const)),
          'waitingFor',
        ],
        partitionRows(topic, stats?.partitions ?? []),
      );
      context.output.print('');
      printSettings(context, 'topic', topic.settings);
      return exitCodes.ok;
    }),
};

export const topicAlterCommand: Command = {
  positionals: ['<topic>'],
  options: [
    settingOption,
    resetSettingOption,
    {
      name: 'partitions',
      short: 'p',
      value: 'COUNT',
      description: 'Increase the partition count to this total.',
    },
    {
      name: 'replication-factor',
      short: 'r',
      value: 'COUNT',
      description: 'Add or remove replicas of every partition, and wait for that to finish.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater topic alter orders --config retention.ms=1d --config retention.bytes=1GB',
    'highwater topic alter orders --replication-factor 3',
    'highwater topic alter orders --partitions 12',
  ],
  run(context) {
    const [name = ''] = context.positionals;
    const partitions = integerOption(context, 'partitions', 1);
    const changes = parseSettingChanges(context, acceptedTopicSettings);
    const factor = integerOption(context, 'replication-factor', 1);
    const hasOtherChanges = partitions !== undefined || Object.keys(changes).length > 0;
    if (factor !== undefined && hasOtherChanges)
      throw new UsageError(
        '--replication-factor cannot be combined with --config, --reset or --partitions; run them one after the other',
      );
    if (factor !== undefined)
      return withClient(context, (client) => changeReplicationFactor(client, context, factor));
    if (!hasOtherChanges)
      throw new UsageError(
        'nothing to change: specify --config, --reset, --partitions or --replication-factor',
      );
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

export const topicDefaultsCommand: Command = {
  options: [
    {
      ...settingOption,
      description:
        'Set a default, for new topics and for existing ones without their own value. Repeatable.',
    },
    resetSettingOption,
    ...clusterOptions,
  ],
  examples: [
    'highwater topic defaults',
    'highwater topic defaults --config retention.ms=30d --config num.partitions=6',
    'highwater topic defaults --reset retention.ms',
  ],
  run(context) {
    const changes = parseSettingChanges(context, [...acceptedTopicSettings, ...clusterSettings]);
    // Names such as log.retention.hours are Kafka's, so the controller's advice fits them.
    for (const [name, value] of Object.entries(changes))
      if (!name.startsWith('log.')) checkDefaultName(name, value);
    return withClient(context, async ({ admin }) => {
      const limits = { signal: context.signal };
      if (Object.keys(changes).length > 0) await admin.alterTopicDefaults(changes, limits);
      printSettings(context, 'topic', await admin.describeTopicDefaults(limits));
      return exitCodes.ok;
    });
  },
};

export const topicDeleteCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'partition',
      short: 'p',
      value: 'NUMBER',
      description: 'Partition to delete records from. Requires --before.',
    },
    {
      name: 'before',
      value: 'OFFSET',
      description: 'Delete only the records below this offset, and keep the topic.',
    },
    yesOption,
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
      const subject =
        before === undefined
          ? `topic "${topic}" and all its records`
          : `the records of ${topic}/${partition} below offset ${before}`;
      // Report a misspelt name before asking about it.
      if (context.isInteractive === true) await client.admin.describeTopic(topic, limits);
      if (!(await confirmDeletion(context, subject))) return exitCodes.failed;
      if (partition === undefined || before === undefined) {
        await client.admin.deleteTopic(topic, limits);
        context.output.print(`Deleted topic "${topic}".`);
        return exitCodes.ok;
      }
      const target = { topic, partition, before: BigInt(before) };
      const { logStartOffset } = await client.admin.deleteRecords(target, limits);
      context.output.result(`${topic}/${partition} now starts at offset ${logStartOffset}.`, {
        topic,
        partition,
        logStartOffset,
      });
      return exitCodes.ok;
    });
  },
};

async function changeReplicationFactor(
  client: Client,
  context: CommandContext,
  factor: number,
): Promise<number> {
  const [topic = ''] = context.positionals;
  const { output, signal } = context;
  const runner = new ReassignmentRunner(
    client,
    output,
    maxConcurrentReassignments,
    `"highwater topic alter ${topic} -r ${factor}"`,
  );
  try {
    // During a reassignment, a partition lists both its old and its new replicas.
    const isReassigning = (await client.admin.listReassignments({ signal })).some(
      (move) => move.topic === topic,
    );
    if (isReassigning && (await runner.execute([], context)) === 'blocked') return exitCodes.failed;
    const moves = await planReplicas(client, context, factor);
    // The second run waits for removals, which the first only starts.
    for (const planned of [moves, []])
      if ((await runner.execute(planned, context)) === 'blocked') return exitCodes.failed;
  } catch (caught) {
    runner.reportUnfinished();
    throw caught;
  }
  const { partitions } = await client.admin.describeTopic(topic, { signal });
  const unchanged = partitions.filter(({ replicas }) => replicas.length !== factor).length;
  if (unchanged > 0)
    throw new HighwaterError(
      'INVALID_REASSIGNMENT',
      `${plural(unchanged, 'partition')} of "${topic}" did not reach replication factor ${factor}`,
    );
  output.result(`Topic "${topic}" now has replication factor ${factor}.`, {
    topic,
    replicationFactor: factor,
  });
  return exitCodes.ok;
}

async function planReplicas(
  { admin }: Client,
  { positionals: [topic = ''], signal }: CommandContext,
  factor: number,
): Promise<PlannedMove[]> {
  const { partitions } = await admin.describeTopic(topic, { signal });
  const cluster = await admin.describeCluster({ signal });
  const brokers = cluster.brokers.map((broker) => ({
    ...broker,
    isServing: broker.state === 'active',
  }));
  const moves = planReplicationFactor(brokers, partitions, factor);
  if (moves.every(({ to }) => to.length === factor))
    return moves.map(({ partition, from, to }) => ({
      topic,
      partition: partitionNumber(partition),
      from: from.map(nodeId),
      to: to.map(nodeId),
    }));
  const active = brokers.filter(({ isServing }) => isServing);
  const machines = new Set(active.map(({ nodeId, machine }) => machine ?? nodeId)).size;
  throw new HighwaterError(
    'INVALID_REPLICATION_FACTOR',
    `--replication-factor ${factor}: the cluster has only ${plural(active.length, 'active broker')} on ${plural(machines, 'machine')}, and each replica needs its own machine`,
  );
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

/** Rejects a name that has no default. The controller would explain that in Kafka's broker names. */
function checkDefaultName(name: string, value = ''): void {
  if (clusterSettings.some((setting) => setting.name === brokerSettingName(name))) return;
  const names = topicDefaultSettings.map((setting) => setting.name);
  throw new UsageError(
    acceptedTopicSettings.some((setting) => setting.name === name)
      ? `${name} cannot have a cluster-wide default; set it on each topic`
      : formatSettingError(unknownSetting(name, value, names)),
  );
}

function partitionRows(topic: TopicInfo, stats: readonly PartitionStats[]) {
  return topic.partitions.map((info) => ({
    partition: info.partition,
    leader: info.leader,
    epoch: info.leaderEpoch,
    replicas: info.replicas,
    isr: info.isr,
    elr: info.elr,
    start: stats[info.partition]?.logStartOffset,
    highWatermark: stats[info.partition]?.highWatermark,
    bytes: stats[info.partition]?.sizeBytes,
    localStart: stats[info.partition]?.remote?.localStart,
    uploadedEnd: stats[info.partition]?.remote?.uploadedEnd,
    remoteBytes: stats[info.partition]?.remote?.sizeBytes,
    semiSyncMembers: info.semiSyncMembers,
    waitingFor: info.waitingFor === '' ? undefined : info.waitingFor,
  }));
}
