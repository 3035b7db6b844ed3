/** Creates, grows, describes, configures and deletes a few topics, with valid and invalid requests. */
import {
  alterConfigsApi,
  createPartitionsApi,
  createTopicsApi,
  deleteTopicsApi,
  describeConfigsApi,
  describeQuorumApi,
  describeTopicPartitionsApi,
  incrementalAlterConfigsApi,
  listConfigResourcesApi,
} from '../../../../proto/kafka/messages/admin.ts';
import { apiVersionsApi } from '../../../../proto/kafka/messages/connection.ts';
import { metadataApi } from '../../../../proto/kafka/messages/records.ts';
import { zeroUuid } from '../../../../proto/kafka/schema.ts';
import { maxInt64 } from '../../../../proto/model/settings/setting.ts';
import { errorsOf, type Family, type Sequence } from '../sequence.ts';

const topicType = 2;
const timeoutMs = 30_000;
const unknownId = '01234567-89ab-4def-8123-456789abcdef';
const booleans = ['true', 'False', ' TRUE '];
const durations = ['1', '100', '+60000', '007', ' 5 ', maxInt64];
/** Values at the edges of each setting's range, and in unusual spellings. */
const values: Readonly<Record<string, readonly string[]>> = {
  'cleanup.policy': [
    'compact',
    'delete',
    'compact,delete',
    'delete,delete',
    '',
    'Compact',
    'compact,',
  ],
  'compression.gzip.level': ['-1', '1', '9', '10'],
  'compression.lz4.level': ['1', '17', '18'],
  'compression.type': ['lz4', 'uncompressed', 'producer', 'none', 'LZ4'],
  'compression.zstd.level': ['-131072', '22', '23'],
  'delete.retention.ms': durations,
  'file.delete.delay.ms': ['1', '1000'],
  'flush.messages': durations,
  'flush.ms': durations,
  'index.interval.bytes': ['1', '2147483647', '2147483648'],
  'leader.replication.throttled.replicas': ['*', '0:1', '0:1, 1:1', ''],
  'local.retention.bytes': durations,
  'local.retention.ms': durations,
  'max.compaction.lag.ms': durations,
  'max.message.bytes': ['1', '52428800', '2147483647', '2147483648'],
  'message.timestamp.after.max.ms': durations,
  'message.timestamp.before.max.ms': durations,
  'message.timestamp.type': ['CreateTime', 'LogAppendTime', 'createtime'],
  'min.cleanable.dirty.ratio': ['0.00001', '.50', '1', '1e-3', '0.00025', '0.5d', '1.1'],
  'min.compaction.lag.ms': durations,
  'min.insync.replicas': ['1', '01', '2'],
  preallocate: ['false', 'False'],
  'remote.log.copy.disable': booleans,
  'remote.log.delete.on.disable': booleans,
  'remote.storage.enable': booleans,
  'retention.bytes': [...durations, '-9223372036854775808'],
  'retention.ms': durations,
  'segment.bytes': ['1048576', '2147483647', '2147483648', '1048575'],
  'segment.index.bytes': ['3', '1024'],
  'segment.jitter.ms': durations,
  'segment.ms': durations,
  'unclean.leader.election.enable': booleans,
};
const oddValues = [null, '', '0', '-1', '-2', '-3', '1.0', 'x', '9223372036854775808'];

export const topics: Family = {
  name: 'topics',
  goals: [
    'CreateTopics NONE',
    'CreateTopics TOPIC_ALREADY_EXISTS',
    'CreateTopics INVALID_CONFIG',
    'CreateTopics INVALID_REPLICA_ASSIGNMENT',
    'CreatePartitions NONE',
    'CreatePartitions INVALID_PARTITIONS',
    'DeleteTopics NONE',
    'DeleteTopics UNKNOWN_TOPIC_ID',
    'AlterConfigs NONE',
    'IncrementalAlterConfigs NONE',
    'IncrementalAlterConfigs INVALID_CONFIG',
    'IncrementalAlterConfigs INVALID_REQUEST',
    'Metadata INVALID_TOPIC_EXCEPTION',
    `DescribeConfigs ${maxInt64}`,
    'ApiVersions NONE',
    'ApiVersions INVALID_REQUEST',
    'ApiVersions REBOOTSTRAP_REQUIRED',
  ],
  async run(s) {
    await using steps = new TopicSteps(s, (await s.createTopic('a.1')).topicId);
    await s.createTopic('marker');
    const changes = [
      'create',
      'create',
      'grow',
      'delete',
      'replace',
      'edit',
      'edit',
      'edit',
    ] as const;
    const reads = ['metadata', 'partitions', 'configs', 'configs', 'cluster', 'versions'] as const;
    for (let round = 1; round <= 20; round++) {
      await steps[s.pick(changes)]();
      await steps.catchUp(round);
      await steps[s.pick(reads)]();
    }
  },
};

class TopicSteps implements AsyncDisposable {
  readonly #s: Sequence;
  readonly #names: string[];
  /** Includes the IDs of topics that have since been deleted. */
  readonly #ids: string[];

  constructor(s: Sequence, firstId: string) {
    this.#s = s;
    this.#names = ['a.1', 'a.1', 'a.1', 'a.1', 'b', 'a_1'].map((label) => s.name(label));
    this.#ids = [firstId];
  }

  async create(): Promise<void> {
    const s = this.#s;
    const requested = this.#some(() => {
      const isAssigned = s.oneIn(4);
      const assignment = { partitionIndex: s.mostly(0, 1, -1), brokerIds: this.#brokers() };
      return {
        name: this.#name(),
        numPartitions: isAssigned ? s.mostly(-1, 1) : s.mostly(2, -1, 0, -2),
        replicationFactor: isAssigned ? s.mostly(-1, 1) : s.mostly(1, -1, 0, -2, 2),
        assignments: isAssigned ? this.#some(() => assignment) : [],
        configs: this.#some(() => this.#setting()),
      };
    });
    const request = { topics: requested, validateOnly: s.oneIn(5), timeoutMs };
    const collides = ['a.1', 'a_1'].every((label) =>
      requested.some(({ name }) => name === s.name(label)),
    );
    const response = await s.step(createTopicsApi, s.version(createTopicsApi), request, {
      view: (result) =>
        byName(result.topics, ({ errorCode, numPartitions, replicationFactor }) =>
          errorCode === 0 ? { errorCode, numPartitions, replicationFactor } : { errorCode },
        ),
      tags: [...tagsOf(requested), collides && 'colliding names'],
    });
    if (request.validateOnly) return;
    const created = response.topics.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    this.#ids.push(...created.map(({ topicId }) => topicId).filter((id) => id !== zeroUuid));
  }

  async grow(): Promise<void> {
    const s = this.#s;
    const requested = this.#some(() => ({
      name: this.#name(),
      count: s.mostly(s.pick([2, 3]), 1, 0, -1),
      assignments: s.oneIn(3) ? this.#some(() => ({ brokerIds: this.#brokers() })) : null,
    }));
    const request = { topics: requested, validateOnly: s.oneIn(5), timeoutMs };
    await s.step(createPartitionsApi, s.version(createPartitionsApi), request, {
      view: ({ results }) => byName(results, errorsOf),
      tags: [requested.some(({ assignments }) => assignments?.length === 0) && 'empty assignment'],
    });
  }

  async delete(): Promise<void> {
    const s = this.#s;
    const version = s.oneIn(2) ? 6 : s.version(deleteTopicsApi);
    const isById = s.oneIn(2);
    const topic = () =>
      isById ? { name: s.mostly(null, this.#name()), topicId: this.#id() } : { name: this.#name() };
    const request =
      version < 6 ? { topicNames: this.#some(() => this.#name()) } : { topics: this.#some(topic) };
    await s.step(deleteTopicsApi, version, { ...request, timeoutMs }, { view: distinctErrors });
  }

  async replace(): Promise<void> {
    await this.#alter(alterConfigsApi, () => this.#setting());
  }

  async edit(): Promise<void> {
    const s = this.#s;
    await this.#alter(incrementalAlterConfigsApi, () =>
      s.oneIn(5)
        ? { ...this.#setting('cleanup.policy'), configOperation: s.pick([1, 2, 3]) }
        : { ...this.#setting(), configOperation: s.mostly(0, 1, 1, 2, 3) },
    );
  }

  /** Waits until the broker has applied the earlier changes, which Kafka does after it responds. */
  async catchUp(round: number): Promise<void> {
    const s = this.#s;
    const marker = { resourceType: topicType, resourceName: s.name('marker') };
    const [name, value] = ['retention.bytes', String(round)];
    await s.send(alterConfigsApi, 2, { resources: [{ ...marker, configs: [{ name, value }] }] });
    await s.until(
      () =>
        s.send(describeConfigsApi, 4, { resources: [{ ...marker, configurationKeys: [name] }] }),
      ({ results }) => results[0]?.configs[0]?.value === value,
    );
  }

  async metadata(): Promise<void> {
    const s = this.#s;
    const isById = s.oneIn(3);
    const requested = this.#some(() =>
      isById ? { name: null, topicId: s.pick([...this.#ids, unknownId]) } : { name: this.#name() },
    );
    await s.step(
      metadataApi,
      s.version(metadataApi, isById ? 12 : 1),
      { topics: requested },
      {
        view: (response) => byName(response.topics, describeTopic),
      },
    );
  }

  async partitions(): Promise<void> {
    const s = this.#s;
    // Kafka fails the whole request with an internal error if a name is empty.
    const name = () => this.#name() || '.';
    const first = name();
    const request = {
      topics: [first, ...this.#some(name)].map((topic) => ({ name: topic })),
      cursor: s.oneIn(3)
        ? { topicName: s.mostly(first, 'other'), partitionIndex: s.pick([0, 1, 9, -1]) }
        : null,
      responsePartitionLimit: s.mostly(100, 1, 0, -1),
    };
    await s.step(describeTopicPartitionsApi, 0, request, {
      view: (response) => ({
        topics: byName(response.topics, describeTopic),
        next: response.nextCursor,
      }),
    });
  }

  async configs(): Promise<void> {
    const s = this.#s;
    const configurationKeys = s.mostly(null, [], ['retention.ms', 'retention.ms'], ['unknown']);
    const resources = this.#some(() => ({ ...this.#resource(), configurationKeys }));
    await s.step(
      describeConfigsApi,
      s.version(describeConfigsApi),
      { resources, includeSynonyms: true },
      {
        view: ({ results }) =>
          byName(results.map(withResourceName), ({ errorCode, configs }) => ({
            errorCode,
            ...byName(
              configs.filter(({ name }) => name in values),
              ({ value, configSource, configType, readOnly, synonyms }) => ({
                value,
                configSource,
                configType,
                readOnly,
                own: synonyms.find(({ source }) => source === 1),
              }),
            ),
          })),
      },
    );
  }

  /** Names the broker that the client expects to reach, rightly or wrongly. */
  async versions(): Promise<void> {
    const s = this.#s;
    const { clusterId, brokers } = await s.send(metadataApi, 12, { topics: [] });
    await s.step(apiVersionsApi, s.version(apiVersionsApi, 4), {
      clientSoftwareName: 'differential',
      clientSoftwareVersion: '1',
      clusterId: s.pick([clusterId, clusterId, null, 'other', '']),
      nodeId: s.pick([brokers[0]?.nodeId ?? -1, -1, 7]),
    });
  }

  async cluster(): Promise<void> {
    const s = this.#s;
    const resourceTypes = this.#some(() => s.mostly(topicType, 4, 16, 0, -1));
    await s.step(
      listConfigResourcesApi,
      1,
      { resourceTypes },
      {
        view: ({ errorCode, configResources }) => ({
          errorCode,
          listed: [...this.#names, '1'].map((name) =>
            configResources.some(({ resourceName }) => resourceName === name),
          ),
        }),
      },
    );
    const log = {
      topicName: s.mostly('__cluster_metadata', ''),
      partitions: this.#some(() => ({ partitionIndex: s.mostly(0, 1, -1) })),
    };
    await s.step(describeQuorumApi, s.version(describeQuorumApi), {
      topics: this.#some(() => log),
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#s.send(deleteTopicsApi, 5, { topicNames: [...new Set(this.#names)], timeoutMs });
  }

  async #alter(
    api: typeof alterConfigsApi | typeof incrementalAlterConfigsApi,
    change: () => Setting,
  ): Promise<void> {
    const s = this.#s;
    const resources = this.#some(() => ({ ...this.#resource(), configs: this.#some(change) }));
    // Kafka never responds to an AlterConfigs that repeats a resource.
    if (api === alterConfigsApi && resources[0]?.resourceName === resources[1]?.resourceName)
      resources.pop();
    await s.step(
      api,
      s.version(api),
      { resources, validateOnly: s.oneIn(6) },
      {
        view: ({ responses }) => byName(responses.map(withResourceName), errorsOf),
        tags: [
          ...tagsOf(resources),
          resources.some(({ resourceName }) => resourceName === '') && 'empty name',
        ],
      },
    );
  }

  /** Usually one item, and otherwise none, two, or the same one twice. */
  #some<Item>(make: () => Item): Item[] {
    const item = make();
    return this.#s.mostly([item], [], [item, item], [item, make()]);
  }

  #name(): string {
    const s = this.#s;
    return s.oneIn(10) ? s.pick(['', '..', 'not valid', 'x'.repeat(250)]) : s.pick(this.#names);
  }

  #id(): string {
    return this.#s.mostly(this.#s.pick(this.#ids), zeroUuid, unknownId);
  }

  #brokers(): number[] {
    return this.#s.mostly([1], [], [1, 1], [9], [-1]);
  }

  #resource() {
    return { resourceType: topicType, resourceName: this.#name() };
  }

  #setting(name = this.#s.pick([...Object.keys(values), 'unknown', ''])): Setting {
    return { name, value: this.#s.mostly(this.#s.pick(values[name] ?? ['1']), ...oddValues) };
  }
}

interface Setting {
  readonly name: string;
  readonly value: string | null;
  readonly configOperation?: number;
}

function tagsOf(items: readonly { readonly configs: readonly Setting[] }[]): (string | false)[] {
  return items
    .flatMap(({ configs }) => configs)
    .flatMap(({ name, value, configOperation }) => [
      `${name}=${value}`,
      configOperation === 1 && !(name in values) && 'delete unknown',
      configOperation === 2 && value === '' && 'append nothing',
      (value === null || name === 'remote.storage.enable') && 'checked by the broker',
    ]);
}

/** Makes a view independent of the order of a list, and of repetitions in it. */
function byName<Item extends { readonly name: string | null }>(
  items: readonly Item[],
  view: (item: Item) => unknown,
): Record<string, unknown> {
  return Object.fromEntries(
    items.map((item) => [String(item.name).replace(/^.*-/, '').slice(0, 50), view(item)]),
  );
}

function withResourceName<Item extends { readonly resourceName: string }>(item: Item) {
  return { ...item, name: item.resourceName };
}

function distinctErrors(response: unknown): string[] {
  return [...new Set(errorsOf(response).map(String))].sort();
}

function describeTopic(topic: {
  readonly errorCode: number;
  readonly partitions: readonly {
    readonly partitionIndex: number;
    readonly leaderId: number;
    readonly isrNodes: readonly number[];
  }[];
}) {
  const partitions = topic.partitions.map(
    ({ partitionIndex, leaderId, isrNodes }) => `${partitionIndex} ${leaderId} ${isrNodes.join()}`,
  );
  return { errorCode: topic.errorCode, partitions: partitions.sort() };
}
