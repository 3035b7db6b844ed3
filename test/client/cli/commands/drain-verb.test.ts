import { afterEach, expect, it } from 'vitest';
import { clusterDrainCommand } from '../../../../client/cli/commands/cluster-drain.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { runTyped } from '../../support/run-typed.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a drain returns once its node leads nothing', async () => {
  cluster = new FakeCluster(2);
  cluster.createTopic('orders', 4);
  expect(await runTyped(cluster, clusterDrainCommand, '1 --json')).toEqual({
    code: 0,
    out: '{"node":1,"leadersLeft":0}\n',
    err: 'node 1 still leads 2 partitions\n',
  });
});

it('a drain ends with a failure where nobody else can take a partition, and names it', async () => {
  cluster = new FakeCluster(2);
  cluster.createTopic('orders', 4);
  cluster.fence(2);
  const { code, out, err } = await runTyped(cluster, clusterDrainCommand, '1 --json');
  expect(code).toBe(1);
  expect(out).toBe('{"node":1,"leadersLeft":2}\n');
  expect(err).toContain('orders/0: replicas on 1, 2; in sync 1\n  orders/2: ');
  expect(err).not.toContain('orders/1');
});

it('a drain that somebody else has ended is not begun anew', async () => {
  cluster = new FakeCluster(2);
  cluster.createTopic('orders', 4);
  cluster.fence(2);
  cluster.clientClock.after(5_000, () => cluster.undoDrain(1));
  const { code, err } = await runTyped(cluster, clusterDrainCommand, '1');
  expect(code).toBe(1);
  expect(err).toContain('Somebody has ended the drain: node 1 may lead again.');
  expect(cluster.leaving.size).toBe(0);
});

it('who interrupts a drain is told that it goes on, and how to end it', async () => {
  cluster = new FakeCluster(2);
  cluster.createTopic('orders', 4);
  cluster.fence(2);
  const stop = new AbortController();
  cluster.clientClock.after(2_000, () => stop.abort());
  const { code, err } = await runTyped(cluster, clusterDrainCommand, '1', { signal: stop.signal });
  expect(code).toBe(130);
  expect(err).toContain('The drain goes on by itself. highwater cluster drain 1 --undo ends it.');
});

it('a number that no node can have is not taken for the node of its last 32 bits', async () => {
  cluster = new FakeCluster(2);
  cluster.createTopic('orders', 4);
  const { code, err } = await runTyped(cluster, clusterDrainCommand, String(2 ** 32 + 1));
  expect(cluster.leaving.size).toBe(0);
  expect(err).toContain('node "4294967297": expected a whole number from 1 to 2147483647');
  expect(code).toBe(2);
});
