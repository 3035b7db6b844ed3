import { Readable } from 'node:stream';
import { afterEach, describe, expect, it } from 'vitest';
import { connect } from '../../../../client/connect.ts';
import {
  topicAlterCommand,
  topicCreateCommand,
  topicDefaultsCommand,
  topicDeleteCommand,
  topicDescribeCommand,
  topicListCommand,
} from '../../../../tools/cli/commands/topic.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runJson, runSimulated } from '../../../client/support/run-command.ts';
import { simulatedNodes } from '../../../client/support/simulated-nodes.ts';

let cluster: FakeCluster | undefined;
afterEach(() => cluster?.close());

describe('highwater topic', () => {
  it.each(['--partitions 6', '--replication-factor 2'])(
    'create rejects --assign combined with %s',
    async (count) => {
      cluster = new FakeCluster();
      const { code, err } = await runSimulated(
        cluster,
        topicCreateCommand,
        `orders --assign 1,2 ${count}`,
      );
      expect(err).toContain(`cannot be combined with ${count.split(' ')[0]}`);
      expect(code).toBe(2);
      expect(cluster.topics.size).toBe(0);
    },
  );

  it('create --if-not-exists says whether it created the topic', async () => {
    const nodes = await simulatedNodes();
    const create = () => runSimulated(nodes, topicCreateCommand, 'orders -p 2 --if-not-exists');
    expect(await create()).toMatchObject({
      code: 0,
      out: 'Created topic "orders" with 2 partitions.\n',
    });
    expect(await create()).toMatchObject({
      code: 0,
      out: 'Topic "orders" already exists. Nothing was changed.\n',
    });
  });

  it('defaults converts units under either name, and corrects a typo with the names that it shows', async () => {
    const nodes = await simulatedNodes();
    const run = (words: string) => runSimulated(nodes, topicDefaultsCommand, words);
    const { out } = await run('-c segment.jitter.ms=1s -c log.index.size.max.bytes=1MB');
    expect(out).toMatch(/segment.jitter.ms +1000 +cluster +not applied/);
    expect(out).toMatch(/segment.index.bytes +1000000 +cluster/);
    expect((await run('-c retension.ms=1')).err).toContain('did you mean retention.ms?');
    expect((await run('-c flush=os')).err).toContain('set it on each topic');
  });

  it('create converts durations and sizes, and rejects the wrong kind of unit', async () => {
    const nodes = await simulatedNodes();
    const wrong = await runSimulated(nodes, topicCreateCommand, 'orders -c retention.ms=1GB');
    expect(wrong.err).toContain('--config retention.ms "1GB": expected milliseconds or a duration');
    const { out } = await runSimulated(
      nodes,
      topicCreateCommand,
      'orders -c retention.ms=2d -c retention.bytes=1GB -c segment.bytes=1.5MiB',
    );
    expect(out).toBe('Created topic "orders" with 1 partition.\n');
    const { settings } = await nodes.run(nodes.admin.describeTopic('orders'));
    expect(settings.map(({ value }) => value)).toEqual(
      expect.arrayContaining(['172800000', '1000000000', '1572864']),
    );
  });

  it('alter raises and lowers the replication factor, up to the number of brokers', {
    tags: 'slow',
  }, async () => {
    const nodes = await simulatedNodes();
    await runSimulated(nodes, topicCreateCommand, 'orders -p 3 -r 1');
    for (const factor of [3, 2]) {
      expect(await runSimulated(nodes, topicAlterCommand, `orders -r ${factor}`)).toMatchObject({
        code: 0,
      });
      const { partitions } = await nodes.run(nodes.admin.describeTopic('orders'));
      expect(partitions.map(({ isr }) => isr.length)).toEqual([factor, factor, factor]);
    }
    expect((await runSimulated(nodes, topicAlterCommand, 'orders -r 4')).err).toContain(
      'only 3 active brokers',
    );
  });

  it.each([
    ['orders', '\n', 1],
    ['orders', 'y\n', 0],
    ['orders -y', '', 0],
  ])(
    'delete %s on a terminal with the input %j leaves a topic count of %i',
    async (line, input, left) => {
      const nodes = await simulatedNodes();
      await runSimulated(nodes, topicCreateCommand, 'orders');
      await runSimulated(nodes, topicDeleteCommand, line, {
        isInteractive: true,
        stdin: Readable.from([Buffer.from(input)]),
      });
      expect(await nodes.run(nodes.admin.listTopics())).toHaveLength(left);
    },
  );

  it('alter rejects a setting that is in both --config and --reset', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const line = 'orders --config retention.ms=100000 --reset retention.ms';
    const { code, err } = await runSimulated(cluster, topicAlterCommand, line);
    expect(err).toContain('retention.ms cannot be used in both --config and --reset');
    expect(code).toBe(2);
  });

  it('list falls back to cached metadata with a warning when no controller is active', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    cluster.hasController = false;
    const { code, out, err } = await runSimulated(cluster, topicListCommand, '--json');
    expect(JSON.parse(out)).toMatchObject({ topic: 'orders', partitions: 1 });
    expect(err).toMatch(/^No controller is active/);
    expect(code).toBe(0);
  });

  it('alter reports that the settings were changed when adding partitions fails', {
    tags: 'slow',
  }, async () => {
    await using real = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: real.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 3 });
    const words = ['orders', '--config', 'retention.ms=100000', '--partitions', '2'];
    const { code, err } = await runJson(real.brokers, topicAlterCommand, ...words);
    expect(err).toMatch(
      /^The settings were changed, but adding partitions failed:\n.*INVALID_PARTITIONS/,
    );
    expect(code).toBe(1);
  });

  it('describe and alter suggest a similar name for an unknown topic', async () => {
    await using real = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: real.brokers });
    await client.admin.createTopic({ name: 'orders' });
    const described = await runJson(real.brokers, topicDescribeCommand, 'ordrs');
    expect(described.err).toContain('Did you mean "orders"?');
    const altered = await runJson(real.brokers, topicAlterCommand, 'ordrs', '--partitions', '9');
    expect(altered.err).toContain('Did you mean "orders"?');
  });

  it('describe shows offsets and sizes, and each setting with its source', async () => {
    await using real = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: real.brokers });
    await client.admin.createTopic({ name: 'orders', config: { 'retention.ms': 100_000 } });
    await client.producer().send({ topic: 'orders', value: 'pen' });
    const { out } = await runJson(real.brokers, topicDescribeCommand, 'orders');
    expect(out).toMatch(/"start":0,"highWatermark":1,"bytes":[1-9]/);
    const rows = out
      .trim()
      .split('\n')
      .map((line): unknown => JSON.parse(line));
    expect(rows).toContainEqual({
      setting: 'retention.ms',
      value: '100000',
      source: 'topic',
      default: false,
    });
    expect(rows).toContainEqual({
      setting: 'min.insync.replicas',
      value: '1',
      source: 'default',
      default: true,
    });
  });

  it('describe warns about stale data when no controller is active', async () => {
    const nodes = await simulatedNodes();
    await nodes.run(nodes.admin.createTopic({ name: 'orders' }));
    const runDescribe = () => runSimulated(nodes, topicDescribeCommand, 'orders --json');
    expect(await runDescribe()).toMatchObject({ code: 0, err: '' });
    nodes.cluster.node(1)?.kill();
    await nodes.time.advance(5_000);
    expect((await runDescribe()).err).toMatch(/knows of no active controller/);
    expect((await runDescribe()).out).toMatch(/^\{"partition":0,/);
  });

  it('create --validate-only reports created: false and no topic ID', async () => {
    await using real = await startDevCluster({ nodes: 1 });
    const { code, out, err } = await runJson(
      real.brokers,
      topicCreateCommand,
      'orders',
      '--validate-only',
    );
    expect(JSON.parse(out)).toEqual({ topic: 'orders', created: false });
    expect(err).toBe('');
    expect(code).toBe(0);
  });

  it.each([
    ['create', topicCreateCommand],
    ['alter', topicAlterCommand],
  ])('%s rejects a duplicate --config setting', async (_, command) => {
    cluster = new FakeCluster();
    const line = 'orders --config retention.ms=604800000 --config retention.ms=1000';
    const { code, err } = await runSimulated(cluster, command, line);
    expect(err).toContain('--config sets retention.ms more than once');
    expect(code).toBe(2);
  });

  it('create excludes a broker being removed from the default replication factor', {
    tags: 'slow',
  }, async () => {
    await using real = await startDevCluster({ nodes: 3 });
    await using client = await connect({ brokers: real.brokers });
    // The only replica will be offline, which keeps the removal in progress.
    await client.admin.createTopic({ name: 'held', assignment: [[3]] });
    await client.producer().send({ topic: 'held', value: 'v' });
    await real.kill(3);
    await client.admin.removeBroker(3);
    expect(await runJson(real.brokers, topicCreateCommand, 'orders')).toMatchObject({ code: 0 });
    const { partitions } = await client.admin.describeTopic('orders');
    expect(partitions[0]?.replicas.toSorted((a, b) => a - b)).toEqual([1, 2]);
  });
});
