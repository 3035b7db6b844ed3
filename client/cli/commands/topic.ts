/** `highwater topic …` */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicInfo, TopicSummary } from '../../admin/topic-admin.ts';
import type { Client } from '../../client.ts';
import {
  clusterOptions,
  integerOption,
  parseNodeId,
  parsePairs,
  withClient,
} from '../cluster-option.ts';
import { type Command, type CommandContext, exitCodes, UsageError } from '../command.ts';
import type { Output, Row } from '../output.ts';

const configOption = {
  name: 'config',
  value: 'NAME=VALUE',
  description: 'A setting of the topic; may be given several times.',
  repeated: true,
} as const;

/** Longer than an election takes. */
const upToDateMsMax = 10_000;

export const topicCreateCommand: Command = {
  positionals: ['<topic>'],
  options: [
    { name: 'partitions', value: 'COUNT', description: 'How many partitions.', default: '1' },
    {
      name: 'replication-factor',
      value: 'COUNT',
      description: 'Replicas of each partition (default 3, or as many as there are brokers).',
    },
    configOption,
    {
      name: 'assign',
      value: 'NODES',
      description:
        'Replicas of one partition, in preference order: 1,2,3; once for each partition.',
      repeated: true,
    },
    { name: 'validate-only', description: 'Check everything and change nothing.' },
    ...clusterOptions,
  ],
  examples: [
    'highwater topic create orders --partitions 6',
    'highwater topic create audit --config flush=ack --config min.insync.replicas=2',
    'highwater topic create pinned --assign 1,2,3 --assign 2,3,1',
  ],
  run(input) {
    const [name = ''] = input.positionals;
    const assignment = input.options('assign').map((word) => nodeList(word, '--assign'));
    const counted = ['partitions', 'replication-factor'].find((option) => input.has(option));
    if (assignment.length > 0 && counted !== undefined)
      throw new UsageError(`--assign says how many there are: leave out --${counted}`);
    const replicationFactor = integerOption(input, 'replication-factor', 1);
    const topic = {
      name,
      partitions: integerOption(input, 'partitions', 1) ?? 1,
      config: Object.fromEntries(settingsOf(input)),
      validateOnly: input.has('validate-only'),
      ...(replicationFactor === undefined ? {} : { replicationFactor }),
      ...(assignment.length === 0 ? {} : { assignment }),
    };
    return withClient(input, async (client) => {
      const { topicId } = await client.admin.createTopic(topic, { signal: input.signal });
      input.output.value(
        topic.validateOnly ? { topic: name, created: false } : { topic: name, topicId },
      );
      if (topic.validateOnly)
        input.output.note('Nothing was changed: the topic could be created so.');
      return exitCodes.ok;
    });
  },
};

export const topicListCommand: Command = {
  options: [
    { name: 'internal', description: 'Also those of the cluster itself.' },
    ...clusterOptions,
  ],
  examples: ['highwater topic list', 'highwater topic list --json | jq .topic'],
  run: (input) =>
    withClient(input, async (client) => {
      const topics = await topicsOf(client, input);
      const shown = topics.filter((topic) => input.has('internal') || !topic.isInternal);
      input.output.rows(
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
  run: (input) =>
    withClient(input, async (client) => {
      const [name = ''] = input.positionals;
      const limits = { signal: input.signal };
      const { controller } = await client.admin.describeCluster(limits);
      const topic = await client.admin.describeTopic(name, limits);
      noteAge(input.output, 'topic', controller);
      input.output.rows(
        ['partition', 'leader', 'epoch', 'replicas', 'isr', 'elr', 'waitingFor'],
        partitionRows(topic),
      );
      input.output.print('');
      input.output.rows(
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
      description: 'A setting that goes back to its default; may be given several times.',
      repeated: true,
    },
    { name: 'partitions', value: 'COUNT', description: 'The new total.' },
    ...clusterOptions,
  ],
  examples: [
    'highwater topic alter orders --config retention.ms=86400000',
    'highwater topic alter orders --partitions 12',
  ],
  run(input) {
    const [name = ''] = input.positionals;
    const partitions = integerOption(input, 'partitions', 1);
    const changes = changesOf(input);
    if (partitions === undefined && Object.keys(changes).length === 0)
      throw new UsageError('nothing to change: give --config, --reset or --partitions');
    return withClient(input, async (client) => {
      const limits = { signal: input.signal };
      const changesSettings = Object.keys(changes).length > 0;
      if (changesSettings) await client.admin.alterTopic(name, changes, limits);
      if (partitions !== undefined)
        await client.admin.addPartitions(name, partitions, limits).catch((caught: unknown) => {
          if (changesSettings) input.output.note('The settings were changed before this:');
          throw caught;
        });
      input.output.print(`${name} is changed`);
      return exitCodes.ok;
    });
  },
};

export const topicDeleteCommand: Command = {
  positionals: ['<topic>'],
  options: [
    { name: 'partition', value: 'NUMBER', description: 'With --before: of this partition.' },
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
  run(input) {
    const [topic = ''] = input.positionals;
    const partition = integerOption(input, 'partition', 0);
    const before = integerOption(input, 'before', 0);
    if ((partition === undefined) !== (before === undefined))
      throw new UsageError('--partition and --before go together');
    return withClient(input, async (client) => {
      const limits = { signal: input.signal };
      if (partition === undefined || before === undefined) {
        await client.admin.deleteTopic(topic, limits);
        input.output.print(`${topic} is deleted`);
        return exitCodes.ok;
      }
      const target = { topic, partition, before: BigInt(before) };
      const { logStartOffset } = await client.admin.deleteRecords(target, limits);
      input.output.value({ topic, partition, logStartOffset });
      return exitCodes.ok;
    });
  },
};

/** The last of two would win without a word, and a wrong retention deletes records. */
function settingsOf(input: CommandContext): [string, string][] {
  const pairs = parsePairs(input.options('config'), '--config');
  const twice = pairs.find(([name], at) => pairs.findIndex(([other]) => other === name) < at);
  if (twice !== undefined)
    throw new UsageError(`--config names ${twice[0]} twice: leave out one of them`);
  return pairs;
}

/** The client takes one change for each setting, so that the controller would never see two that contradict. */
function changesOf(input: CommandContext): Record<string, string | undefined> {
  const set = settingsOf(input);
  const reset = input.options('reset');
  const both = set.find(([setting]) => reset.includes(setting));
  if (both !== undefined)
    throw new UsageError(`${both[0]} is named by --config and by --reset: leave out one of them`);
  return Object.fromEntries([...set, ...reset.map((setting) => [setting, undefined] as const)]);
}

/** While no controller is active, what the broker was told last is worth more than nothing. */
async function topicsOf(
  { admin }: Client,
  { signal, output }: CommandContext,
): Promise<readonly TopicSummary[]> {
  try {
    return await admin.listTopics({ signal, timeoutMs: upToDateMsMax });
  } catch (caught) {
    if (HighwaterError.from(caught).code !== 'CONTROLLER_NOT_AVAILABLE') throw caught;
    output.note('No controller is active: this is how the topics were when one was.');
    return admin.listTopics({ asTold: true });
  }
}

/** Nobody tells a broker what has changed while no controller is active. */
export function noteAge(output: Output, what: string, controller: number | undefined): void {
  if (controller === undefined)
    output.note(
      `The broker that was asked knows no active controller: this is how the ${what} was when it did.`,
    );
}

/** Node ids with commas between. */
export function nodeList(word: string, what: string): number[] {
  return word.split(',').map((node) => parseNodeId(node, what));
}

function partitionRows(topic: TopicInfo): Row[] {
  return topic.partitions.map((one) => ({
    partition: one.partition,
    leader: one.leader,
    epoch: one.leaderEpoch,
    replicas: one.replicas,
    isr: one.isr,
    elr: one.elr,
    semiSyncMembers: one.semiSyncMembers,
    waitingFor: one.waitingFor === '' ? undefined : one.waitingFor,
  }));
}
