/** Fills a cluster, destroys it, and restores from its directory store. */
import { cp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { ClusterBackup } from '../../../broker/backup/cluster-backup.ts';
import { Replay } from '../../../broker/backup/core/replay.ts';
import { ClientRestoreTarget } from '../../../broker/cli/restore-target.ts';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { until } from '../../../broker/testing/cluster-view.ts';
import { DirectoryStore } from '../../../broker/tiering/object-store/directory-store.ts';
import { type Client, connect } from '../../../client/index.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { queueService } from '../../../proto/generated/highwater/v1/queue.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { restoreGuard } from '../../../proto/model/restore.ts';
import { setAttributes } from '../../../proto/records/batch-header.ts';
import { attributeBits } from '../../../proto/records/batch-layout.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { backedUpOffsets, runHighwater } from '../../support/backup-commands.ts';

const { root, dispose } = await scratch();
const original = join(root, 'original');
const remote = { 'remote.storage.enable': 'true', 'remote.upload.interval.ms': '100' } as const;
/** Offset 0 is deleted, 2 is aborted, and 3 and 5 are markers. */
const restoredRecords = ['1 plain', '4 committed', '6 last'];
let ordersId = '';

async function open(bucket: string) {
  const settings = { 'remote-storage': `file://${bucket}`, 'backup-interval-ms': '100' };
  const cluster = await startCluster({ nodes: 1, settings });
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

function bucketShows(bucket: string, ...patterns: RegExp[]): Promise<unknown> {
  return until(
    () => runHighwater(`storage verify --from file://${bucket}`),
    ({ output }) => patterns.every((pattern) => pattern.test(output)),
    'the bucket is current',
  );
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
  await bucketShows(original, /acls +1/, /orders +0 +1 +7 /, /prices +0 +1 +7 /);
  await until(
    () => backedUpOffsets(new DirectoryStore('', original), 'billing'),
    (sum) => sum === 5,
    'the offsets are copied',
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
    const bucket = await copyOfBucket('many-offsets');
    for (const backup of await ClusterBackup.list(new DirectoryStore('', bucket)))
      for await (const copy of backup.allOffsets())
        await copy.update(1_000, (previous) => ({
          copiedAtMs: 1,
          offsets: (previous?.offsets ?? [])
            .filter((entry) => entry.topicId === ordersId)
            .flatMap((entry) =>
              Array.from({ length: 4_200 }, () => ({ ...entry, metadata: 'x'.repeat(4_096) })),
            ),
        }));
    await using cluster = await open(bucket);
    expect(await cluster.run(`cluster restore --from file://${bucket}`)).toMatchObject({ code: 0 });
    expect(await committed(cluster.hw)).toEqual(['orders 4']);
  });

  it.each([
    ['copy', ''],
    ['take over', '--take-over'],
  ])('can %s a lost cluster, after a dry run that changes nothing', async (action, flag) => {
    const bucket = await copyOfBucket(`whole${flag}`);
    await using cluster = await open(bucket);
    const { hw, run } = cluster;
    const { output } = await run(`cluster restore --from file://${bucket} --dry-run ${flag}`);
    expect(output).toMatch(new RegExp(`orders +0 +${action} +1 +1 +7 `));
    expect(output).toContain('Missing: the records of "local"');
    expect(output).toContain('rewinding 1 group offset in "local"');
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
    expect((await run(restore)).output).toContain(
      'topic "orders" already exists, and is left as it is',
    );
    await until(
      () => run('topic describe orders'),
      (result) => result.output.includes('REMOTE-BYTES'),
      'the remote size is shown',
    );
  });
});

it("a restore changes neither its topics' inherited settings nor those of existing topics", {
  tags: 'slow',
}, async () => {
  const bucket = await copyOfBucket('defaults');
  await using cluster = await open(bucket);
  const { hw, run } = cluster;
  await hw.admin.createTopic({ name: 'existing' });
  await hw.admin.alterTopicDefaults({ 'retention.bytes': 1 });
  expect((await run(`cluster restore --from file://${bucket}`)).output).toContain(
    'Missing: the topic default retention.ms=2592000000',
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
    await bucketShows(bucket, /orders/);
  }
  await using cluster = await open(join(root, 'narrow'));
  const { output } = await cluster.run(`cluster restore --from file://${bucket}`);
  expect(output).toContain('Missing: the topic default default.replication.factor=3');
  await cluster.hw.admin.createTopic({ name: 'later' });
});

describe('in a cluster that is in use', () => {
  let bucket: string;
  let cluster: Awaited<ReturnType<typeof open>>;
  beforeAll(async () => {
    bucket = await copyOfBucket('in-use');
    cluster = await open(bucket);
    await cluster.hw.admin.createTopic({
      name: 'prices',
      partitions: 1,
      config: { ...remote, 'cleanup.policy': 'compact' },
    });
    await cluster.hw.producer().send({ topic: 'prices', key: 'a', value: 'a' });
    await bucketShows(bucket, /prices +0 +0 +1 /);
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  it.each([
    ['topic restore orders --take-over --from OWN', 'has already issued producer IDs'],
    ['topic restore orders --take-over --from OTHER', 'as the remote-storage of every broker'],
    ['topic restore prices --from OTHER', 'choose another name with --as'],
    ['topic restore prices --from OWN', 'choose one with --cluster'],
    ['topic restore absent --from OWN', 'has no backup of topic "absent"'],
    ['cluster restore', '--from is required'],
    ['storage verify --from OWN/typo', 'nothing can be restored'],
  ])('%s fails with: %s', async (line, message) => {
    const { code, output } = await cluster.run(
      line.replace('OWN', `file://${bucket}`).replace('OTHER', `file://${original}`),
    );
    expect(output).toContain(message);
    expect(code).not.toBe(0);
  });

  it('topic restore brings back a deleted topic from a copy that was appended to', async () => {
    const { hw, run } = cluster;
    await hw.admin.createTopic({
      name: 'stock',
      partitions: 1,
      config: { ...remote, 'cleanup.policy': 'compact' },
    });
    for (const end of ['1', '2']) {
      await hw.producer().send({ topic: 'stock', key: end, value: end });
      await bucketShows(bucket, new RegExp(`stock +0 +0 +${end} `));
    }
    await hw.admin.deleteTopic('stock');
    expect((await run(`topic restore stock --from file://${bucket}`)).output).toContain(
      'is complete',
    );
    expect(await readAll(hw, 'stock')).toEqual(['0 1', '1 2']);
  });

  it('a damaged object is reported, and stops a restore until it is repaired or given up', async () => {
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
      /Problem: orders\/0: .* is missing/,
    );
    expect((await run(`topic restore orders --as partial --accept-loss ${from}`)).output).toMatch(
      /Missing: offsets \d to 6 .*is complete/s,
    );
    expect(await hw.producer().send({ topic: 'partial', value: '' })).toMatchObject({ offset: 7n });

    await writeFile(path, intact);
    expect(await run(`topic restore orders --as resumed ${from}`)).toMatchObject({ code: 0 });
    expect(await readAll(hw, 'resumed')).toEqual(restoredRecords);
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
      config: { ...remote, 'guard.lock': restoreGuard(topicId(ordersId)) },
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
    await bucketShows(bucket, /far +0 +\d+ +10000000001 /, /0 problems/);
  });
});
