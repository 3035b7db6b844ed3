import { once } from 'node:events';
import { mkdtempDisposableSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import kafkajs from 'kafkajs';
import { describe, expect, it, onTestFinished } from 'vitest';
import { codecs, connect, defineTopic } from '../../../client/index.ts';
import { metadataApi } from '../../../proto/kafka/messages/records.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { startCluster as startInMemory } from '../../../tools/testing/in-memory.ts';
import { type Cluster, type ClusterOptions, startCluster } from '../../../tools/testing/index.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import { connected, highwaterOn, kafkaOn, valuesOf } from './clients.ts';

function collectWarnings(): string[] {
  const warnings: string[] = [];
  const onWarning = ({ name, message }: Error) =>
    name === 'HighwaterTestingWarning' && warnings.push(message);
  process.on('warning', onWarning);
  onTestFinished(() => void process.off('warning', onWarning));
  return warnings;
}

describe('the topics of a new cluster', () => {
  it('have their settings, and their records where a producer would have put them', async () => {
    const keys = ['ann', 'bob', 'cy', 'dee', 'eve'];
    await using cluster = await startCluster({
      nodes: 1,
      topicDefaults: { 'num.partitions': 3, 'log.retention.ms': 60_000 },
      topics: [
        { name: 'seeded', records: keys.map((key) => ({ key, value: key })) },
        'sent',
        { name: 'spread', records: ['a', Buffer.from('b'), 'c', { value: 'd', partition: 2 }] },
        defineTopic({
          name: 'typed',
          value: codecs.json(),
          partitions: 2,
          config: { 'retention.ms': -1 },
        }),
      ],
    });
    const producer = await connected(kafkaOn(cluster).producer());
    await producer.send({ topic: 'sent', messages: keys.map((key) => ({ key, value: key })) });
    const places = async (topic: string) =>
      (await cluster.read(topic)).map(({ partition, value }) => `${partition} ${value}`);
    expect(await places('seeded')).toEqual(await places('sent'));
    expect(await places('spread')).toEqual(['0 a', '1 b', '2 c', '2 d']);
    const { admin } = await highwaterOn(cluster);
    expect((await admin.describeTopic('sent')).config['retention.ms']).toBe(60_000);
    expect(await admin.describeTopic('typed')).toMatchObject({
      partitions: [{}, {}],
      config: { 'retention.ms': -1 },
    });
  });

  it('can have more records than fit a batch', async () => {
    const records = Array.from({ length: 3_000 }, (_, index) => String(index).padEnd(1_000));
    await using cluster = await startCluster({ nodes: 1, topics: [{ name: 'large', records }] });
    expect(await valuesOf(cluster, 'large')).toEqual(records);
  });
});

describe('a topic that a Kafka client asks for', () => {
  it.each([
    [undefined, [3, 0]],
    ['at-once', [0, 0]],
    ['off', [3, 3]],
  ] as const)(
    'with autoCreateTopics %s gets the error codes %j',
    async (autoCreateTopics, codes) => {
      await using cluster = await startCluster({ nodes: 1, autoCreateTopics });
      using kafka = await KafkaTestClient.connect(cluster.brokers[0] ?? '');
      const ask = async () =>
        (
          await kafka.send(metadataApi, 12, {
            topics: [{ name: 'new' }],
            allowAutoTopicCreation: true,
          })
        ).topics[0]?.errorCode;
      expect([await ask(), await ask()]).toEqual(codes);
    },
  );
});

describe('the timing of groups', () => {
  it.each([
    [{}, ['0', '100']],
    [{ 'group-initial-delay-ms': 3_000, 'group-heartbeat-ms': 5_000 }, ['3000', '5000']],
  ])('with the settings %j is described as %j', async (settings, [delay, heartbeat]) => {
    await using cluster = await startCluster({ nodes: 1, settings });
    const admin = await connected(kafkaOn(cluster).admin());
    const resource = {
      type: kafkajs.ConfigResourceTypes.BROKER,
      name: '1',
      configNames: ['group.initial.rebalance.delay.ms'],
    };
    const { resources } = await admin.describeConfigs({
      resources: [resource],
      includeSynonyms: false,
    });
    expect(resources[0]?.configEntries).toMatchObject([{ configValue: delay }]);
    expect(await (await highwaterOn(cluster)).groups.config('billing')).toContainEqual(
      expect.objectContaining({
        name: 'consumer.heartbeat.interval.ms',
        value: heartbeat,
        isDefault: true,
      }),
    );
  });
});

describe('signing in', () => {
  const write = async (
    cluster: Cluster,
    sasl: kafkajs.SASLOptions,
    topic = 'orders',
  ): Promise<string> => {
    const producer = kafkaOn(cluster, { sasl, retry: { retries: 0 } }).producer({
      retry: { retries: 0 },
    });
    try {
      await producer.connect();
      await producer.send({ topic, messages: [{ value: 'book' }] });
      return 'written';
    } catch (caught) {
      return (caught as Error).message;
    } finally {
      await producer.disconnect();
    }
  };
  const unsignedToken = (claims: object): string =>
    `${[{ alg: 'none' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')}.`;
  const bearer = (claims: object): kafkajs.SASLOptions => ({
    mechanism: 'oauthbearer',
    oauthBearerProvider: () => Promise.resolve({ value: unsignedToken(claims) }),
  });
  const exp = Date.now() / 1_000 + 3_600;
  const base = { nodes: 1, topics: ['orders', 'bills'], users: { ann: 'secret' } };

  it('lets a user do everything if there are no ACLs', async () => {
    await using cluster = await startCluster(base);
    for (const mechanism of ['plain', 'scram-sha-256', 'scram-sha-512'] as const)
      expect(
        await write(cluster, {
          mechanism,
          username: 'ann',
          password: 'secret',
        }),
      ).toBe('written');
    expect(
      await write(cluster, { mechanism: 'plain', username: 'ann', password: 'wrong' }),
    ).toMatch(/authentication failed/i);
    expect(await write(cluster, bearer({ sub: 'ann', exp }))).toMatch(/authentication failed/i);
    expect(await cluster.read('orders')).toHaveLength(3);
  });

  it('enforces ACLs, also for unsigned tokens, and restores passwords at a reset', async () => {
    await using cluster = await startCluster({
      ...base,
      unsignedTokens: true,
      acls: [
        { principal: 'User:*', topic: '*', operations: ['write'] },
        { principal: 'User:bob', topic: 'bills', operations: ['write'], deny: true },
        { principal: 'User:root', cluster: true, operations: ['all'] },
      ],
    });
    expect(await write(cluster, bearer({ sub: 'bob', exp }))).toBe('written');
    expect(await write(cluster, bearer({ sub: 'bob', exp }), 'bills')).toMatch(/not authorized/i);
    expect(await write(cluster, bearer({ sub: 'bob', exp: 1 }))).toMatch(/authentication failed/i);
    expect(await write(cluster, bearer({ exp }))).toMatch(/authentication failed/i);

    await using root = await connect({
      brokers: cluster.brokers,
      token: unsignedToken({ sub: 'root', exp }),
    });
    await root.admin.users.set('ann', { password: 'changed' });
    await cluster.reset();
    expect(await write(cluster, { mechanism: 'plain', username: 'ann', password: 'secret' })).toBe(
      'written',
    );
  });
});

describe('the faults of a machine', () => {
  it('a power cut loses what was not flushed, and a kill does not', async () => {
    await using cluster = await startCluster({
      nodes: 1,
      topics: [
        'flushed',
        { name: 'cached', config: { flush: 'os', 'unclean.leader.election.enable': true } },
      ],
    });
    const producer = (await highwaterOn(cluster)).producer();
    for (const topic of ['flushed', 'cached']) await producer.send({ topic, value: 'book' });
    await cluster.cutPower(1);
    await cluster.restart(1);
    expect([await valuesOf(cluster, 'flushed'), await valuesOf(cluster, 'cached')]).toEqual([
      ['book'],
      [],
    ]);
    await (await highwaterOn(cluster)).producer().send({ topic: 'cached', value: 'lamp' });
    await cluster.restart(1);
    expect(await valuesOf(cluster, 'cached')).toEqual(['lamp']);
  });

  it('the records survive the wiping of each node in turn', { tags: 'slow' }, async () => {
    await using cluster = await startCluster({
      topics: [{ name: 'orders', records: ['book'] }],
      settings: { 'session-ms': 600 },
    });
    for (const node of [1, 2, 3]) {
      await cluster.wipe(node);
      await cluster.restart(node);
      await cluster.ready();
    }
    expect(await valuesOf(cluster, 'orders')).toEqual(['book']);
  });

  it('a new leader is not read before it knows which records are committed', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startCluster({ topics: [{ name: 'orders', records: ['book'] }] });
    const nodes = [1, 2, 3];
    await Promise.all(nodes.map((node) => cluster.kill(node)));
    for (const [from, to] of [
      [1, 2],
      [1, 3],
      [2, 1],
      [2, 3],
      [3, 1],
      [3, 2],
    ] as const)
      cluster.network.delayReplication(from, to, 2_000);
    await Promise.all(nodes.map((node) => cluster.restart(node)));
    expect(await cluster.read('orders', { timeoutMs: '1m' })).toMatchObject([{ value: 'book' }]);
  });

  it('a wiped single node starts empty, and a reset gives it its topics again', async () => {
    await using cluster = await startCluster({
      nodes: 1,
      topics: [{ name: 'orders', records: ['book'] }],
    });
    await cluster.wipe(1);
    await cluster.restart(1);
    await cluster.ready();
    await expect(cluster.read('orders')).rejects.toThrow('the cluster has no topics');
    await cluster.reset();
    expect(await valuesOf(cluster, 'orders')).toEqual(['book']);
  });

  it('a full disk refuses records with a warning, until a reset makes room', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startCluster({ nodes: 1, topics: ['orders'], diskBytes: '32MiB' });
    const warnings = collectWarnings();
    const producer = await connected(kafkaOn(cluster).producer({ retry: { retries: 0 } }));
    const fill = async () => {
      for (let sent = 0; sent < 100; sent++)
        await producer.send({ topic: 'orders', messages: [{ value: Buffer.alloc(900_000) }] });
    };
    await expect(fill()).rejects.toThrow(/disk error/i);
    await expect
      .poll(() => warnings)
      .toContainEqual(expect.stringContaining('the disk of node 1 is full'));
    await cluster.reset();
    await (await highwaterOn(cluster)).producer().send({ topic: 'orders', value: 'book' });
    expect(await valuesOf(cluster, 'orders')).toEqual(['book']);
  });
});

describe('a cluster with a data directory', () => {
  it('keeps its records for the next one, without writing the first ones again', async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), 'highwater-data-'));
    const options = {
      nodes: 1,
      data: folder.path,
      topics: [{ name: 'orders', records: ['book'] }],
    };
    await (await startCluster(options)).close();
    await using cluster = await startCluster(options);
    expect(await valuesOf(cluster, 'orders')).toEqual(['book']);
  });

  it('is refused by the package that has no disks', async () => {
    await expect(startInMemory({ data: '/data' } as ClusterOptions)).rejects.toThrow(
      'import startCluster from highwater/testing',
    );
  });
});

describe('the ports of a cluster', () => {
  it('are those that were asked for, or else it does not start', async () => {
    const [port = 0] = await freePorts(2);
    const other = createServer().listen(port + 1, '127.0.0.1');
    await once(other, 'listening');
    await expect(startCluster({ nodes: 2, port })).rejects.toThrow(`port ${port + 1} is in use`);
    await once(other.close(), 'close');
    await using cluster = await startCluster({ nodes: 2, port });
    expect(cluster.brokers).toEqual([`127.0.0.1:${port}`, `127.0.0.1:${port + 1}`]);
  });
});

describe('wrong options', () => {
  it('are refused with the valid choices', async () => {
    await expect(startCluster({ topic: 'a' } as never)).rejects.toThrow(
      'unknown option "topic": expected one of nodes, topics, ',
    );
    await expect(startCluster({ autoCreateTopics: true } as never)).rejects.toThrow(
      'expected one of like-kafka, at-once, off',
    );
    await expect(
      startCluster({ topics: [{ name: 'a', numPartitions: 2 }] } as never),
    ).rejects.toThrow('expected one of name, partitions, ');
    await expect(startCluster({ settings: { 'sesion-ms': 1 } } as never)).rejects.toThrow(
      'did you mean session-ms',
    );
    await expect(
      startCluster({ nodes: 1, topicDefaults: { 'num.partition': 2 } } as never),
    ).rejects.toThrow('num.partitions');
  });

  it('give no warning about the steps that were under way', async () => {
    const warnings = collectWarnings();
    const acls = [{ principal: 'ann', topic: 'orders', operations: ['read' as const] }];
    await expect(startCluster({ nodes: 1, users: { ann: 'secret' }, acls })).rejects.toThrow(
      'User:',
    );
    await setImmediate();
    expect(warnings).toEqual([]);
  });

  it.each<[object, string]>([
    [{ nodes: 0 }, 'nodes 0: expected a whole number from 1'],
    [{ topics: ['a', 'a'] }, '"a" is listed twice'],
    [{ topics: [{ name: 'a', records: [{ value: { id: 1 } }] }] }, 'JSON.stringify'],
    [{ nodes: 1, topics: [{ name: 'a', replicationFactor: 3 }] }, 'cannot set up topic "a": '],
    [{ nodes: 1, topics: [{ name: 'a', records: [{ partition: 1 }] }] }, 'has no partition 1'],
    [
      { users: [{ name: 'ann', password: 'secret' }] },
      "users: expected passwords by name, such as { ann: 'secret' }",
    ],
    [{ acls: [] }, 'also set users or unsignedTokens'],
    [{ diskBytes: '1MB' }, 'expected a size from 32MiB'],
  ])('such as %j say what is wrong', async (options, message) => {
    await expect(startCluster(options)).rejects.toThrow(message);
  });
});
