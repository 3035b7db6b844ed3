/** ListConfigResources, DescribeConfigs, AlterConfigs and IncrementalAlterConfigs. */

import {
  alterConfigsApi,
  describeConfigsApi,
  incrementalAlterConfigsApi,
  listConfigResourcesApi,
} from '../../../../proto/kafka/messages/admin.ts';
import type { ElementOf, RequestOf, ResponseOf } from '../../../../proto/kafka/schema.ts';
import { isTopicName, topicNameExpected } from '../../../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { type NodeId, nodeId } from '../../../../proto/model/ids.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import { quoteName } from '../../../api/hosted-partitions.ts';
import type { RequestContext } from '../../../api/request.ts';
import type { SettingChanges } from '../../../cluster/controller-gateway.ts';
import { clusterError, type ErrorMapping, topicError } from '../errors.ts';
import { toKafkaTopicName, toTopicRef } from '../partitions.ts';
import type { KafkaContext, KafkaRouter } from '../router.ts';
import { decodeLoggerChanges, loggerEntries, requireBroker } from './broker-logger.ts';
import {
  brokerConfigEntries,
  type ConfigEntry,
  decodeSettings,
  sharedConfigEntries,
  topicConfigEntries,
} from './config-entries.ts';
import { alterGroupConfig, describeGroupConfig } from './group-configs.ts';
import { invalidRequest, runItems } from './items.ts';

interface ConfigResource {
  readonly resourceType: number;
  readonly resourceName: string;
}

/** The settings of one type of resource. */
interface Configurable {
  readonly namedAfter: 'topics' | 'brokers' | 'groups';
  describe(
    api: BrokerApi,
    context: RequestContext,
    name: string,
  ): Promise<ConfigEntry[]> | ConfigEntry[];
  alter(
    api: BrokerApi,
    context: RequestContext,
    name: string,
    changes: SettingChanges,
  ): Promise<unknown>;
  readonly toError: ErrorMapping;
}

const topics: Configurable = {
  namedAfter: 'topics',
  describe: async ({ admin }, context, name) =>
    topicConfigEntries(await admin.topicConfig(context, parseTopic(name))),
  alter: ({ admin }, context, name, changes) => {
    if (name === '')
      throw invalidRequest(
        'the topic name is empty; defaults for topics are settings of all brokers',
      );
    return admin.apply(context, 'alterTopic', { ...changes, name: parseTopic(name) });
  },
  toError: topicError,
};

const brokers: Configurable = {
  namedAfter: 'brokers',
  describe: ({ admin }, context, name) => {
    const config = admin.brokerConfig(context);
    const node = parseBroker(name);
    if (node === undefined) return sharedConfigEntries(config);
    if (node === config.nodeId) return brokerConfigEntries(config);
    throw invalidRequest(
      `this is broker ${config.nodeId}; ask broker ${node} for its own settings`,
    );
  },
  alter: ({ admin }, context, name, changes) =>
    admin.apply(context, 'alterBroker', { ...changes, nodeId: parseBroker(name) }),
  toError: clusterError,
};

const groups: Configurable = {
  namedAfter: 'groups',
  describe: describeGroupConfig,
  alter: alterGroupConfig,
  toError: clusterError,
};

const loggers: Configurable = {
  namedAfter: 'brokers',
  describe: async ({ nodes }, context, name) =>
    loggerEntries(await nodes.logLevel(context, requireBroker(parseBroker(name)))),
  alter: ({ nodes }, context, name, changes) =>
    nodes.setLogLevel(context, {
      nodeId: requireBroker(parseBroker(name)),
      ...decodeLoggerChanges(changes),
    }),
  toError: clusterError,
};

const resourceTypes = new Map([
  [2, topics],
  [4, brokers],
  [8, loggers],
  [32, groups],
]);

/** Highwater has no client telemetry, so there are no resources of this type. */
const clientMetricsType = 16;

const operations = { set: 0, delete: 1, append: 2, subtract: 3 } as const;

export function registerConfigAdmin(router: KafkaRouter, api: BrokerApi): void {
  router.register(describeConfigsApi, {
    handle: (context, request) => describeConfigs(api, context, request),
    fail: (error, { resources }) => ({
      results: resources.map((resource) => fail(error, resource)),
    }),
  });
  router.register(alterConfigsApi, alterHandler(api, replaceAll));
  router.register(incrementalAlterConfigsApi, alterHandler(api, decodeOperations));
  router.register(listConfigResourcesApi, {
    handle: (context, request) => listResources(api, context, request),
    fail: clusterError,
  });
}

async function listResources(
  { admin }: BrokerApi,
  context: KafkaContext,
  request: RequestOf<typeof listConfigResourcesApi>,
): Promise<ResponseOf<typeof listConfigResourcesApi>> {
  const names = await admin.configurableNames(context);
  // Version 0 lists only client metrics.
  if (context.version === 0) return {};
  const wanted = new Set(
    request.resourceTypes.length > 0 ? request.resourceTypes : resourceTypes.keys(),
  );
  wanted.delete(clientMetricsType);
  const configResources = [...wanted].flatMap((resourceType) => {
    const kind = resourceTypes.get(resourceType)?.namedAfter;
    if (kind === undefined)
      throw new HighwaterError('UNSUPPORTED_VERSION', `unknown resource type ${resourceType}`);
    return names[kind].map((name) => ({
      resourceType,
      resourceName: kind === 'topics' ? toKafkaTopicName(name) : name,
    }));
  });
  return { configResources };
}

async function describeConfigs(
  api: BrokerApi,
  context: RequestContext,
  { resources, includeSynonyms, includeDocumentation }: RequestOf<typeof describeConfigsApi>,
): Promise<ResponseOf<typeof describeConfigsApi>> {
  // Topics share their default entries. Copying those for each of 100,000 topics would be too large.
  const trimmed = new WeakMap<ConfigEntry, ConfigEntry>();
  const trim = (entry: ConfigEntry): ConfigEntry => {
    const result = trimmed.get(entry) ?? {
      ...entry,
      synonyms: includeSynonyms ? entry.synonyms : [],
      documentation: includeDocumentation ? entry.documentation : null,
    };
    trimmed.set(entry, result);
    return result;
  };
  const results = await runItems(context, mergeRepeated(resources), {
    nameOf,
    run: async ({
      resourceType,
      resourceName,
      configurationKeys,
    }): Promise<ConfigResource & { configs?: ConfigEntry[] }> => {
      const entries = await configurable(resourceType).describe(api, context, resourceName);
      const wanted = new Set(configurationKeys);
      const configs = entries.filter(({ name }) => wanted.size === 0 || wanted.has(name)).map(trim);
      return { resourceType, resourceName, configs };
    },
    fail,
  });
  return { results };
}

/** Combines the requests for one resource, because each repetition would enlarge the response. */
function mergeRepeated(resources: RequestOf<typeof describeConfigsApi>['resources']) {
  return Array.from(Map.groupBy(resources, nameOf).values(), (repeated) => {
    const [first] = repeated;
    invariant(first !== undefined, 'a group has at least one item');
    const keys = repeated.map(({ configurationKeys }) => configurationKeys ?? []);
    return {
      ...first,
      configurationKeys: keys.some(({ length }) => length === 0) ? [] : keys.flat(),
    };
  });
}

function alterHandler<Configs>(api: BrokerApi, decode: (configs: Configs) => SettingChanges) {
  interface Request {
    readonly resources: readonly (ConfigResource & { readonly configs: Configs })[];
    readonly validateOnly: boolean;
  }
  return {
    handle: async (context: RequestContext, { resources, validateOnly }: Request) => ({
      responses: await runItems(context, resources, {
        nameOf,
        run: async ({ resourceType, resourceName, configs }) => {
          await configurable(resourceType).alter(api, context, resourceName, {
            ...decode(configs),
            validateOnly,
          });
          return { resourceType, resourceName };
        },
        fail,
      }),
    }),
    fail: (error: HighwaterError, { resources }: Request) => ({
      responses: resources.map((resource) => fail(error, resource)),
    }),
  };
}

function replaceAll(
  configs: ElementOf<RequestOf<typeof alterConfigsApi>['resources']>['configs'],
): SettingChanges {
  const sets = configs.map((config) => ({ ...config, configOperation: operations.set }));
  return { ...decodeOperations(sets), resetOthers: true };
}

function decodeOperations(
  configs: ElementOf<RequestOf<typeof incrementalAlterConfigsApi>['resources']>['configs'],
): SettingChanges {
  const names = new Set<string>();
  for (const { name, value, configOperation } of configs) {
    if (names.has(name)) throw invalidRequest(`the request changes ${name} more than once`);
    if (configOperation < operations.set || configOperation > operations.subtract)
      throw invalidRequest(`unknown operation ${configOperation} on ${name}`);
    if (value === null && configOperation !== operations.delete)
      throw invalidRequest(`setting ${name} has no value`);
    names.add(name);
  }
  const select = (operation: number) =>
    configs.filter(({ configOperation }) => configOperation === operation);
  const append = decodeSettings(select(operations.append));
  const subtract = decodeSettings(select(operations.subtract));
  return {
    set: decodeSettings(select(operations.set)),
    reset: select(operations.delete).map(({ name }) => name),
    lists: append.size + subtract.size === 0 ? undefined : { append, subtract },
  };
}

function configurable(resourceType: number): Configurable {
  const found = resourceTypes.get(resourceType);
  if (found === undefined)
    throw invalidRequest(`resources of type ${resourceType} have no settings in Highwater`);
  return found;
}

function parseTopic(name: string): string {
  if (isTopicName(name)) return toTopicRef(name).topic;
  throw new HighwaterError(
    'INVALID_TOPIC',
    `invalid topic name ${quoteName(name)}; expected ${topicNameExpected}`,
  );
}

/** An empty name stands for all brokers. */
function parseBroker(name: string): NodeId | undefined {
  if (name === '') return undefined;
  if (/^[1-9]\d*$/.test(name) && Number(name) < 2 ** 31) return nodeId(Number(name));
  throw invalidRequest(
    `invalid broker "${name}"; expected a node ID, or an empty name for all brokers`,
  );
}

function nameOf({ resourceType, resourceName }: ConfigResource): string {
  return `resource "${resourceName}" of type ${resourceType}`;
}

function fail(
  error: HighwaterError,
  { resourceType, resourceName }: ConfigResource,
): ConfigResource {
  const toError = resourceTypes.get(resourceType)?.toError ?? clusterError;
  return { resourceType, resourceName, ...toError(error) };
}
