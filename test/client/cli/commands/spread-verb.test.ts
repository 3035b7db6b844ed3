import { afterEach, beforeEach, expect, it } from 'vitest';
import { clusterSpreadCommand } from '../../../../client/cli/commands/cluster-spread.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { runTyped } from '../../support/run-typed.ts';

let cluster: FakeCluster;

/** Broker 3 came last and holds nothing. */
beforeEach(() => {
  cluster = new FakeCluster(3);
  cluster.createTopic('orders', 6);
  for (const partition of partitions()) partition.replicas = [1, 2].map(nodeId);
  cluster.changed();
});
afterEach(() => cluster.close());

const partitions = () => cluster.topics.get('orders')?.partitions ?? [];
const places = () => partitions().map(({ replicas }) => replicas?.join(','));
const spread = (line: string, signal = new AbortController().signal) =>
  runTyped(cluster, clusterSpreadCommand, line, { signal });

it('a new broker takes its share, and there is nothing to move after that', async () => {
  const { code, out, err } = await spread('--json');
  expect(code).toBe(0);
  expect(out.trim().split('\n')).toEqual(
    [1, 2, 3].map((node) => `{"node":${node},"isServing":true,"replicas":4,"preferred":2}`),
  );
  expect(err).toMatch(/^orders\/0: 1,2 → .*\n/);
  const before = places();
  const again = await spread('');
  expect(again).toMatchObject({ code: 0, err: '' });
  expect(again.out).toContain('Nothing to move');
  expect(places()).toEqual(before);
});

it('a dry run shows what would move and moves nothing', async () => {
  const { code, out } = await spread('--dry-run');
  expect(code).toBe(0);
  expect(out).toMatch(/^TOPIC +PARTITION +FROM +TO\norders +0 +1,2 +/);
  expect(out).toMatch(/\n3 +true +0 +4 +0 +2\n/);
  expect(new Set(places())).toEqual(new Set(['1,2']));
});

it.each([
  ['for one look, as in a hand-over, raises no alarm', 500, 0],
  ['for longer is told once', 3_000, 1],
])('a partition without a leader %s', async (_, forMs, told) => {
  cluster.completesReassignments = false;
  const topic = cluster.topics.get('orders');
  invariant(topic !== undefined, 'it was created');
  const stop = new AbortController();
  cluster.clientClock.after(2_250, () => cluster.elect(topic, 0, undefined));
  cluster.clientClock.after(2_250 + forMs, () => cluster.elect(topic, 0, 1));
  cluster.clientClock.after(8_000, () => stop.abort());
  const { err } = await spread('', stop.signal);
  expect(err.split('orders/0: has no leader')).toHaveLength(told + 1);
});

it('who interrupts it is told what goes on, which is no more than was allowed at a time', async () => {
  cluster.completesReassignments = false;
  const stop = new AbortController();
  cluster.clientClock.after(90_000, () => stop.abort());
  const { code, err } = await spread('--moves 2', stop.signal);
  expect(code).toBe(130);
  expect(err).toMatch(/\nstill orders\/\d, orders\/\d on the way, \d to begin\n/);
  expect(err).toMatch(/go on by themselves:\n( {2}orders\/\d to [\d,]+\n){2}.*--cancel/);
  expect(partitions().filter(({ target }) => target !== undefined)).toHaveLength(2);
});

it('who interrupts it is told to cancel only what can be cancelled', async () => {
  cluster.completesReassignments = false;
  cluster.reassign('orders', 0, [nodeId(1)]);
  const interrupted = (): Promise<{ readonly err: string }> => {
    const stop = new AbortController();
    cluster.clientClock.after(5_000, () => stop.abort());
    return spread('--moves 1', stop.signal);
  };
  expect((await interrupted()).err).not.toContain('--cancel');
  cluster.reassign('orders', 1, [1, 3].map(nodeId));
  expect((await interrupted()).err).toContain('--cancel takes one back: orders/1.');
});

it('moves to a broker that has died end the command, which names it', async () => {
  cluster.completesReassignments = false;
  cluster.clientClock.after(5_000, () => cluster.fence(3));
  const { code, err } = await spread('--moves 2');
  expect(code).toBe(1);
  expect(err).toContain('waits for node 3, which is fenced');
  expect(err).toMatch(/once node 3 is back\n.*\n.*cluster remove 3/);
});

it('a move that waits for its broker does not hold up the others', async () => {
  cluster.completesReassignments = false;
  cluster.reassign('orders', 0, [3, 2].map(nodeId));
  cluster.completesReassignments = true;
  cluster.start(4);
  cluster.fence(3);
  const { code, err } = await spread('--moves 1');
  expect(code).toBe(1);
  expect(err).toContain('orders/0 to 3,2, once node 3 is back');
  expect(places().filter((place) => place?.includes('4'))).toHaveLength(3);
});

it('waits for what was under way before it begins more than was allowed', async () => {
  cluster.completesReassignments = false;
  cluster.reassign('orders', 0, [3, 2].map(nodeId));
  cluster.clientClock.after(5_000, () => {
    cluster.completesReassignments = true;
    cluster.reassign('orders', 0, [3, 2].map(nodeId));
  });
  const { code, err } = await spread('--moves 1');
  expect(code).toBe(0);
  expect(err).toMatch(/^orders\/0: on its way to 3,2 already\norders\/0: done, \d left\n/);
});

/** Another's move holds the verb up for a while; as that ends, somebody does something. */
function whileItWaits(act: () => void): void {
  cluster.completesReassignments = false;
  cluster.createTopic('bills').partitions[0]?.elect(nodeId(1));
  cluster.reassign('bills', 0, [1, 2].map(nodeId));
  cluster.clientClock.after(5_000, () => {
    cluster.completesReassignments = true;
    cluster.reassign('bills', 0, [1, 2].map(nodeId));
    act();
  });
}

it('ends well where somebody else has made its moves while it waited', async () => {
  const client = await cluster.connect();
  const { moves } = await cluster.run(client.admin.planSpread());
  whileItWaits(() => {
    for (const { partition, to } of moves) cluster.reassign('orders', partition, to);
  });
  const { code, out, err } = await spread('--moves 1');
  expect(err).toMatch(/not begun: orders\/\d was placed anew/);
  expect(out).toContain('Nothing to move');
  expect(code).toBe(0);
});

it('takes no replica from a partition that somebody gave more since the plan was made', async () => {
  whileItWaits(() => {
    for (const at of partitions().keys()) cluster.reassign('orders', at, [1, 2, 3].map(nodeId));
  });
  const { code } = await spread('--moves 1');
  expect(partitions().map(({ replicas }) => replicas?.length)).toEqual([3, 3, 3, 3, 3, 3]);
  expect(code).toBe(0);
});

it('nor from one that got more just as its move was to begin', async () => {
  const reassign = cluster.reassign.bind(cluster);
  // Right behind the first move of the verb.
  cluster.reassign = () => {
    cluster.reassign = reassign;
    for (const at of partitions().keys()) reassign('orders', at, [1, 2, 3].map(nodeId));
  };
  const { code } = await spread('');
  expect(partitions().map(({ replicas }) => replicas?.length)).toEqual([3, 3, 3, 3, 3, 3]);
  expect(code).toBe(0);
});

it('tells why a move is refused, and goes on with the others', async () => {
  whileItWaits(() => cluster.fence(3));
  const { code, err } = await spread('--moves 1');
  expect(err).toContain('\nnot begun: a broker is fenced\n');
  expect(places().filter((place) => place === '2,1')).toHaveLength(3);
  expect(code).toBe(0);
});

it('nothing is moved where a broker of an earlier version does not tell what moves', async () => {
  cluster.tellsMoves = false;
  const client = await cluster.connect();
  const { code, err } = await spread('');
  expect(code).toBe(1);
  expect(err).toContain('upgrade it first');
  expect(new Set(places())).toEqual(new Set(['1,2']));

  cluster.tellsMoves = true;
  cluster.completesReassignments = false;
  const [partition] = partitions();
  if (partition !== undefined) partition.target = [3, 2].map(nodeId);
  // The client has heard of no change since.
  expect(await cluster.run(client.admin.reassignments())).toMatchObject([{ replicas: [3, 2] }]);
});
