/** Queue definitions: a queue with its topic, its dead-letter topic and its settings, as plain data. */
import { isTopicName, topicNameExpected } from '../../proto/metadata/topic-name.ts';
import { validateQueueSetting } from '../../proto/model/settings/queue-settings.ts';
import { formatSettingError } from '../../proto/model/settings/setting.ts';
import {
  type QueueConfig,
  queueOptionNames,
  toSettingChanges,
} from '../admin/queues/queue-config.ts';
import type { Job } from '../queue/job.ts';
import type { Codec, Format, InputOf, OutputOf } from '../typed/codecs.ts';
import {
  type DeadLetterTopic,
  deadLetterNameOf,
  defineTopic,
  isTopic,
  type RecordOf,
  type Topic,
  type TopicDefinition,
} from '../typed/topic.ts';
import { invalidRequest, preview, rejectUnknownOptions, validateOptions } from '../validation.ts';

/** The argument of {@link defineQueue}. Set either `value` or `topic`. */
export interface QueueDefinition<
  Name extends string,
  Key extends Format,
  Value extends Format,
  T extends Topic,
> extends Omit<QueueConfig, 'topics' | 'deadLetter'>,
    Partial<Omit<TopicDefinition<Name, Key, Value>, 'config'>> {
  /** The queue's name. Queues and consumer groups share one namespace. */
  readonly name: Name;
  /**
   * The topic of the jobs, if it needs another name or its own `config`. Its definition then also has
   * the key, value and partitions.
   * @defaultValue a topic with the queue's name
   */
  readonly topic?: T;
  /**
   * The topic that gets a copy of each dead job, or false to only count them.
   * @defaultValue the queue's name followed by `.failed`
   */
  readonly deadLetter?: DeadLetterTopic | false;
}

/** A queue with its topics and settings. Created by {@link defineQueue}. */
export interface Queue<T extends Topic = Topic> {
  /** Tells a queue from a topic. */
  readonly kind: 'queue';
  /** The queue's name. */
  readonly name: string;
  /** The topic of its jobs. Use it to add a job in a transaction or on a schedule. */
  readonly topic: T;
  /** The topic of its dead jobs, if it has one. */
  readonly deadLetter: string | Topic | undefined;
  /** The declared settings, as {@link QueueAdmin.alterQueue} takes them. */
  readonly settings: QueueConfig;
}

/** The job that a handler receives from a defined queue. */
export type JobOf<Q extends Queue> = Job<RecordOf<Q['topic']>>;

/**
 * Describes a queue and the topic of the same name that holds its jobs. {@link Client.ensure} creates
 * them, and {@link Client.queue} adds and runs jobs.
 *
 * @example
 * const mail = defineQueue({ name: 'mail', value: z.object({ to: z.email() }), attempts: 3 });
 */
export function defineQueue<
  Name extends string,
  Value extends Format,
  Key extends Format = Codec<string | null>,
  T extends Topic = Topic<
    Name,
    Codec<InputOf<Key>, OutputOf<Key>>,
    Codec<InputOf<Value>, OutputOf<Value>>
  >,
>(definition: QueueDefinition<Name, Key, Value, T>): NoInfer<Queue<T>> {
  const {
    name,
    topic: given,
    deadLetter = `${name}.failed`,
    ...rest
  } = validateOptions(definition, 'defineQueue');
  const { key, value, partitions, replicationFactor, showValuesInErrors, ...config } = rest;
  const ownTopic = { key, value, partitions, replicationFactor, showValuesInErrors };
  const { topics: _, ...known } = queueOptionNames;
  rejectUnknownOptions<object>(
    definition,
    { name, topic: given, ...ownTopic, ...known },
    'defineQueue',
  );
  if (typeof name !== 'string' || !isTopicName(name))
    throw invalidRequest(`defineQueue: name ${preview(name)}: expected ${topicNameExpected}`);
  const hasOwnTopic = Object.values(ownTopic).some((option) => option !== undefined);
  if (given === undefined ? value === undefined : hasOwnTopic || !isTopic(given))
    throw invalidRequest(
      `defineQueue "${name}": set either value, to a schema or a codec such as codecs.json(), or topic, to a result of defineTopic that has the key, value and partitions`,
    );
  const topic =
    given ??
    (defineTopic({ name, ...ownTopic } as TopicDefinition<string, Format, Format>) as Topic as T);
  const deadName = deadLetter === false ? '' : deadLetterNameOf(deadLetter);
  // Declaring `delays` makes ensure notice an existing queue that would run delayed jobs at once.
  const delays = config.delays ?? config.config?.['queue.delays'] === undefined;
  const settings = {
    ...config,
    ...(delays && { delays }),
    topics: [topic.name],
    deadLetter: deadName,
  };
  for (const [setting, text] of toSettingChanges(settings).set) {
    const error = validateQueueSetting(setting, text);
    if (error) throw invalidRequest(`defineQueue "${name}": ${formatSettingError(error)}`);
  }
  const dead = [deadLetter, (deadLetter as { topic?: unknown }).topic].find(isTopic);
  return { kind: 'queue', name, topic, deadLetter: dead ?? (deadName || undefined), settings };
}

export function isQueue(queue: unknown): queue is Queue {
  return (queue as Partial<Queue> | undefined)?.kind === 'queue';
}
