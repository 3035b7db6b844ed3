import { startCluster } from 'highwater-testing';
import { afterAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { startBilling } from './billing.ts';

const cluster = await startCluster({
  topics: [{ name: 'orders', records: ['book', 'lamp'] }, 'bills'],
});
beforeEach(() => cluster.reset());
afterAll(() => cluster.close());

test('bills every order', async () => {
  const billing = await startBilling(cluster.brokers);
  onTestFinished(() => billing.stop());

  const bills = await cluster.waitForRecords('bills', 2);
  expect(bills.map(({ value }) => value)).toEqual(['bill for book', 'bill for lamp']);
});

test('bills every order although the leader refuses two writes', async () => {
  const fault = cluster.faults.fail({
    request: 'Produce',
    topic: 'bills',
    error: 'NOT_ENOUGH_REPLICAS',
    times: 2,
  });
  const billing = await startBilling(cluster.brokers);
  onTestFinished(() => billing.stop());

  await cluster.waitForGroup('billing');
  expect(fault.hits).toHaveLength(2);
  expect(await cluster.read('bills')).toHaveLength(2);
});

test('bills an order twice if it is expelled before it commits', async () => {
  const commit = cluster.faults.hold({ request: 'OffsetCommit', group: 'billing' });
  const billing = await startBilling(cluster.brokers);
  onTestFinished(() => billing.stop());

  await commit.wait();
  await cluster.expelMember('billing');
  commit.release();

  await cluster.waitForGroup('billing');
  expect(
    await cluster.read('bills', { where: ({ value }) => value === 'bill for book' }),
  ).toHaveLength(2);
});
