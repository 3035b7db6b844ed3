/** The options and connections that the mirror commands share. */

import type { Client } from '../../client/client.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { formatSettingError, listItems } from '../../proto/model/settings/setting.ts';
import { topicSettings, validateTopicSetting } from '../../proto/model/settings/topic-settings.ts';
import { loadCompression } from '../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../proto/records/compression-id.ts';
import { throwIfAborted } from '../../proto/runtime/abort.ts';
import { integerOption } from '../lib/command-line/arguments.ts';
import {
  type CommandContext,
  type CommandOption,
  exitCodes,
  UsageError,
} from '../lib/command-line/command.ts';
import { clusterOptions, connectOptions, withClient } from '../lib/command-line/connection.ts';
import {
  kafkaConnectOptions,
  kafkaOptions,
  overKafkaProtocol,
} from '../lib/command-line/kafka-connection.ts';
import { plural } from '../lib/command-line/output.ts';
import { configOption, parseSettings } from '../lib/command-line/settings.ts';
import { KafkaClient } from '../lib/kafka-client/kafka-client.ts';
import { Clusters, type TopicChoices } from './clusters.ts';

/** The options of every mirror command. `topics` completes the description of --topics. */
export function mirrorOptions(topics: string, ...own: readonly CommandOption[]): CommandOption[] {
  return [
    {
      name: 'from',
      value: 'HOST:PORT,…',
      description: 'Brokers of the source, which is Kafka or Highwater.',
    },
    {
      name: 'topics',
      value: 'PATTERN,…',
      description: `Regular expressions for whole topic names. ${topics}`,
    },
    { name: 'exclude', value: 'PATTERN,…', description: 'Leave out the topics that match these.' },
    ...own,
    ...kafkaOptions('from'),
    ...clusterOptions,
  ];
}

export const groupsOption: CommandOption = {
  name: 'groups',
  value: 'PATTERN,…',
  description: 'Only the consumer groups that match these regular expressions.',
};

export const newTopicOptions: readonly CommandOption[] = [
  configOption("Use this topic setting instead of the source's."),
  {
    name: 'replication-factor',
    value: 'N',
    description:
      "Replicas of new topics (default: the source's, or this cluster's default if higher).",
  },
];

const maxListed = 20;
/** A source hides the groups that a user may not describe, without an error. */
export const noGroupsWarning =
  'no group has offsets in these topics. If some should, the user in --from-user lacks the right to describe them';

export function parseTopicChoices(context: CommandContext): TopicChoices {
  const overrides = new Map(parseSettings(context, topicSettings));
  for (const [name, value] of overrides) {
    const error = validateTopicSetting(name, value);
    if (error !== undefined) throw new UsageError(`--config: ${formatSettingError(error)}`);
    if (name === 'guard.lock' || name === 'mirrored.from')
      throw new UsageError(`--config cannot set ${name}, which the mirror uses itself`);
  }
  return { overrides, replicationFactor: integerOption(context, 'replication-factor', 1) };
}

export function requireOptions(context: CommandContext, ...names: readonly string[]): void {
  const missing = names.find((name) => !context.has(name));
  if (missing !== undefined)
    throw new UsageError(
      `--${missing} is required, such as --${missing} ${missing === 'from' ? 'kafka-1:9092' : "'shop.*'"}`,
    );
}

/** Connects to both clusters. `open` makes a view of them whose work ends when its signal aborts. */
export async function withClusters(
  context: CommandContext,
  use: (open: (signal?: AbortSignal) => Clusters) => Promise<number>,
): Promise<number> {
  const groups = parsePatterns(context.option('groups'), 'groups');
  const selection = {
    selectsTopic: topicSelector({
      topics: context.option('topics'),
      exclude: context.option('exclude'),
    }),
    selectsGroup: (name: string) => groups?.test(name) ?? true,
  };
  using source = new KafkaClient((await kafkaConnectOptions(context, 'from')) ?? { brokers: [] });
  const own = await connectOptions(context);
  using local = new KafkaClient(overKafkaProtocol(own));
  context.signal.addEventListener('abort', () => [source, local].map((client) => client.close()));
  await Promise.all(compressionNames.map(loadCompression));
  // The password may have been typed, and must not be asked for again.
  const password = typeof own.password === 'string' ? { HIGHWATER_PASSWORD: own.password } : {};
  const run = (client: Client) =>
    use((signal = context.signal) => new Clusters({ ...selection, source, local, client, signal }));
  return await withClient(
    { ...context, environment: { ...context.environment, ...password } },
    run,
  ).catch((caught: unknown) => {
    throwIfAborted(context.signal);
    const { code, message, details } = HighwaterError.from(caught);
    // The usual advice for a lost connection is about this cluster.
    if (code !== 'CONNECTION_LOST' || details['cluster'] !== 'source') throw caught;
    context.output.note(`highwater mirror: ${message} [${code}]`);
    return exitCodes.unreachable;
  });
}

/** The start of the names of the locks that the mirrors of this source hold. */
export function lockPrefix(clusterId: string): string {
  return `mirror/${clusterId}/`;
}

/** Prints each sentence after a label. Without --json, a long list is cut short. */
export function printAll(
  { output }: CommandContext,
  label: string,
  sentences: readonly string[],
  limit = maxListed,
): void {
  const shown = output.isJson ? sentences : sentences.slice(0, limit);
  const field = label.toLowerCase().replace(/ (.)/, (_, initial: string) => initial.toUpperCase());
  for (const sentence of shown)
    output.result(`${label}: ${sentence.replace(/\.$/, '')}.`, { [field]: sentence });
  if (shown.length < sentences.length)
    output.print(
      `${plural(sentences.length - shown.length, 'more line')} can be seen with --json.`,
    );
}

/** What a running mirror shows as the value of its lock. Patterns that do not fit are left out. */
export interface MirrorClaim {
  readonly process?: string;
  readonly topics?: string | undefined;
  readonly exclude?: string | undefined;
}

export function topicSelector({ topics, exclude }: MirrorClaim): (name: string) => boolean {
  const [included, excluded] = [parsePatterns(topics, 'topics'), parsePatterns(exclude, 'exclude')];
  return (name) => (included?.test(name) ?? true) && excluded?.test(name) !== true;
}

function parsePatterns(text: string | undefined, name: string): RegExp | undefined {
  if (text === undefined) return undefined;
  // A comma within braces belongs to a quantifier.
  const patterns = text.includes('{') ? [text] : listItems(text);
  try {
    return new RegExp(`^(?:${patterns.map((pattern) => new RegExp(pattern).source).join('|')})$`);
  } catch {
    throw new UsageError(
      `--${name} ${JSON.stringify(text)}: expected regular expressions, such as 'shop.*', or '.*' for all`,
    );
  }
}
