import { describe, expect, test } from 'vitest';
import { connect } from '../../../../client/connect.ts';
import {
  groupConfigCommand,
  groupDescribeCommand,
  groupListCommand,
  groupResetCommand,
} from '../../../../tools/cli/commands/group.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import { runJson, runText } from '../../../client/support/run-command.ts';

describe('highwater group reset', () => {
  test('--dry-run warns if the group has active members', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
    await client.producer().send({ topic: 'orders', value: 'pen' });
    const words = ['billing', 'orders', '--to', 'latest', '--dry-run'];
    const dryRun = () => runText(cluster.brokers, groupResetCommand, ...words);
    expect(await dryRun()).toMatchObject({ code: 0, err: '' });
    await using consumer = client.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
    });
    for await (const _ of consumer) break;
    expect((await dryRun()).err).toContain('has 1 active member;');
  });

  test('--to accepts an offset, last:COUNT or a time', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
    const producer = client.producer();
    const first = Date.now() - 60_000;
    for (const at of [0, 1, 2, 3])
      await producer.send({ topic: 'orders', value: 'pen', timestamp: first + at });
    const reset = async (to: string): Promise<unknown> =>
      JSON.parse(
        (await runJson(cluster.brokers, groupResetCommand, 'billing', 'orders', '--to', to)).out,
      );
    expect(await reset('1')).toMatchObject({ to: 1 });
    expect(await reset('last:1')).toMatchObject({ from: 1, to: 3 });
    expect(await reset(`time:${new Date(first + 2).toISOString()}`)).toMatchObject({
      from: 3,
      to: 2,
    });
  });
});

describe('highwater group list and describe', () => {
  test('show the total lag, and the client ID and host of each member', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers, clientId: 'invoicer' });
    await client.admin.createTopic({ name: 'orders', partitions: 2 });
    for (const partition of [0, 1, 1])
      await client.producer().send({ topic: 'orders', partition, value: 'pen' });
    await client.groups.reset('billing', { topic: 'orders', to: 'earliest' });
    expect(JSON.parse((await runJson(cluster.brokers, groupListCommand)).out)).toMatchObject({
      group: 'billing',
      lag: 3,
    });
    await using consumer = client.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
    });
    for await (const _ of consumer) break;
    const { out } = await runJson(cluster.brokers, groupDescribeCommand, 'billing', '--members');
    expect(JSON.parse(out)).toMatchObject({ clientId: 'invoicer', clientHost: '127.0.0.1' });
  });
});

describe('highwater group config', () => {
  test('sets, shows and resets a setting', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const name = 'consumer.session.timeout.ms';
    const config = async (...words: string[]) =>
      (await runText(cluster.brokers, groupConfigCommand, 'billing', ...words)).out;
    await config('--config', `${name}=10s`);
    expect(await config()).toMatch(/timeout.ms +10000 +group/);
    expect(await config('--reset', name)).toMatch(/timeout.ms +45000 +default/);
    expect(await config('-c', 'consumer.heartbeat.interval.ms=1m')).toContain(
      'effective value 15000',
    );
    expect(await config('-c', 'consumer.assignment.interval.ms=1s')).toMatch(
      /1000 +group +not applied/,
    );
  });
});
