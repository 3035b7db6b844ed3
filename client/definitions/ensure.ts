/**
 * Implements `Client.ensure`. Each step is one atomic change that is decided by the cluster's latest
 * state, so any number of callers can run at once, and the next call completes an interrupted one.
 */
import { isDeepStrictEqual } from 'node:util';
import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import type { QueueSettingName } from '../../proto/model/settings/queue-settings.ts';
import type { TopicSettingName } from '../../proto/model/settings/topic-settings.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { Admin } from '../admin/admin.ts';
import {
  describeDifference,
  queueDifferences,
  type SettingDifference,
  topicDifferences,
} from '../admin/differences.ts';
import { findQueueConfig, findTopic } from '../admin/existing.ts';
import { toSettingChanges } from '../admin/queues/queue-config.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { isTopic, type Topic, type TopicOptions, topicOptionsOf } from '../typed/topic.ts';
import {
  invalidRequest,
  preview,
  rejectUnknownOptions,
  validateList,
  validateOptions,
} from '../validation.ts';
import { isQueue, type Queue } from './queue.ts';

/** Options for {@link Client.ensure}. `timeoutMs` applies to each of its requests. */
export interface EnsureOptions extends RequestOptions {
  /**
   * Changes the settings that differ. With `true`, that excludes those that move keys or can delete
   * records or jobs: `partitions`, `queue.topics`, and the settings of cleanup, retention and tiering. A list
   * also allows the ones that it names.
   * @defaultValue false
   */
  readonly apply?: boolean | readonly ('partitions' | TopicSettingName | QueueSettingName)[];
}

/** The outcome of {@link Client.ensure} for one topic or queue. */
export interface EnsureResult {
  /** The kind of resource. */
  readonly kind: 'topic' | 'queue';
  /** Its name. */
  readonly name: string;
  /** `unchecked` means that this client may not see the resource or its settings. */
  readonly status: 'created' | 'unchanged' | 'changed' | 'unchecked';
  /** The settings that were changed. */
  readonly changes: readonly SettingDifference[];
}

interface Resource {
  readonly kind: EnsureResult['kind'];
  readonly name: string;
  /** Returns undefined if the resource is missing, and throws `PERMISSION_DENIED` if it is hidden. */
  compare(): Promise<readonly SettingDifference[] | undefined>;
  create(): Promise<unknown>;
  alter(config: Readonly<Record<string, string>>): Promise<void>;
}

interface Host {
  readonly context: ClientContext;
  readonly admin: Admin;
  readonly request: RequestOptions;
}

const concurrency = 8;
/** The settings that `apply` must name. */
const risky =
  /^(partitions|queue\.topics|cleanup\.policy)$|retention|compaction|^remote\.(storage|log)/;

export async function ensure(
  context: ClientContext,
  admin: Admin,
  definitions: readonly (string | Topic | Queue)[],
  options: EnsureOptions,
): Promise<EnsureResult[]> {
  const { apply = false, ...request } = validateOptions(options, 'ensure');
  rejectUnknownOptions(options, { apply, timeoutMs: true, signal: true }, 'ensure');
  if (typeof apply !== 'boolean') validateList(apply, 'apply');
  validateList(definitions, 'ensure');
  const host = { context, admin, request };
  const queues = definitions.filter(isQueue);
  const topics = definitions.flatMap((each) =>
    isQueue(each)
      ? [each.topic, ...(each.deadLetter === undefined ? [] : [each.deadLetter])]
      : [each],
  );
  // Topics go first, because a queue can only be created on existing ones.
  const stages = [
    Array.from(byName(topics.map(declaredTopic)), ([name, settings]) =>
      topicResource(host, name, withInheritedBackup(name, settings, queues)),
    ),
    Array.from(byName(queues.map(({ name, settings }) => [name, settings])), ([name, settings]) =>
      queueResource(host, name, settings),
    ),
  ];
  const results = new Map<Resource, EnsureResult>();
  for (const stage of stages)
    await forEachConcurrent(stage, concurrency, async (resource) => {
      results.set(resource, await createOrCompare(context, resource));
    });
  const ordered = stages.flat().map((resource) => results.get(resource) as EnsureResult);
  rejectDifferences(ordered, apply);
  for (const [resource, { changes }] of results)
    if (changes.length > 0)
      await resource.alter(
        Object.fromEntries(changes.map(({ setting, declared }) => [setting, declared])),
      );
  return ordered;
}

function declaredTopic(topic: string | Topic): [string, TopicOptions] {
  if (typeof topic === 'string') return [topic, {}];
  if (isTopic(topic)) return [topic.name, topicOptionsOf(topic)];
  throw invalidRequest(
    `ensure ${preview(topic)}: expected a topic name, or a result of defineTopic or defineQueue`,
  );
}

/**
 * Backs up a dead-letter topic that declares no settings if its queue's topic is backed up. A restore treats
 * dead jobs as finished, so they would otherwise be lost.
 */
function withInheritedBackup(
  name: string,
  settings: TopicOptions,
  queues: readonly Queue[],
): TopicOptions {
  const inherits = ({ topic, deadLetter }: Queue): boolean =>
    deadLetter === name && topicOptionsOf(topic).config?.['remote.storage.enable'] === true;
  return Object.keys(settings).length === 0 && queues.some(inherits)
    ? { config: { 'remote.storage.enable': true } }
    : settings;
}

/** A resource may be listed several times, as when two queues share a topic. */
function byName<Settings extends object>(
  entries: readonly [string, Settings][],
): Map<string, Settings> {
  const found = new Map<string, Settings>();
  for (const [name, settings] of entries) {
    const earlier = found.get(name) ?? {};
    if (Object.keys(earlier).length === 0) found.set(name, settings);
    else if (Object.keys(settings).length > 0 && !isDeepStrictEqual(earlier, settings))
      throw invalidRequest(
        `ensure: "${name}" has two definitions with different settings; expected one`,
      );
  }
  return found;
}

async function createOrCompare({ log }: ClientContext, resource: Resource): Promise<EnsureResult> {
  const { kind, name } = resource;
  for (let isRetry = false; ; isRetry = true) {
    const changes = await resource.compare().catch(unless('PERMISSION_DENIED', 'hidden' as const));
    if (changes === 'hidden') {
      const message = `ensure() skipped ${kind} "${name}", because this client may not describe it or its settings.`;
      log.warn('HIGHWATER_SETTINGS_UNCHECKED', message);
      return { kind, name, status: 'unchecked', changes: [] };
    }
    if (changes !== undefined)
      return { kind, name, status: changes.length > 0 ? 'changed' : 'unchanged', changes };
    // Another caller may create it first, perhaps with other settings.
    const created = resource.create().then(() => true);
    const exists = kind === 'topic' ? 'TOPIC_EXISTS' : 'QUEUE_EXISTS';
    if (await (isRetry ? created : created.catch(unless(exists, false))))
      return { kind, name, status: 'created', changes: [] };
  }
}

/** Throws unless every difference may be applied, so that a refused call changes no setting. */
function rejectDifferences(results: readonly EnsureResult[], apply: EnsureOptions['apply']): void {
  const named: readonly string[] = typeof apply === 'object' ? apply : [];
  const lines = results.flatMap(({ kind, name, changes }) =>
    changes.flatMap((difference) => {
      const { setting, actual, declared } = difference;
      const line = `\n- ${kind} "${name}": ${describeDifference(difference)}`;
      if (setting === 'replicationFactor')
        return `${line} (run highwater topic alter ${name} --replication-factor ${declared})`;
      if (setting === 'partitions' && Number(declared) < Number(actual))
        return `${line} (partitions cannot be removed)`;
      if (!risky.test(setting)) return apply === false ? `${line} (pass apply: true)` : [];
      return named.includes(setting) ? [] : `${line} (pass apply: ['${setting}'])`;
    }),
  );
  if (lines.length === 0) return;
  throw new HighwaterError(
    'SETTINGS_DIFFER',
    `the cluster's settings differ from the definitions; change either one:${lines.join('')}`,
  );
}

function topicResource(
  { context, admin, request }: Host,
  name: string,
  settings: TopicOptions,
): Resource {
  const find = () => findTopic(context, name, request);
  return {
    kind: 'topic',
    name,
    compare: () => find().then((topic) => topic && topicDifferences(settings, topic)),
    create: () => admin.createTopic({ name, ...settings }, request),
    async alter({ partitions, ...config }) {
      if (Object.keys(config).length > 0) await admin.alterTopic(name, config, request);
      if (partitions === undefined) return;
      await admin
        .addPartitions(name, Number(partitions), request)
        .catch(async (caught: unknown) => {
          // Another caller may have added them first.
          if ((await find())?.partitions.length !== Number(partitions)) throw caught;
        });
    },
  };
}

function queueResource(
  { context, admin, request }: Host,
  name: string,
  settings: Queue['settings'],
): Resource {
  return {
    kind: 'queue',
    name,
    async compare() {
      const config = await findQueueConfig(context, name, request).catch(
        async (caught: unknown) => {
          // A client that may not see a queue's settings may still see that the queue is missing.
          if (HighwaterError.from(caught).code !== 'PERMISSION_DENIED') throw caught;
          if (await admin.describeQueue(name, request).catch(unless('UNKNOWN_QUEUE', false)))
            throw caught;
          return undefined;
        },
      );
      return config && queueDifferences(toSettingChanges(settings).set, config);
    },
    create: () => admin.createQueue({ ...settings, name, topics: settings.topics ?? [] }, request),
    alter: (config) => admin.alterQueue(name, { config }, request),
  };
}

/** Returns a rejection handler that turns one error code into a value. */
function unless<Value>(code: ErrorCode, value: Value): (caught: unknown) => Value {
  return (caught) => {
    if (HighwaterError.from(caught).code !== code) throw caught;
    return value;
  };
}
