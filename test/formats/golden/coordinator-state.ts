/**
 * Writes and checks transactions, a lock, a classic group, a user, an ACL and a quota. The checks must
 * hold however old the capture is.
 */
import { expect } from 'vitest';
import {
  encodeAssignment,
  encodeSubscription,
} from '../../../broker/coordinator/group/core/consumer-protocol.ts';
import type { Client } from '../../../client/index.ts';
import { joinGroupApi, syncGroupApi } from '../../../proto/kafka/messages/groups.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';

const topic = 'golden-ledger';
const transactionalId = 'golden-teller';
const lockName = 'golden-lock';
const groupId = 'golden-classic';
const principal = 'User:golden';
const longMs = 60_000;
const assignment = encodeAssignment([{ topic, partitions: [0] }]);

/** Leaves a lock held and a transaction open, so kill the node before closing the client. */
export async function writeCoordinatorState(client: Client, address: string): Promise<void> {
  const { admin } = client;
  await admin.createTopic({
    name: topic,
    partitions: 1,
    replicationFactor: 1,
    config: { 'retention.ms': '-1' },
  });
  await admin.users.set('golden', { password: 'golden-password' });
  await admin.acls.grant({ principal, topic: 'golden*', operations: ['write'] });
  await admin.quotas.set(principal, { connections: 7 });
  await joinClassicGroup(address);
  const lock = await client.lock(lockName, { ttlMs: longMs, value: 'holder' });
  await client.producer().send({ topic, value: 'guarded' }, { guard: lock });
  await writeTransactions(client);
}

async function joinClassicGroup(address: string): Promise<void> {
  using kafka = await KafkaTestClient.connect(address);
  const { memberId, generationId } = await kafka.send(joinGroupApi, 3, {
    groupId,
    protocolType: 'consumer',
    sessionTimeoutMs: longMs,
    protocols: [{ name: 'range', metadata: encodeSubscription([topic]) }],
  });
  const assignments = [{ memberId, assignment }];
  await kafka.send(syncGroupApi, 3, { groupId, memberId, generationId, assignments });
}

async function writeTransactions(client: Client): Promise<void> {
  const producer = client.producer({ transactionalId });
  const aborted = producer.transaction(async (tx) => {
    await tx.send({ topic, value: 'aborted' });
    throw new Error('changed my mind');
  });
  await expect(aborted).rejects.toThrow('changed my mind');
  await producer.transaction((tx) => tx.send({ topic, value: 'committed' }));
  await new Promise((resolve, reject) => {
    producer
      .transaction(async (tx) => {
        resolve(await tx.send({ topic, value: 'open' }));
        await new Promise(() => {});
      })
      .catch(reject);
  });
}

/** Checks a node that has recovered from what `writeCoordinatorState` wrote. */
export async function expectCoordinatorState(client: Client): Promise<void> {
  const { admin, groups, locks } = client;
  expect(await admin.users.list()).toMatchObject([{ name: 'golden' }]);
  expect(await admin.acls.list()).toMatchObject([{ principal, operation: 'write' }]);
  expect(await admin.quotas.list()).toMatchObject([{ principal, connections: 7 }]);
  expect(await groups.describe(groupId)).toMatchObject({
    protocolType: 'consumer',
    assignor: 'range',
    generation: 1n,
    members: [{}],
  });

  const { holder } = await locks.describe(lockName);
  expect(holder?.value).toBe('holder');
  const token = holder?.token ?? 0n;
  await locks.release({ name: lockName, token });
  await using lock = await client.lock(lockName);
  expect(lock.token).toBeGreaterThan(token);

  // The open transaction hides later records until the coordinator has aborted it.
  await client.producer({ transactionalId }).transaction((tx) => tx.send({ topic, value: 'next' }));
  const values: string[] = [];
  for await (const record of client.reader({ topic, partition: 0, from: 'earliest' })) {
    values.push(record.text());
    if (record.text() === 'next') break;
  }
  expect(values).toEqual(['guarded', 'committed', 'next']);
}
