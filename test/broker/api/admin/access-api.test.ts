import { beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import {
  alterClientQuotasApi,
  alterUserScramCredentialsApi,
  createAclsApi,
  deleteAclsApi,
  describeAclsApi,
  describeClientQuotasApi,
  describeUserScramCredentialsApi,
} from '../../../../proto/kafka/messages/security.ts';
import { acl, denial } from '../../../support/acls.ts';
import { type SecuredNode, startSecuredNode } from '../../security/secured-node.ts';

let node: SecuredNode;

beforeAll(async () => {
  node = await startSecuredNode();
  for (const topic of ['shop.orders', 'wages']) {
    await node.root.admin.createTopic({ name: topic, partitions: 1 });
    await node.root.producer().send({ topic, value: 'first' });
  }
  return () => node.stop();
});

describe('changing the ACLs of a connected client', () => {
  const denied = { code: 'PERMISSION_DENIED' };

  it('lets it write after a grant, and audits the login, the denial and the change', async () => {
    await using tenant = await node.connectTenant();
    const send = () => tenant.producer().send({ topic: 'shop.orders', value: 'x' });
    await expect(send()).rejects.toMatchObject(denied);
    await node.root.admin.acls.grant({
      principal: 'User:tenant',
      topic: 'shop.*',
      operations: ['write'],
    });
    await send();
    expect(await tenant.admin.listTopics()).toMatchObject([{ name: 'shop.orders' }]);
    const last = (event: string) =>
      node.auditLines.findLast((line) => line.event === event)?.fields;
    expect(last('audit-login')).toMatchObject({
      principal: 'tenant',
      host: '127.0.0.1',
      mechanism: 'certificate',
    });
    expect(last('audit-denied')).toMatchObject({ principal: 'tenant' });
    expect(last('audit-change')).toMatchObject({
      principal: 'root',
      request: { add: [acl('write topic shop.*')] },
    });
  });

  it('stops its reader after a denial for its host', async () => {
    await node.setAcls(acl('read topic wages'));
    await using tenant = await node.connectTenant();
    const records = tenant.reader({ topic: 'wages', from: 'earliest' })[Symbol.asyncIterator]();
    await records.next();
    await node.root.admin.acls.deny({
      principal: 'User:tenant',
      topic: '*',
      operations: ['read'],
      host: '127.0.0.1',
    });
    await node.root.producer().send({ topic: 'wages', value: 'second' });
    await expect(records.next()).rejects.toMatchObject(denied);
  });

  it('extends its pattern subscription to a topic that becomes visible', async () => {
    await node.setAcls(acl('read group *'), acl('read topic shop.*'));
    await using tenant = await node.connectTenant();
    const topics = new Set<string>();
    for await (const { topic } of tenant.consumer({
      group: 'g',
      topicPattern: '.*',
      from: 'earliest',
    })) {
      if (topics.add(topic).size === 2) break;
      await node.root.admin.acls.grant({ principal: 'User:tenant', role: 'consume:topic:wages' });
    }
    expect([...topics]).toEqual(['shop.orders', 'wages']);
  });
});

describe("Kafka's admin APIs", () => {
  beforeEach(() =>
    node.setAcls(acl('all cluster'), acl('write lock *'), denial('read topic wages')),
  );

  it('create, match and delete ACLs, and leave those of locks alone', async () => {
    using client = await node.connectKafka('tenant');
    const creation = {
      resourceType: 2,
      resourceName: 'wag',
      resourcePatternType: 4,
      principal: 'User:anna',
      host: '*',
      operation: 4,
      permissionType: 3,
    };
    const { results } = await client.send(createAclsApi, 3, {
      creations: [creation, { ...creation, operation: 1 }],
    });
    expect(results).toMatchObject([{ errorCode: 0 }, { errorCode: kafkaErrors.INVALID_REQUEST }]);
    const all = { resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 };
    const { resources } = await client.send(describeAclsApi, 3, {
      ...all,
      patternTypeFilter: 2,
      resourceNameFilter: 'wages',
    });
    expect(resources).toMatchObject([
      { resourceName: 'wag', patternType: 4, acls: [{ operation: 4 }] },
      { resourceName: 'wages', acls: [{ permissionType: 2 }] },
    ]);
    const { filterResults } = await client.send(deleteAclsApi, 3, { filters: [all] });
    expect(filterResults[0]?.matchingAcls).toHaveLength(3);
    expect(await node.root.admin.acls.list()).toEqual([acl('write lock *')]);
  });

  it('alter and describe SCRAM credentials, with a result for each user', async () => {
    using client = await node.connectKafka('tenant');
    const anna = {
      name: 'anna',
      mechanism: 2,
      iterations: 4_096,
      salt: Buffer.from('salt'),
      saltedPassword: Buffer.alloc(64),
    };
    const { results } = await client.send(alterUserScramCredentialsApi, 0, {
      deletions: [{ name: 'absent', mechanism: 1 }],
      upsertions: [
        anna,
        { ...anna, name: 'weak', iterations: 1 },
        { ...anna, name: 'odd', mechanism: 7 },
      ],
    });
    expect(results.map(({ errorCode }) => errorCode)).toEqual([
      kafkaErrors.RESOURCE_NOT_FOUND,
      0,
      kafkaErrors.UNACCEPTABLE_CREDENTIAL,
      kafkaErrors.UNSUPPORTED_SASL_MECHANISM,
    ]);
    expect((await client.send(describeUserScramCredentialsApi, 0, {})).results).toMatchObject([
      { user: 'anna', credentialInfos: [{ mechanism: 2, iterations: 4_096 }] },
    ]);
  });

  it('alter and describe the quotas of users only', async () => {
    using client = await node.connectKafka('tenant');
    const ops = [{ key: 'producer_byte_rate', value: 1e9 }];
    const { entries } = await client.send(alterClientQuotasApi, 1, {
      entries: ['user', 'client-id'].map((entityType) => ({ entity: [{ entityType }], ops })),
    });
    expect(entries).toMatchObject([{ errorCode: 0 }, { errorCode: kafkaErrors.INVALID_REQUEST }]);
    const described = await client.send(describeClientQuotasApi, 1, {
      components: [{ entityType: 'user', matchType: 1 }],
    });
    expect(described.entries).toEqual([
      { entity: [{ entityType: 'user', entityName: null }], values: ops },
    ]);
  });
});
