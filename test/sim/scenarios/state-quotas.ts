/**
 * Scenarios in which one principal tries to take all of a node's memory for state (rules state-quotas-hold,
 * quotas-never-block-cleanup and state-keeps-its-owner).
 */
import { deepStrictEqual, match, ok, rejects, strictEqual } from 'node:assert';
import { type Client, openClient } from '../../../client/client.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { lockService } from '../../../proto/generated/highwater/v1/lock.ts';
import { queueService } from '../../../proto/generated/highwater/v1/queue.ts';
import { transactionService } from '../../../proto/generated/highwater/v1/transaction.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { acl } from '../../support/acls.ts';
import { namesInPartition } from '../../support/state-pools.ts';
import { connectClient, createCluster, createScraper } from './setup.ts';

/** Starts one node with the smallest pools, an operator, and a tenant with the given quota. */
export async function startWithQuota(statePercentage: number) {
  const { world, cluster } = createCluster(['broker,controller'], { usesAcls: true });
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  const [node] = cluster.nodes;
  ok(node);
  node.start();
  const operator = await run(connectClient(cluster));
  const { admin } = operator;
  const setQuota = (percent: number) =>
    run(admin.quotas.set('User:tenant', { statePercentage: percent }));
  await run(admin.createTopic({ name: 'jobs', partitions: 1 }));
  await run(
    admin.acls.alter({
      add: ['topic', 'group', 'lock', 'transactional-id'].map((type) => acl(`all ${type} *`)),
    }),
  );
  await run(admin.quotas.setCapacity(64 * 2 ** 20));
  await setQuota(statePercentage);
  const tenant = await run(
    openClient(cluster.clientRuntime('tenant'), { brokers: cluster.addresses, token: 'tenant' }),
  );
  const usage = async (kind: string) =>
    (await run(admin.quotas.usage(node.id))).state.find(
      (entry) => entry.principal === 'User:tenant' && entry.kind === kind,
    );
  const restart = async (): Promise<void> => {
    node.kill();
    node.start();
    await world.time.advance(5_000);
  };
  return { world, cluster, node, run, operator, tenant, setQuota, usage, restart };
}

/** Each creates one entry of its kind, or updates it without adding bytes. */
export const writers = {
  async groups({ context: { calls } }: Client, group: string, owner?: string) {
    await calls.call(groupService.findCoordinator, { group });
    const position = { offset: offset(0), leaderEpoch: leaderEpoch(0) };
    const offsets = [
      {
        topicId: '' as TopicId,
        topic: 'jobs',
        partition: partitionNumber(0),
        position,
        metadata: '€'.repeat(1_000),
      },
    ];
    await calls.call(groupService.commitOffsets, {
      group,
      memberId: '',
      generation: 0,
      offsets,
      owner,
    });
  },
  async 'transactional-ids'({ context: { calls } }: Client, transactionalId: string) {
    await calls.call(transactionService.findTransactionCoordinator, { transactionalId });
    await calls.call(transactionService.initTransactions, {
      transactionalId,
      timeoutMs: 1_000,
      instanceId: '',
    });
  },
  async locks({ context: { calls } }: Client, name: string) {
    await calls.call(lockService.findLockCoordinators, {});
    await calls.call(lockService.acquireLock, {
      name,
      claimId: 'c',
      clientId: '',
      value: '',
      ttlMs: 600_000,
      maxWaitMs: 0,
      onlyIfFree: false,
    });
  },
  async settings({ context: { calls } }: Client, name: string) {
    await calls.change(queueService.alterQueue, {
      requestId: '',
      name,
      set: new Map(),
      reset: [],
      createIfMissing: true,
    });
  },
};

/** The tenant fills its quota in one pool. The quota is then halved, and the node restarts. */
export async function expectQuotaHolds(kind: keyof typeof writers): Promise<void> {
  const { world, node, run, operator, tenant, setQuota, usage, restart } = await startWithQuota(2);
  const write = (client: Client, name: string) => run(writers[kind](client, name));
  const [first = '', others = '', late = '', ...rest] = namesInPartition(0, 'name', 400);
  let refusal: HighwaterError | undefined;
  for (const name of [first, ...rest])
    refusal ??= await write(tenant, name).then(
      () => undefined,
      (error) => HighwaterError.from(error),
    );
  strictEqual(
    refusal?.code,
    'STATE_QUOTA_EXCEEDED',
    `rule state-quotas-hold: ${kind} grew beyond the quota`,
  );
  match(refusal.message, /"tenant" would hold \d+ bytes .* state quota of 2%/);
  await write(operator, others);

  await setQuota(1);
  const before = await usage(kind);
  await restart();
  deepStrictEqual(
    await usage(kind),
    before,
    `rule state-keeps-its-owner: a restart changed the charge for ${kind}`,
  );
  const ratio = await createScraper(world)(
    node,
    `state_quota_used_ratio{principal="User:tenant",kind="${kind}"}`,
  );
  ok(ratio !== undefined && ratio > 1);
  strictEqual(
    await write(tenant, first).catch(String),
    undefined,
    'rule quotas-never-block-cleanup: an update that adds nothing was refused',
  );
  await rejects(write(tenant, late), { code: 'STATE_QUOTA_EXCEEDED' });
  await setQuota(0);
  await write(tenant, late);
}

/** A topic grows beyond what the owner of a queue on it has room for. */
export async function expectQueuePartitionsLimited(): Promise<void> {
  const { world, cluster, node, run, operator, tenant, setQuota, usage, restart } =
    await startWithQuota(3);
  const openCount = async (): Promise<number> => {
    await world.time.advance(12_000);
    return node.running?.broker?.shareLeaders().filter((leader) => leader.stats()).length ?? 0;
  };
  await run(tenant.admin.createQueue({ name: 'mail', topics: ['jobs'] }));
  await run(operator.admin.addPartitions('jobs', 8));
  const opened = await openCount();
  ok(opened > 1 && opened < 8, `rule state-quotas-hold: the queue opened ${opened} partitions`);

  const refused = { code: 'STATE_QUOTA_EXCEEDED' };
  await run(operator.admin.createTopic({ name: 'wide', partitions: 8 }));
  await rejects(run(tenant.admin.createQueue({ name: 'more', topics: ['wide'] })), refused);
  await rejects(run(tenant.admin.alterQueue('mail', { topics: ['wide'] })), refused);
  deepStrictEqual(
    cluster.image.queues.values().map(({ settings }) => settings.topics),
    [['jobs']],
  );

  await setQuota(1);
  await restart();
  strictEqual(
    await openCount(),
    opened,
    'rule quotas-never-block-cleanup: a stored queue partition did not open',
  );
  await setQuota(0);
  strictEqual(await openCount(), 8);
  await run(tenant.admin.deleteQueue('mail'));
  deepStrictEqual([await openCount(), await usage('queues')], [0, undefined]);
}

/** A topic grows beyond what the owner of a subscribed group has room for. */
export async function expectAssignmentLimited(): Promise<void> {
  const { world, node, run, operator, tenant, setQuota } = await startWithQuota(1);
  const assignedCount = async (): Promise<number> => {
    await world.time.advance(2_000);
    const [group] = node.running?.broker?.groups() ?? [];
    return [...(group?.members.values() ?? [])][0]?.held.size ?? 0;
  };
  // A consumer that is assigned too much fails to commit, which must not hide the assertion below.
  const consumer = tenant.consumer({ group: 'g', topics: ['jobs'] });
  consumer.run(() => undefined).catch(() => undefined);
  strictEqual(await assignedCount(), 1);
  await run(operator.admin.addPartitions('jobs', 40));
  strictEqual(
    await assignedCount(),
    1,
    'rule state-quotas-hold: the group was assigned partitions beyond its quota',
  );
  await setQuota(0);
  strictEqual(await assignedCount(), 40);
}

/** A queue has more delayed jobs than its owner has room for, and a ready one behind them. */
export async function expectWaitingJobsLimited(): Promise<void> {
  const { world, run, tenant, setQuota, usage } = await startWithQuota(1);
  await run(tenant.admin.createQueue({ name: 'mail', topics: ['jobs'] }));
  const producer = tenant.producer();
  const delayed = { topic: 'jobs', value: 'later', deliverAt: world.time.clock.wall() + 3_600_000 };
  for (let batch = 0; batch < 20; batch++)
    await run(producer.sendBatch(Array.from({ length: 1_000 }, () => delayed)));
  await run(producer.send({ topic: 'jobs', value: 'now' }));
  const done: unknown[] = [];
  void tenant.queue('mail').run((job) => void done.push(job.text()));
  await world.time.advance(5_000);
  deepStrictEqual(
    done,
    [],
    'rule state-quotas-hold: the queue tracked waiting jobs beyond its quota',
  );
  ok(await usage('queue-records'));
  await setQuota(0);
  await world.time.advance(5_000);
  deepStrictEqual(done, ['now']);
}
