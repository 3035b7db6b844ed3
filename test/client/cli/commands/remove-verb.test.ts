import { afterEach, beforeEach, expect, it } from 'vitest';
import { clusterRemoveCommand } from '../../../../client/cli/commands/cluster-remove.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { runTyped } from '../../support/run-typed.ts';

let cluster: FakeCluster;

beforeEach(() => {
  cluster = new FakeCluster(3);
  cluster.createTopic('orders', 2);
  for (const partition of partitions()) partition.replicas = [1, 2].map(nodeId);
  cluster.changed();
});
afterEach(() => cluster.close());

const partitions = () => cluster.topics.get('orders')?.partitions ?? [];
const remove = (line: string, signal = new AbortController().signal) =>
  runTyped(cluster, clusterRemoveCommand, line, { signal });

it('a removal returns once its node holds nothing', async () => {
  expect(await remove('2 --json')).toEqual({
    code: 0,
    out: '{"node":2,"replicasLeft":0}\n',
    err: 'node 2 still holds 2 replicas\n',
  });
});

it('a removal ends with a failure where nobody else can take a replica, and names whom it waits for', async () => {
  cluster.fence(3);
  const { code, out, err } = await remove('2 --json');
  expect(code).toBe(1);
  expect(out).toBe('{"node":2,"replicasLeft":2}\n');
  expect(err).toContain('  orders/0: replicas on 1, 2; waits for 3\n  orders/1: ');
  expect(err).toContain('highwater cluster drain 2 --undo');
});

it('a removal ends where all that has begun waits for a node, though there is one that could take the rest', async () => {
  cluster.completesReassignments = false;
  cluster.reassign('orders', 0, [1, 3].map(nodeId));
  cluster.start(4);
  cluster.fence(3);
  cluster.startsRemovals = false;
  const { code, err } = await remove('2');
  expect(code).toBe(1);
  expect(err).toMatch(/take:\n {2}orders\/0: .*waits for 3\n[^ ]/);
});

it('a removal that somebody else has ended is not begun anew', async () => {
  cluster.completesReassignments = false;
  cluster.clientClock.after(5_000, () => cluster.undoDrain(2));
  const { code, out, err } = await remove('2 --json');
  expect(code).toBe(1);
  expect(out).toBe('{"node":2,"replicasLeft":2}\n');
  expect(err).toContain('Somebody has ended the removal: node 2 stays');
  expect(cluster.leaving.size).toBe(0);
});

it('who interrupts a removal is told that it goes on, and how to end it', async () => {
  cluster.completesReassignments = false;
  const stop = new AbortController();
  cluster.clientClock.after(60_000, () => stop.abort());
  const { code, err } = await remove('2', stop.signal);
  expect(code).toBe(130);
  expect(err).toContain('goes on by itself. highwater cluster drain 2 --undo');
});

it('a removal waits for what moves where a broker of an earlier version does not tell of it', async () => {
  cluster.tellsMoves = false;
  cluster.completesReassignments = false;
  const stop = new AbortController();
  cluster.clientClock.after(60_000, () => stop.abort());
  expect(await remove('2', stop.signal)).toMatchObject({ code: 130 });
});
