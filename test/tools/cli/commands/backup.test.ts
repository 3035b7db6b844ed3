/** Fills a cluster, destroys it, and restores from its directory store. */
import { cp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { noTopicId } from '../../../../broker/api/hosted-partitions.ts';
import { Replay } from '../../../../broker/backup/core/replay.ts';
import { type Client, connect } from '../../../../client/index.ts';
import { groupService } from '../../../../proto/generated/highwater/v1/group.ts';
import { queueService } from '../../../../proto/generated/highwater/v1/queue.ts';
import { partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { guardLockFor } from '../../../../proto/model/settings/topic-state.ts';
import { setAttributes } from '../../../../proto/records/batch-header.ts';
import { attributeBits } from '../../../../proto/records/batch-layout.ts';
import { ClientRestoreTarget } from '../../../../tools/cli/restore-target.ts';
import { until } from '../../../../tools/testing/cluster-view.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';
import { runHighwater } from '../../../support/backup-commands.ts';

const { root, dispose } = await scratch();
const original = join(root, 'original');
const remote = { 'remote.storage.enable': 'true', 'remote.upload.interval.ms': '100' } as const;
/** Offset 0 is deleted, 2 is aborted, and 3 and 5 are markers. */
const restoredRecords = ['1 plain', '4 committed', '6 last'];
let ordersId = '';

async function open(bucket: string, others: Record<string, string> = {}) {
  const settings = { 'remote-storage': `file://${bucket}`, ...others };
  const cluster = await startDevCluster({ nodes: 1, settings });
  const hw = await connect({ brokers: cluster.brokers });
  return {
    hw,
    run: (line: string) => runHighwater(line, { HIGHWATER_BROKERS: cluster.brokers.join() }),
    [Symbol.asyncDispose]: () => hw.close().then(() => cluster.close()),
  };
}

async function readAll(hw: Client, topic: string): Promise<string[]> {
  const records: string[] = [];
  for await (const record of hw.reader({ topic, from: 'earliest', follow: false }))
    records.push(`${record.offset} ${record.text()}`);
  return records;
}

async function committed(hw: Client): Promise<string[]> {
  return (await hw.groups.describe('billing')).partitions
    .map((entry) => `${entry.topic} ${entry.committedOffset}`)
    .sort();
}

async function copyOfBucket(name: string): Promise<string> {
  await cp(original, join(root, name), {
    recursive: true,
    filter: (path) => !path.endsWith('.staging'),
  });
  return join(root, name);
}

async function writeRecords(hw: Client, topic: string): Promise<void> {
  const [plain, transactional] = [hw.producer(), hw.producer({ transactionalId: topic })];
  const keyed = (value: string) => ({ topic, key: value, value });
  await plain.sendBatch([keyed('deleted'), keyed('plain')]);
  const aborted = transactional.transaction(async (tx) => {
    await tx.send(keyed('aborted'));
    throw new Error('abort');
  });
  await aborted.catch(() => undefined);
  await transactional.transaction((tx) => tx.send(keyed('committed')));
  await until(
    () => readAll(hw, topic),
    ({ length }) => length === 3,
    'the commit marker is written',
  );
  await plain.send(keyed('last'));
  await hw.admin.deleteRecords({ topic, partition: 0, before: 1n });
}

beforeAll(async () => {
  await using lost = await open(original);
  const { hw } = lost;
  await lost.run('topic defaults -c retention.ms=30d');
  ({ topicId: ordersId } = await hw.admin.createTopic({
    name: 'orders',
    partitions: 1,
    config: remote,
  }));
  await hw.admin.createTopic({
    name: 'prices',
    partitions: 1,
    config: { ...remote, 'cleanup.policy': 'compact' },
  });
  await hw.admin.createTopic({
    name: 'local',
    partitions: 1,
    config: { 'retention.ms': 123_456_789 },
  });
  await Promise.all([
    writeRecords(hw, 'orders'),
    writeRecords(hw, 'prices'),
    hw.producer().send({ topic: 'local', value: 'lost' }),
  ]);
  await hw.groups.reset('billing', { topic: 'orders', to: { offset: 4n } });
  const position = { offset: offset(1), leaderEpoch: leaderEpoch(0) };
  await hw.context.calls.call(groupService.commitOffsets, {
    group: 'billing',
    memberId: '',
    generation: 0,
    owner: 'shop',
    offsets: [
      { topicId: noTopicId, topic: 'local', partition: partitionNumber(0), position, metadata: '' },
    ],
  });
  const { calls } = hw.context;
  const config = new Map([['queue.topics', 'orders']]);
  await calls.change(queueService.createQueue, {
    requestId: '',
    name: 'mail',
    config,
    validateOnly: false,
    owner: 'shop',
  });
  await hw.admin.users.set('shop', { password: 'a long password' });
  await hw.admin.quotas.set('User:shop', { connections: 5 });
  await hw.admin.acls.grant({ principal: 'User:shop', topic: 'orders', operations: ['read'] });
  expect((await lost.run('backup now')).output).toMatch(
    /records of "local" are not backed up.*\nMade recovery point/,
  );
});
afterAll(dispose);

it('storage verify warns of the topics whose records are not backed up', async () => {
  const { code, output } = await runHighwater(`storage verify --quick --from file://${original}`);
  expect(output.match(/Warning: the records of \S+/g)).toEqual(['Warning: the records of "local"']);
  expect(code).toBe(0);
});

describe('cluster restore', () => {
  it('restores a group whose offsets do not fit in one request', { tags: 'slow' }, async () => {
    const bucket = join(root, 'many-offsets');
    const partitions = Array.from({ length: 1_200 }, (_, index) => partitionNumber(index));
    {
      await using lost = await open(bucket);
      await lost.hw.admin.createTopic({ name: 'wide', partitions: partitions.length });
      await lost.hw.groups.reset('billing', { topic: 'wide', to: 'earliest' });
      const entry = {
        topicId: noTopicId,
        topic: 'wide',
        position: { offset: offset(0), leaderEpoch: leaderEpoch(0) },
        metadata: 'x'.repeat(4_096),
      };
      for (const part of [partitions.slice(0, 600), partitions.slice(600)]) {
        const offsets = part.map((partition) => ({ ...entry, partition }));
        await lost.hw.context.calls.call(groupService.commitOffsets, {
          group: 'billing',
          memberId: '',
          generation: 0,
          offsets,
        });
      }
      await lost.run('backup now');
    }
    await using cluster = await open(join(root, 'many-offsets-target'));
    expect(await cluster.run(`cluster restore --from file://${bucket}`)).toMatchObject({ code: 0 });
    expect(await committed(cluster.hw)).toHaveLength(partitions.length);
  });

  it.each([
    ['copy', ''],
    ['take over', '--take-over --force'],
  ])(
    'can %s a lost cluster, after a dry run that changes nothing',
    { tags: 'slow' },
    async (action, flag) => {
      const bucket = await copyOfBucket(`whole-${flag.length}`);
      await using cluster = await open(flag === '' ? join(root, 'clone') : bucket);
      const { hw, run } = cluster;
      const { output } = await run(`cluster restore --from file://${bucket} --dry-run ${flag}`);
      expect(output).toMatch(new RegExp(`orders +0 +${action} +1 +1 +7 `));
      expect(output).toContain('Warning: the records of "local"');
      expect(await hw.admin.listTopics()).toEqual([]);

      const restore = `cluster restore --from file://${bucket} ${flag}`;
      expect((await run(restore)).output).toContain('The restore is complete.');
      expect(await committed(hw)).toEqual(['local 0', 'orders 4']);
      expect(await hw.admin.listQueues()).toMatchObject([{ name: 'mail' }]);
      expect(await hw.admin.users.list()).toMatchObject([{ name: 'shop' }]);
      expect(await hw.admin.quotas.list()).toMatchObject([{ connections: 5 }]);
      const owned = (await run('quota usage')).output.match(
        /(?<=User:shop +)(groups|queues|settings)/g,
      );
      expect(owned?.sort()).toEqual(['groups', 'queues', 'settings']);
      expect(await hw.admin.acls.list()).toMatchObject([{ resourceName: 'orders' }]);
      expect((await run('topic describe local')).output).toContain('123456789');
      expect((await run('topic describe orders')).output).toMatch(
        /retention.ms +2592000000 +cluster/,
      );
      // The first producers of both clusters would have the same IDs and sequences.
      for (const topic of ['orders', 'prices']) {
        await hw.producer().send({ topic, key: 'new', value: 'new' });
        expect(await readAll(hw, topic)).toEqual([...restoredRecords, '7 new']);
      }
      // Repeating it changes nothing.
      const again = restore.includes('--take-over') ? /has already taken/ : /orders .* done/;
      expect((await run(restore)).output).toMatch(again);
      await run('backup now');
      expect(await run('cluster health')).toMatchObject({
        code: 0,
        output: expect.stringContaining('The newest complete recovery point is') as unknown,
      });
      await until(
        () => run('topic describe orders'),
        (result) => result.output.includes('REMOTE-BYTES'),
        'the remote size is shown',
      );
    },
  );
});

it("a restore changes neither its topics' inherited settings nor those of existing topics", {
  tags: 'slow',
}, async () => {
  const bucket = original;
  await using cluster = await open(join(root, 'defaults'));
  const { hw, run } = cluster;
  await hw.admin.createTopic({ name: 'existing' });
  await hw.admin.alterTopicDefaults({ 'retention.bytes': 1 });
  expect((await run(`cluster restore --from file://${bucket}`)).output).toContain(
    'Warning: the topic default retention.ms=2592000000',
  );
  const configOf = async (name: string) => (await hw.admin.describeTopic(name)).config;
  expect(await configOf('orders')).toMatchObject({
    'retention.ms': 2_592_000_000,
    'retention.bytes': -1,
  });
  expect(await configOf('existing')).toMatchObject({ 'retention.ms': 604_800_000 });
});

it('a restore does not adopt a default replication factor that the cluster cannot meet', {
  tags: 'slow',
}, async () => {
  const bucket = join(root, 'wide');
  {
    await using lost = await open(bucket);
    await lost.hw.admin.alterTopicDefaults({ 'default.replication.factor': 3 });
    await lost.hw.admin.createTopic({ name: 'orders', replicationFactor: 1, config: remote });
    await lost.run('backup now');
  }
  await using cluster = await open(join(root, 'narrow'));
  const { output } = await cluster.run(`cluster restore --from file://${bucket}`);
  expect(output).toContain('Warning: the topic default default.replication.factor=3');
  await cluster.hw.admin.createTopic({ name: 'later' });
});

it('a takeover from a running cluster is refused, and leaves it healthy', {
  tags: 'slow',
}, async () => {
  const bucket = join(root, 'alive');
  await using production = await open(bucket, { 'backup-interval-ms': '200' });
  await production.hw.admin.createTopic({ name: 'orders', partitions: 1, config: remote });
  await production.run('backup now');
  await using rehearsal = await open(bucket);
  for (const line of [`cluster restore --from file://${bucket} --take-over`, 'backup take-over'])
    expect(await rehearsal.run(line)).toMatchObject({
      code: 1,
      output: expect.stringContaining('is still running') as unknown,
    });
  expect((await rehearsal.run('cluster health')).output).toContain('the bucket belongs to cluster');
  for (const line of ['backup now', 'cluster health'])
    expect(await production.run(line)).toMatchObject({ code: 0 });
});

it('a restore of a partial point warns that groups go back, unless --as leaves them out', {
  tags: 'slow',
}, async () => {
  const bucket = join(root, 'partial');
  await using production = await open(bucket, { 'backup-interval-ms': '200' });
  const { hw, run } = production;
  await hw.admin.createTopic({ name: 'orders', partitions: 1, config: remote });
  await hw.producer().send({ topic: 'orders', value: 'kept' });
  await run('backup now');
  await using target = await open(join(root, 'partial-target'));
  await hw.producer().transaction(async (tx) => {
    await tx.send({ topic: 'orders', value: 'open' });
    await hw.producer().send({ topic: 'orders', value: 'held back' });
    await until(
      () => hw.admin.backups.list(),
      (points) => points.some(({ gapCount = 0 }) => gapCount > 0),
      'a point is partial',
    );
    const restore = `topic restore orders --from file://${bucket} --dry-run`;
    expect((await target.run(restore)).output).toContain('go back to the last complete one');
    const { output } = await target.run(`${restore} --as copy`);
    expect(output).toContain('the restore lacks some or all of what was written to orders/0');
    expect(output).not.toContain('go back');
  });
});

describe('in a cluster that is in use', () => {
  let bucket: string;
  let cluster: Awaited<ReturnType<typeof open>>;
  beforeAll(async () => {
    bucket = await copyOfBucket('in-use');
    cluster = await open(bucket);
    expect((await cluster.run(`cluster restore --from file://${bucket}`)).output).toContain(
      'If that cluster is gone, add --take-over',
    );
    expect((await cluster.run('backup take-over --force')).output).toContain(
      'of the former owner is held',
    );
    await cluster.hw.admin.createTopic({
      name: 'prices',
      partitions: 1,
      config: { ...remote, 'cleanup.policy': 'compact' },
    });
    await cluster.hw.producer().send({ topic: 'prices', key: 'a', value: 'a' });
    await cluster.run('backup now');
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  it.each([
    ['topic restore orders --take-over --from OWN', 'has already issued producer IDs'],
    ['topic restore orders --take-over --from OTHER', 'as the remote-storage of every broker'],
    ['topic restore prices --from OTHER', 'choose another name with --as'],
    ['cluster restore --from OWN', 'Missing: topic "prices", because this cluster has another'],
    ['cluster restore --from OWN --dry-run', 'Missing: topic "prices"'],
    ['topic restore absent --from OWN', 'has a topic "absent"'],
    ['topic restore orders --from OWN --at 2001-01-01', 'there is no recovery point at or before'],
    ['topic restore orders --from OWN --at yesterday', 'expected a time such as'],
    ['cluster restore --from OWN --force', '--force requires --take-over'],
    ['cluster restore --from OWN --progress-only', '--progress-only requires --at'],
    ['backup hold 999', 'there is no recovery point 999'],
    ['storage verify', '--from is required'],
    ['storage verify --from OWN/typo', 'has no recovery point; check the URL'],
  ])('%s fails with: %s', async (line, message) => {
    const { code, output } = await cluster.run(
      line.replace('OWN', `file://${bucket}`).replace('OTHER', `file://${original}`),
    );
    expect(output).toContain(message);
    expect(code).not.toBe(0);
  });

  it('topic restore brings back a deleted topic from a copy that was appended to', {
    tags: 'slow',
  }, async () => {
    const { hw, run } = cluster;
    await hw.admin.createTopic({
      name: 'stock',
      partitions: 1,
      config: { ...remote, 'cleanup.policy': 'compact' },
    });
    for (const end of ['1', '2']) {
      await hw.producer().send({ topic: 'stock', key: end, value: end });
      if (end === '1') await run('backup now');
    }
    await hw.admin.deleteTopic('stock');
    expect((await run('topic restore stock')).output).toContain('is complete');
    expect(await readAll(hw, 'stock')).toEqual(['0 1', '1 2']);
  });

  it('backup list shows which points are held, with or without the cluster', {
    tags: 'slow',
  }, async () => {
    const { hw, run } = cluster;
    const { sequence } = await hw.admin.backups.create();
    await run(`backup hold ${sequence}`);
    const held = new RegExp(`^${sequence} .* an operator$`, 'm');
    for (const line of ['backup list', `backup list --from file://${bucket}`])
      expect((await run(line)).output).toMatch(held);
    await run(`backup release ${sequence}`);
    expect((await run('backup list')).output).not.toMatch(held);
  });

  it('a damaged object is reported, and stops a restore until it is repaired or given up', {
    tags: 'slow',
  }, async () => {
    const { hw, run } = cluster;
    const damaged = await copyOfBucket('damaged');
    const from = `--from file://${damaged}`;
    const folder = join(damaged, 'data', ordersId, '0');
    const path = join(folder, (await readdir(folder)).sort().at(-1) ?? '');
    const intact = await readFile(path);
    await writeFile(path, Buffer.from(intact).fill(0xff, 0, 1));
    expect(await run(`storage verify ${from}`)).toMatchObject({ code: 4 });
    expect((await run(`topic restore orders --as resumed ${from}`)).output).toMatch(
      /to 6 of resumed\/0: .* is corrupt/,
    );
    await expect(hw.producer().send({ topic: 'resumed', value: '' })).rejects.toMatchObject({
      code: 'GUARD_REQUIRED',
    });

    await rm(path);
    expect((await run(`storage verify --quick ${from}`)).output).toMatch(
      /Problem: offsets \d to 6 of orders\/0: .* is missing/,
    );
    const partial = await run(`topic restore orders --as partial --accept-loss ${from}`);
    expect(partial.code).toBe(6);
    expect(partial.output).toMatch(/Missing: offsets \d to 6 .*has finished without/s);
    expect(await hw.producer().send({ topic: 'partial', value: '' })).toMatchObject({ offset: 7n });

    await writeFile(path, intact);
    expect(await run(`topic restore orders --as resumed ${from}`)).toMatchObject({ code: 0 });
    expect(await readAll(hw, 'resumed')).toEqual(restoredRecords);
  });

  it('--restart replaces a half-restored topic, and no other', async () => {
    const { hw, run } = cluster;
    const config = {
      'guard.lock': guardLockFor({ kind: 'restoring', sourceId: ordersId }),
      'restored.from': 'x@999',
    };
    await hw.admin.createTopic({ name: 'half', config });
    await hw.admin.createTopic({ name: 'whole' });
    expect((await run('topic restore orders --as half')).output).toContain('Add --restart');
    expect(await run('topic restore orders --as half --restart')).toMatchObject({ code: 0 });
    expect((await run('topic restore orders --as whole --restart')).output).toContain(
      'already exists',
    );
  });

  it('RestoreRecords accepts retries and large offsets, but no markers, gaps or finished topics', async () => {
    const { hw } = cluster;
    const target = new ClientRestoreTarget(
      hw,
      await hw.admin.describeCluster(),
      new AbortController().signal,
    );
    const created = await hw.admin.createTopic({
      name: 'far',
      partitions: 1,
      config: { ...remote, 'guard.lock': guardLockFor({ kind: 'restoring', sourceId: ordersId }) },
    });
    const partition = {
      topic: 'far',
      topicId: topicId(created.topicId),
      partition: partitionNumber(0),
    };
    const gap = (from: number, to: number) => Buffer.concat([...new Replay(from).requests([], to)]);
    await expect(target.append(partition, gap(1, 2))).rejects.toMatchObject({
      code: 'OFFSET_MISMATCH',
    });
    await expect(
      target.append(partition, setAttributes(gap(0, 1), attributeBits.control)),
    ).rejects.toMatchObject({ code: 'INVALID_RECORD' });
    await expect(target.append(partition, gap(0, 1).subarray(0, 60))).rejects.toMatchObject({
      code: 'CORRUPT_BATCH',
    });
    await expect(target.append(partition, gap(2 ** 52, 2 ** 52 + 2))).rejects.toThrow(
      'expected at most',
    );
    await target.append(partition, gap(0, 1e10));
    await target.append(partition, gap(0, 1e10));
    await target.setGuard('far', undefined);
    await expect(target.append(partition, gap(0, 1))).rejects.toThrow('is not being restored');
    await hw.producer().send({ topic: 'far', value: 'next' });
    expect(await readAll(hw, 'far')).toEqual(['10000000000 next']);
    await cluster.run('backup now');
    expect((await cluster.run(`storage verify --from file://${bucket}`)).output).toMatch(
      /far +0 +\d+ +10000000001 .* 0 problems/s,
    );
  });
});
