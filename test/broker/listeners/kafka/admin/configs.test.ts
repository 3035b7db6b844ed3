import { beforeAll, beforeEach, describe, expect, it } from 'vitest';
import {
  alterConfigsApi,
  createTopicsApi,
  describeConfigsApi,
  incrementalAlterConfigsApi,
  listConfigResourcesApi,
} from '../../../../../proto/kafka/messages/admin.ts';
import { leaderRateSetting } from '../../../../../proto/model/settings/broker-settings.ts';
import { maxInt64 } from '../../../../../proto/model/settings/setting.ts';
import { type AdminFixture, adminFixture, errorName } from './admin-fixture.ts';

let admin: AdminFixture;
beforeAll(async () => {
  admin = await adminFixture();
});

const orders = { resourceType: 2, resourceName: 'orders' };
const broker = (resourceName: string) => ({ resourceType: 4, resourceName });
const [set, remove, append, subtract] = [0, 1, 2, 3];

async function settingsOf(resource: typeof orders, ...configurationKeys: string[]) {
  const { results } = await admin.send(describeConfigsApi, {
    resources: [{ ...resource, configurationKeys }],
    includeSynonyms: true,
  });
  return results[0]?.configs ?? [];
}

async function edit(resource: typeof orders, configOperation: number, name: string, value = '') {
  const { responses } = await admin.send(incrementalAlterConfigsApi, {
    resources: [{ ...resource, configs: [{ name, value, configOperation }] }],
  });
  return errorName(responses[0]);
}

async function replace(config: Record<string, string | null>, validateOnly = false) {
  const configs = Object.entries(config).map(([name, value]) => ({ name, value }));
  return (await admin.send(alterConfigsApi, { resources: [{ ...orders, configs }], validateOnly }))
    .responses[0];
}

describe('broker loggers', () => {
  const logger = { resourceType: 8, resourceName: '1' };

  it('set the log level through the root logger, and refuse any other change', async () => {
    expect(await edit(logger, set, 'root', 'TRACE')).toBe('NONE');
    expect(await edit(logger, set, 'root', 'LOUD')).toBe('INVALID_CONFIG');
    expect(await edit(logger, set, 'kafka.controller', 'INFO')).toBe('INVALID_CONFIG');
    expect(await edit(logger, remove, 'root')).toBe('INVALID_REQUEST');
    expect(await settingsOf(logger)).toMatchObject([
      { name: 'root', value: 'DEBUG', configSource: 6 },
    ]);
  });
});

describe('topic settings', () => {
  beforeEach(() => replace({}));

  it("keep Kafka's largest value as it was written, and list the default as a synonym", async () => {
    await edit(orders, set, 'retention.ms', maxInt64);
    const synonyms = [
      { name: 'retention.ms', source: 1 },
      { name: 'log.retention.ms', value: '604800000', source: 5 },
    ];
    expect(await settingsOf(orders, 'retention.ms')).toMatchObject([
      { value: maxInt64, configSource: 1, synonyms },
    ]);
  });

  it('are all replaced by AlterConfigs, unless it only validates', async () => {
    await replace({ 'retention.ms': '5' });
    await replace({ 'cleanup.policy': 'compact, delete' });
    await replace({ 'retention.bytes': '5' }, true);
    const explicit = (await settingsOf(orders)).filter(({ configSource }) => configSource === 1);
    expect(explicit).toMatchObject([{ name: 'cleanup.policy', value: 'compact,delete' }]);
  });

  it('can be written back exactly as they were described', async () => {
    const described = Object.fromEntries(
      (await settingsOf(orders)).map(({ name, value }) => [name, value]),
    );
    expect(await replace(described)).toMatchObject({ errorCode: 0, errorMessage: null });
  });

  it('support appending and subtracting for lists only', async () => {
    await edit(orders, append, 'cleanup.policy', 'compact');
    expect(await settingsOf(orders, 'cleanup.policy')).toMatchObject([{ value: 'delete,compact' }]);
    await edit(orders, subtract, 'cleanup.policy', 'delete');
    expect(await settingsOf(orders, 'cleanup.policy')).toMatchObject([{ value: 'compact' }]);
    expect(await edit(orders, append, 'retention.ms', '1')).toBe('INVALID_CONFIG');
  });

  it.each([
    ['preallocate', 'False', 'false'],
    ['compression.type', 'lz4', 'lz4'],
    ['segment.ms', '+01', '1'],
    ['max.message.bytes', '2147483647', '2147483647'],
    ['retention.bytes', '-9223372036854775808', '-9223372036854775808'],
    ['min.cleanable.dirty.ratio', '0.00001', '1.0E-5'],
    ['min.cleanable.dirty.ratio', '.50', '0.5'],
    ['min.cleanable.dirty.ratio', '1', '1.0'],
  ])('accept %s=%s and return %s, as Kafka does', async (name, given, value) => {
    expect(await edit(orders, set, name, given)).toBe('NONE');
    expect(await settingsOf(orders, name)).toMatchObject([{ value, configSource: 1 }]);
  });

  it("keep their values when a parsed config is copied with Highwater's client", async () => {
    await replace({
      'retention.ms': maxInt64,
      'max.message.bytes': '50000000',
      'compression.type': 'lz4',
      'unclean.leader.election.enable': 'TRUE',
    });
    const { config, settings } = await admin.run(admin.client.admin.describeTopic('orders'));
    expect(config['unclean.recovery']).toBe('longest');
    expect(settings.filter(({ caveat }) => caveat)).toMatchObject([
      { name: 'max.message.bytes', caveat: 'effective value 10485760' },
      { name: 'compression.type', caveat: 'not applied' },
    ]);
    await admin.run(admin.client.admin.createTopic({ name: 'copy', config }));
    const values = async (resourceName: string) =>
      (await settingsOf({ ...orders, resourceName })).map(({ value }) => value);
    expect(await values('copy')).toEqual(await values('orders'));
  });

  it('let unclean.leader.election.enable replace an earlier unclean.recovery', async () => {
    await replace({ 'unclean.recovery': 'wait' });
    await edit(orders, set, 'unclean.leader.election.enable', 'true');
    expect(await settingsOf(orders, 'unclean.recovery')).toMatchObject([{ value: 'longest' }]);
  });

  it.each([
    [{ 'min.compaction.lag.ms': '2', 'max.compaction.lag.ms': '1' }, 'exceeds max.compaction'],
    [{ 'unclean.leader.election.enable': 'False', 'unclean.recovery': 'longest' }, 'contradicts'],
    [{ 'remote.storage.enable': 'True' }, 'has no bucket'],
    [{ 'flush.ms': '10', flush: 'os' }, 'needs flush=ack'],
    [{ 'retention.ms': '9223372036854775808' }, 'expected an integer'],
    [
      {
        'leader.replication.throttled.replicas': Array.from(
          { length: 500 },
          (_, n) => `${n}:1`,
        ).join(),
      },
      'expected at most 2048',
    ],
  ])('are refused with a reason if they cannot be honoured (%#)', async (config, reason) => {
    const response = await replace(config);
    expect(errorName(response)).toBe('INVALID_CONFIG');
    expect(response?.errorMessage).toContain(reason);
  });
});

describe('broker settings', () => {
  it("prefer a broker's own value to the one for all brokers", async () => {
    await edit(broker(''), set, leaderRateSetting, '100');
    await edit(broker('1'), set, leaderRateSetting, '200');
    expect(await settingsOf(broker('1'), leaderRateSetting)).toMatchObject([
      { value: '200', configSource: 2 },
    ]);
    await edit(broker('1'), remove, leaderRateSetting);
    expect(await settingsOf(broker('1'), leaderRateSetting)).toMatchObject([
      { value: '100', configSource: 3 },
    ]);
    expect(await settingsOf(broker(''))).toMatchObject([{ name: leaderRateSetting }]);
  });

  it('include the read-only names that tools look for', async () => {
    const names = [
      'auto.create.topics.enable',
      'broker.id',
      'broker.rack',
      'offsets.retention.minutes',
    ];
    const settings = await settingsOf(broker('1'), ...names);
    expect(settings.map(({ value }) => value)).toEqual(['false', '1', null, '10080']);
    expect(await edit(broker('1'), set, 'broker.id', '2')).toBe('INVALID_CONFIG');
  });

  it('that tune a Java process are stored, and checked like any other', async () => {
    const name = 'background.threads';
    expect(await edit(broker('1'), set, name, '0')).toBe('INVALID_CONFIG');
    await edit(broker('1'), set, name, '9');
    expect(await settingsOf(broker('1'), name)).toMatchObject([{ value: '9' }]);
    await edit(broker('1'), remove, name);
    expect(await settingsOf(broker('1'), name)).toMatchObject([{ value: '10' }]);
  });

  it('are inherited by existing and new topics when they are set for all brokers', async () => {
    expect(await edit(broker('1'), set, 'log.retention.ms', '9000')).toBe('INVALID_CONFIG');
    await edit(broker(''), set, 'log.retention.ms', '9000');
    await edit(broker(''), set, 'num.partitions', '2');
    const inherited = { name: 'retention.ms', value: '9000', configSource: 3 };
    expect(await settingsOf(orders, 'retention.ms')).toMatchObject([inherited]);
    const { topics } = await admin.send(createTopicsApi, {
      topics: [{ name: 'new', numPartitions: -1, replicationFactor: -1 }],
    });
    expect(topics[0]?.configs?.[0]).toMatchObject(inherited);
    expect(await admin.partitionsOf('new')).toHaveLength(2);
    await edit(orders, set, 'retention.ms', '5');
    expect(await settingsOf(orders, 'retention.ms')).toMatchObject([
      { value: '5', synonyms: [{ source: 1 }, { source: 3 }, { source: 5 }] },
    ]);
  });

  it.each(['0', '9', 'one'])('cannot be set for broker "%s"', async (name) => {
    expect(await edit(broker(name), set, leaderRateSetting, '1')).toBe('INVALID_REQUEST');
  });
});

it('ListConfigResources lists the resources of the requested types', async () => {
  const list = (...resourceTypes: number[]) =>
    admin.send(listConfigResourcesApi, { resourceTypes });
  expect((await list(4, 4, 16)).configResources).toEqual(['1', '2', '3'].map(broker));
  expect((await list()).configResources).toContainEqual(orders);
  expect(errorName(await list(3))).toBe('UNSUPPORTED_VERSION');
});
