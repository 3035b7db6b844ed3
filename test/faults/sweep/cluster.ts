/** The sweep's cluster: real processes with authentication and a bucket. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect, type TopicConfig } from '../../../client/index.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import type { ProcessNode } from '../../../tools/testing/process-node.ts';
import { basicLogin, Caller, password } from './caller.ts';
import { operationNamed } from './operations.ts';
import { encodeCase } from './requests.ts';
import { type Fixture, longName, type TopicKind, topicKinds } from './states.ts';

/** Repeats `check` until it no longer throws. */
export async function eventually<Result>(
  check: () => Promise<Result>,
  timeoutMs = 90_000,
): Promise<Result> {
  const deadlineMs = performance.now() + timeoutMs;
  for (let delayMs = 5; ; delayMs = Math.min(2 * delayMs, 500)) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadlineMs) throw error;
    }
    await sleep(delayMs);
  }
}

export function startCluster(bucket: string): Promise<ProcessCluster> {
  return ProcessCluster.start({
    nodes: 3,
    readyMs: 120_000,
    environment: { ...process.env, HIGHWATER_SUPER_USER_PASSWORD: password },
    settings: {
      'super-user': 'admin',
      'remote-storage': bucket,
      'backup-interval-ms': '10000',
      'cleaner-check-ms': '1000',
      // Ticks are judged by their CPU time. A busy machine must not move the leaders.
      'session-ms': '30000',
      'election-ms': '5000',
      'auto-degrade': 'off',
    },
  });
}

export function signIn({ brokers }: ProcessCluster, user: string): Promise<Client> {
  return connect({ brokers, user, password, connectTimeoutMs: 60_000 });
}

/** The sum of a metric over all its labels. */
export async function metric(node: ProcessNode, name: string): Promise<number> {
  const response = await fetch(`http://${node.http}/metrics`, { headers: basicLogin('admin') });
  assert.equal(response.status, 200);
  const samples = (await response.text()).matchAll(new RegExp(`^${name}\\b.* (\\S+)$`, 'gm'));
  return Array.from(samples, ([, value]) => Number(value)).reduce((sum, value) => sum + value, 0);
}

/** Enough partitions to show when a repeated topic multiplies a response. */
const wideAssignment = Array.from({ length: 200 }, () => [1]);
const uploaded = {
  'remote.storage.enable': true,
  'max.message.bytes': limits.maxBatchBytes,
  'message.timestamp.after.max.ms': Number.MAX_SAFE_INTEGER,
  'retention.ms': -1,
};
const topicConfigs: Partial<Record<TopicKind, TopicConfig>> = {
  tiered: { ...uploaded, 'remote.upload.interval.ms': 1_000 },
  compacted: { ...uploaded, 'cleanup.policy': 'compact', 'max.compaction.lag.ms': 1_000 },
};

/** Creates the users and topics. Node 1 then leads everything, so requests need no routing. */
export async function populate(
  cluster: ProcessCluster,
  client: Client,
): Promise<Fixture['topicIds']> {
  const { admin } = client;
  for (const user of ['sweep', 'bystander', 'nobody']) await admin.users.set(user, { password });
  for (const user of ['sweep', 'bystander'])
    await admin.acls.grant(
      ['topic', 'group', 'transactionalId', 'lock'].map((type) => ({
        principal: `User:${user}`,
        operations: ['all'],
        [type]: `${user}*`,
      })),
    );
  await admin.acls.grant({
    principal: 'User:sweep',
    operations: ['describe', 'describe-configs'],
    cluster: true,
  });
  const assignment = [[1, 2, 3]];
  await admin.createTopic({ name: 'bystander', assignment, config: topicConfigs.tiered ?? {} });
  const topicIds = new Map<TopicKind, string>();
  for (const kind of topicKinds) {
    const spec = {
      name: longName(kind),
      assignment: kind === 'wide' ? wideAssignment : assignment,
      config: topicConfigs[kind] ?? {},
    };
    topicIds.set(kind, (await admin.createTopic(spec)).topicId);
  }
  await createCoordinators(cluster);
  for (const node of [2, 3]) await admin.drainBroker(node);
  await eventually(async () => {
    const { brokers } = await admin.describeCluster();
    assert.equal(brokers.filter(({ leaders }) => leaders > 0).length, 1);
  });
  return topicIds;
}

/** Makes the first use of each internal topic, while all brokers still take replicas. */
async function createCoordinators(cluster: ProcessCluster): Promise<void> {
  await using caller = new Caller(cluster.node(1).grpc, 'admin');
  const values = {
    group: 'any',
    transactionalId: 'any',
    name: longName('queue'),
    key: 'queue.topics',
    value: longName('jobs'),
  };
  for (const name of [
    'FindCoordinator',
    'FindTransactionCoordinator',
    'FindLockCoordinators',
    'CreateQueue',
  ]) {
    const operation = operationNamed(name);
    await eventually(async () => {
      const { code, message } = await caller.send(operation, encodeCase(operation, values), 30_000);
      assert.equal(code, undefined, message);
    });
  }
}
