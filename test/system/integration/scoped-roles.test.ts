/** Two teams on one real node, each with roles for its own topics and groups. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { RunningNode } from '../../../broker/main/node.ts';
import { type Client, connect } from '../../../client/index.ts';
import { startSingleNode } from '../../broker/main/single-node.ts';

const tokens = `root anna admin
shop bert produce:topic:shop.*,consume:topic:shop.*,consume:group:shop-*
`;
const denied = { code: 'PERMISSION_DENIED' };
let folder: string;
let node: RunningNode;
let admin: Client;
let shop: Client;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'highwater-scoped-'));
  writeFileSync(join(folder, 'tokens'), tokens);
  node = await startSingleNode(join(folder, 'data'), { 'tokens-file': join(folder, 'tokens') });
  admin = await connect({ brokers: [node.addresses.grpc], token: 'root' });
  shop = await connect({ brokers: [node.addresses.grpc], token: 'shop' });
  for (const topic of ['shop.orders', 'shop.returns', 'wages']) {
    await admin.admin.createTopic({ name: topic, partitions: 1, replicationFactor: 1 });
    await admin.producer().send({ topic, value: `first of ${topic}` });
  }
});

afterAll(async () => {
  await Promise.all([admin.close(), shop.close()]);
  await node.kill();
  rmSync(folder, { recursive: true });
});

async function firstOf(records: AsyncIterable<{ readonly value: unknown }>): Promise<string> {
  for await (const { value } of records) return String(value);
  return 'nothing';
}

describe('authorization with scoped roles', () => {
  it('denies a send to an unauthorized topic but writes the rest of the request', async () => {
    const producer = shop.producer();
    const topics = ['shop.orders', 'wages', 'shop.orders'];
    const sent = await Promise.allSettled(
      topics.map((topic) => producer.send({ topic, value: 'x' })),
    );
    expect(sent).toMatchObject([
      { status: 'fulfilled' },
      { reason: { ...denied, outcome: 'not-written' } },
      { status: 'fulfilled' },
    ]);
    expect((await admin.producer().send({ topic: 'wages', value: 'second' })).offset).toBe(1n);
  });

  it('emits a process warning when an acks=none send is denied', async () => {
    const warned = once(process, 'warning');
    await using producer = shop.producer({ acks: 'none' });
    await admin.admin.acls.grant({
      principal: 'User:bert',
      topic: 'wages',
      operations: ['describe'],
    });
    await producer.send({ topic: 'wages', value: 'x' });
    expect(await warned).toMatchObject([
      {
        code: 'HIGHWATER_WRITE_DENIED',
        message: expect.stringContaining('on topic "wages"') as unknown,
      },
    ]);
  });

  it('denies a reader of an unauthorized topic without affecting other readers on the client', async () => {
    const own = shop.reader({ topic: 'shop.returns', from: 'earliest' })[Symbol.asyncIterator]();
    await own.next();
    await expect(firstOf(shop.reader({ topic: 'wages', from: 'earliest' }))).rejects.toMatchObject(
      denied,
    );
    await shop.producer().send({ topic: 'shop.returns', value: 'later' });
    expect(await own.next()).toMatchObject({ value: { offset: 1n } });
  });

  it('requires a consumer to be authorized for both its group and its topics', async () => {
    const consume = async (group: string, topic: string): Promise<string> => {
      await using consumer = shop.consumer({ group, topics: [topic], from: 'earliest' });
      return await firstOf(consumer);
    };
    expect(await consume('shop-billing', 'shop.orders')).toBe('first of shop.orders');
    await expect(consume('payroll', 'shop.orders')).rejects.toMatchObject(denied);
    await expect(consume('shop-curious', 'wages')).rejects.toMatchObject(denied);
    await expect(shop.groups.delete('payroll')).rejects.toMatchObject(denied);
  });

  it('names the unauthorized topic when a subscription is partly denied', async () => {
    const topics = ['shop.returns', 'wages'];
    await using consumer = shop.consumer({ group: 'shop-mixed', topics, from: 'latest' });
    await expect(firstOf(consumer)).rejects.toMatchObject({
      ...denied,
      details: { topic: 'wages' },
    });
  });

  it('denies browsing an unauthorized topic in the web console', async () => {
    const browse = (topic: string, token: string) =>
      fetch(`http://${node.addresses.http}/api/records?topic=${topic}&partition=0`, {
        headers: { authorization: `Bearer ${token}` },
      });
    expect((await browse('wages', 'root')).status).toBe(200);
    expect((await browse('wages', 'shop')).status).toBe(403);
    expect((await browse('shop.orders', 'shop')).status).toBe(200);
  });
});
