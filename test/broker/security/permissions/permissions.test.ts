/**
 * Sends every operation of both protocols and the web console without, with too few, and with enough rights
 * (rule acls-are-enforced).
 */
import { readdirSync, readFileSync } from 'node:fs';
import { get } from 'node:http';
import { inspect } from 'node:util';
import { beforeAll, describe, expect, it } from 'vitest';
import type { BrokerApi } from '../../../../broker/api/broker-api.ts';
import { noTopicId } from '../../../../broker/api/hosted-partitions.ts';
import type { KafkaContext } from '../../../../broker/listeners/kafka/router.ts';
import { createKafkaRouter } from '../../../../broker/listeners/kafka/routes.ts';
import { parseRole } from '../../../../broker/security/core/acl-index.ts';
import { adminService } from '../../../../proto/generated/highwater/v1/admin.ts';
import { deliveryService } from '../../../../proto/generated/highwater/v1/delivery.ts';
import { fetchService } from '../../../../proto/generated/highwater/v1/fetch.ts';
import {
  type AlterQueueRequest,
  queueService,
} from '../../../../proto/generated/highwater/v1/queue.ts';
import { transactionService } from '../../../../proto/generated/highwater/v1/transaction.ts';
import {
  deleteTopicsApi,
  listPartitionReassignmentsApi,
} from '../../../../proto/kafka/messages/admin.ts';
import {
  initProducerIdApi,
  metadataApi,
  produceApi,
} from '../../../../proto/kafka/messages/records.ts';
import { txnOffsetCommitApi } from '../../../../proto/kafka/messages/transactions.ts';
import { deadLetterHeaderPrefix } from '../../../../proto/model/coordination/delivery.ts';
import { anonymousTransactionPrefix } from '../../../../proto/model/coordination/transactional-id.ts';
import type { HighwaterError } from '../../../../proto/model/errors.ts';
import { nodeId, partitionNumber, type TopicId } from '../../../../proto/model/ids.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import { after, clusterOf, state, topicWith } from '../../../proto/metadata/metadata-builders.ts';
import { acl, denial } from '../../../support/acls.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';
import { FakeMetadata, serveApi } from '../../api/api-fixture.ts';
import { type Caller, type SecuredNode, startSecuredNode } from '../secured-node.ts';
import { everyCoordinator, grpc, kafka, type Row } from './row.ts';
import { permissionTable } from './table.ts';

let node: SecuredNode;
/** Matches the names and the topic ID that the tenant is never allowed to see. */
let secrets: RegExp;

beforeAll(async () => {
  node = await startSecuredNode();
  const { root } = node;
  await root.admin.createTopic({ name: 'orders', partitions: 1 });
  const { topicId } = await root.admin.createTopic({ name: 'classified', partitions: 1 });
  secrets = new RegExp(`classified|${topicId}`);
  const headers = {
    [`${deadLetterHeaderPrefix}topic`]: 'orders',
    [`${deadLetterHeaderPrefix}partition`]: '0',
  };
  for (const topic of ['orders', 'classified']) {
    await root.producer().send({ topic, value: 'x', headers });
    for (const group of ['billing', 'classified'])
      await root.groups.reset(group, { topic, to: 'earliest' });
  }
  for (const transactionalId of ['checkout', 'classified'])
    await root.producer({ transactionalId }).transaction(() => undefined);
  for await (const _ of root.consumer({
    group: 'shared',
    topics: ['orders', 'classified'],
    from: 'earliest',
  }))
    break;
  for (const name of ['leader', 'classified']) await root.lock(name);
  return () => node.stop();
});

/** Returns the response or the error as text. */
async function attempt(row: Row, caller: Caller): Promise<string> {
  const outcome = await row
    .send(node, caller)
    .catch(
      (caught: HighwaterError) => `${caught.code} ${caught.message} ${inspect(caught.details)}`,
    );
  const text = typeof outcome === 'string' ? outcome : JSON.stringify(outcome, readable);
  expect(text).not.toMatch(secrets);
  return text;
}

function readable(this: Record<string, unknown>, key: string): unknown {
  const value = this[key];
  if (value instanceof Map) return [...value];
  return Buffer.isBuffer(value) || typeof value === 'bigint' ? String(value) : value;
}

const kafkaCodes: Readonly<Record<string, number>> = {
  topic: 29,
  group: 30,
  cluster: 31,
  'transactional-id': 53,
};

function deniedFor(...types: readonly string[]): RegExp {
  return new RegExp(
    `PERMISSION_DENIED|"(errorCode|partitionErrorCode)":(${types.map((type) => kafkaCodes[type] ?? 'none').join('|')})\\b`,
  );
}

/** The state that a refused request must leave alone. */
function effects() {
  const { broker } = node.running;
  return [broker?.image.acls, broker?.image.requests.next, broker?.traffic.producedRecords];
}

describe('the permission table', () => {
  it('has a row for every gRPC method, Kafka API and HTTP route', () => {
    const folder = packagePath('proto/generated/highwater/v1');
    const methods = readdirSync(folder).flatMap(
      (file) => readFileSync(`${folder}/${file}`, 'utf8').match(/\/highwater\.v1\.\w+\/\w+/g) ?? [],
    );
    const apis = createKafkaRouter({} as BrokerApi).routes.map(({ api }) => api.name);
    expect(new Set(permissionTable.map(({ operation }) => operation))).toEqual(
      new Set([...methods, ...apis, ...node.httpPaths]),
    );
  });

  it.each(
    permissionTable.map(
      (row) => [row.operation, row.needs.join(' and ') || 'no rights', row] as const,
    ),
  )('%s needs %s', { tags: 'slow' }, async (_operation, _needs, row) => {
    // Kafka has no error code for a request before authentication, so the connection is closed.
    const anonymous = await attempt(row, 'anonymous');
    expect(/^(UNAUTHENTICATED|CONNECTION_LOST)/.test(anonymous), anonymous).toBe(
      row.isPublic !== true,
    );

    for (const missing of row.needs) {
      // The tenant has every other operation on the same resource, so no other can stand in.
      await node.setAcls(
        ...row.needs.map((need) => acl(need)),
        acl(missing, { operation: 'all' }),
        denial(missing),
      );
      const before = effects();
      const refused = await attempt(row, 'tenant');
      if (row.shows === undefined)
        expect(refused, `without ${missing}`).toMatch(
          new RegExp(`^REVOKED|${deniedFor(acl(missing).resourceType).source}`),
        );
      else expect(refused, `without ${missing}`).not.toContain(row.shows);
      expect(effects()).toEqual(before);
    }

    await node.setAcls(...row.needs.map((need) => acl(need)));
    const served = await attempt(row, 'tenant');
    expect(served).not.toMatch(deniedFor(...Object.keys(kafkaCodes)));
    expect(served).not.toMatch(
      /(^|"code":")(UNAUTHENTICATED|CONNECTION_LOST|INTERNAL|DEADLINE_EXCEEDED)/,
    );
    expect(served).toContain(row.shows ?? '');
  });
});

describe('a hidden topic', () => {
  it('is not named in the denial of a request that has only its ID', async () => {
    await node.setAcls();
    const { topicId } = await node.root.admin.describeTopic('classified');
    const read = {
      topicId: topicId as TopicId,
      topic: '',
      partition: partitionNumber(0),
      offset: offset(0),
      maxBytes: 0,
    };
    const rows = [
      grpc(fetchService.fetchRecords, { partitions: [read] }),
      kafka(metadataApi, 12, { topics: [{ topicId }] }),
      kafka(deleteTopicsApi, 6, { topics: [{ topicId }] }),
      kafka(produceApi, 13, { acks: 1, topicData: [{ topicId, partitionData: [{ index: 0 }] }] }),
    ];
    for (const row of rows)
      expect(JSON.stringify(await row.send(node, 'tenant'), readable)).not.toContain('classified');
  });

  it('cannot be received from or acknowledged through a queue that the client may read', async () => {
    await node.root.admin.createQueue({ name: 'errands', topics: ['classified'] });
    await node.setAcls(acl('read group errands'));
    const { topicId } = await node.root.admin.describeTopic('classified');
    const request = {
      queue: 'errands',
      memberId: 'm',
      partitions: [
        { topicId: topicId as TopicId, partition: partitionNumber(0), acknowledgements: [] },
      ],
    };
    for (const row of [
      grpc(deliveryService.receive, request),
      grpc(deliveryService.acknowledge, request),
    ]) {
      const response = JSON.stringify(await row.send(node, 'tenant'), readable);
      expect(response).toContain('PERMISSION_DENIED');
      expect(response).not.toContain('classified');
    }
  });

  it('cannot be tapped through the dead letters of a queue that lists no topics', async () => {
    const { admin } = node.root;
    const name = 'tapped';
    await admin.createTopic({ name: 'tap', partitions: 1 });
    await admin.createQueue({ name, topics: ['orders'] });
    await node.setAcls(
      acl('alter-configs group tapped'),
      acl('read topic orders'),
      acl('write topic tap'),
    );
    const alter = (edits: Partial<AlterQueueRequest>) =>
      attempt(grpc(queueService.alterQueue, { name, ...edits }), 'tenant');
    const tap = { set: new Map([['errors.deadletterqueue.topic.name', 'tap']]) };
    const unlist = { reset: ['queue.topics'] };
    expect(await alter(tap)).toContain('revision');
    for (const edits of [
      unlist,
      { set: new Map([['queue.topics', '']]) },
      { ...tap, resetOthers: true },
    ])
      expect(await alter(edits)).toMatch(/^PERMISSION_DENIED.*queue\.topics/);

    await admin.alterQueue(name, { deadLetter: '' });
    await Promise.all([alter(tap), alter(unlist)]);
    expect((await admin.describeQueue(name)).settings).not.toMatchObject({
      topics: [],
      deadLetter: 'tap',
    });
  });

  it('is left out of ListPartitionReassignments', async () => {
    const metadata = new FakeMetadata();
    metadata.image = after(
      clusterOf(1, 2),
      topicWith({ ...state([1, 2]), isr: [nodeId(1)], adding: [nodeId(2)] }),
    );
    const controller = { committedRevision: () => Promise.resolve(metadata.image.revision) };
    const api = serveApi(new MemoryRpcFixture().server, nodeClock, { metadata, controller });
    const list = (role: string) => {
      const principal = { name: 'tenant', host: '', roles: [parseRole(role) ?? []].flat() };
      const context: Partial<KafkaContext> = {
        principal,
        deadlineMs: nodeClock.now() + 10_000,
        signal: new AbortController().signal,
      };
      return createKafkaRouter(api)
        .find(listPartitionReassignmentsApi.key)
        ?.handler.handle(context as KafkaContext, { topics: null });
    };
    expect(await list('consume:topic:orders')).toMatchObject({ topics: [{ name: 'orders' }] });
    expect(await list('consume:topic:other')).toEqual({ topics: [] });
  });

  it('is not named in the ACLs of others', async () => {
    await node.setAcls(
      acl('describe cluster'),
      acl('read topic classified', { principal: 'User:other' }),
    );
    expect(await attempt(grpc(adminService.listAcls, {}), 'tenant')).toContain('User:tenant');
  });
});

describe('an ACL for one host', () => {
  // Other systems have only one loopback address.
  it.runIf(process.platform === 'linux')(
    "applies to the browser's address in the web console",
    async () => {
      await node.setAcls(acl('describe cluster'), acl('read topic orders'), {
        ...denial('read topic orders'),
        host: '127.0.0.2',
      });
      const url = `http://${node.running.addresses.http}/api/value?topic=orders&partition=0&offset=0`;
      const headers = { authorization: 'Bearer tenant-token' };
      const statusFrom = (localAddress: string) =>
        new Promise((resolve) =>
          get(url, { headers, localAddress }, (response) => resolve(response.resume().statusCode)),
        );
      expect([await statusFrom('127.0.0.1'), await statusFrom('127.0.0.2')]).toEqual([200, 403]);
      expect(node.auditLines.findLast(({ event }) => event === 'audit-denied')).toMatchObject({
        fields: { onBehalfOf: '127.0.0.2' },
      });
    },
  );
});

describe('a long poll', () => {
  it('returns no records that were written after its right was revoked', async () => {
    await node.root.admin.createTopic({ name: 'polled', partitions: 1 });
    await node.setAcls(acl('read topic polled'));
    const read = {
      topicId: noTopicId,
      topic: 'polled',
      partition: partitionNumber(0),
      offset: offset(0),
      maxBytes: 0,
    };
    const poll = (maxWaitMs: number) =>
      grpc(fetchService.fetch, { partitions: [read], maxWaitMs }).send(node, 'tenant');
    const waiting = poll(9_000);
    // Requests on one channel start in order.
    await poll(1);
    await node.setAcls();
    await node.root.producer().send({ topic: 'polled', value: 'x' });
    expect(await waiting).toMatchObject({
      partitions: [{ batchBytes: 0, failure: { code: 'PERMISSION_DENIED' } }],
    });
  });
});

describe('transactions', () => {
  it('with generated IDs are not listed to others who may use such IDs', async () => {
    await node.root.producer().transaction(() => undefined);
    const list = everyCoordinator((partition) =>
      grpc(transactionService.listTransactions, { partition }),
    );
    await node.setAcls(acl(`write transactional-id ${anonymousTransactionPrefix}*`));
    expect(await attempt(list, 'tenant')).not.toContain(anonymousTransactionPrefix);
    await node.setAcls(
      acl('describe transactional-id *'),
      denial('all transactional-id classified'),
    );
    expect(await attempt(list, 'tenant')).toContain(anonymousTransactionPrefix);
  });

  it('cannot commit the offsets of a topic that their principal may not read', async () => {
    await node.setAcls(acl('write transactional-id own'), acl('read group billing'));
    using client = await node.connectKafka('tenant');
    const transactionalId = 'own';
    const producer = await client.send(initProducerIdApi, 4, {
      transactionalId,
      transactionTimeoutMs: 10_000,
    });
    const topics = [{ name: 'orders', partitions: [{ partitionIndex: 0 }] }];
    expect(
      await client.send(txnOffsetCommitApi, 5, {
        ...producer,
        transactionalId,
        groupId: 'billing',
        topics,
      }),
    ).toMatchObject({ topics: [{ partitions: [{ errorCode: kafkaCodes['topic'] }] }] });
  });
});

describe('resetting a group', () => {
  it('is audited', async () => {
    await node.root.groups.reset('audited', { topic: 'orders', to: 'latest' });
    expect(node.auditLines.findLast(({ event }) => event === 'audit-change')).toMatchObject({
      fields: { action: 'resetOffsets', request: { group: 'audited' } },
    });
  });
});
