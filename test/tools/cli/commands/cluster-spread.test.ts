import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { nodeId } from '../../../../proto/model/ids.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import { clusterSpreadCommand } from '../../../../tools/cli/commands/cluster-spread.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runSimulated } from '../../../client/support/run-command.ts';

let cluster: FakeCluster;

/** Broker 3 starts without replicas. */
beforeEach(() => {
  cluster = new FakeCluster(3);
  cluster.createTopic('orders', 6);
  for (const partition of partitions()) partition.replicas = [1, 2].map(nodeId);
  cluster.changed();
});
afterEach(() => cluster.close());

const partitions = () => cluster.topics.get('orders')?.partitions ?? [];
const assignments = () => partitions().map(({ replicas }) => replicas?.join(','));
const spread = (line: string, signal = new AbortController().signal) =>
  runSimulated(cluster, clusterSpreadCommand, line, { signal });

describe('highwater cluster spread', () => {
  it('moves an even share of the replicas to a new broker in a single run', async () => {
    const { code, out, err } = await spread('--json');
    expect(code).toBe(0);
    expect(out.trim().split('\n')).toEqual(
      [1, 2, 3].map((node) => `{"nodeId":${node},"isServing":true,"replicas":4,"preferred":2}`),
    );
    expect(err).toMatch(/^orders\/0: 1,2 → .*\n/);
    const before = assignments();
    const again = await spread('');
    expect(again).toMatchObject({ code: 0, err: '' });
    expect(again.out).toContain('Nothing to reassign');
    expect(assignments()).toEqual(before);
  });

  it('--dry-run prints the plan without applying it', async () => {
    const { code, out } = await spread('--dry-run');
    expect(code).toBe(0);
    expect(out).toMatch(/^TOPIC +PARTITION +FROM +TO\norders +0 +1,2 +/);
    expect(out).toMatch(/\n3 +true +0 +4 +0 +2 /);
    expect(new Set(assignments())).toEqual(new Set(['1,2']));
  });

  it.each([
    ['for a single poll is not reported', 500, 0],
    ['for several polls is reported once', 3_000, 1],
  ])('a partition that is leaderless %s', async (_, forMs, reports) => {
    cluster.completesReassignments = false;
    const topic = cluster.topics.get('orders');
    invariant(topic !== undefined, 'expected topic orders');
    const stop = new AbortController();
    cluster.clientClock.after(2_250, () => cluster.elect(topic, 0, undefined));
    cluster.clientClock.after(2_250 + forMs, () => cluster.elect(topic, 0, 1));
    cluster.clientClock.after(8_000, () => stop.abort());
    const { err } = await spread('', stop.signal);
    expect(err.split('orders/0 has no leader')).toHaveLength(reports + 1);
  });

  it('runs at most --moves reassignments and lists them on an interrupt', {
    tags: 'slow',
  }, async () => {
    cluster.completesReassignments = false;
    const stop = new AbortController();
    cluster.clientClock.after(90_000, () => stop.abort());
    const { code, err } = await spread('--moves 2', stop.signal);
    expect(code).toBe(130);
    expect(err).toMatch(/\nstill running: reassigning orders\/\d, orders\/\d, \d queued\n/);
    expect(err).toMatch(/continue in the background:\n( {2}orders\/\d to [\d,]+\n){2}.*--cancel/);
    expect(partitions().filter(({ target }) => target !== undefined)).toHaveLength(2);
  });

  it('suggests --cancel on an interrupt only for cancellable reassignments', async () => {
    cluster.completesReassignments = false;
    cluster.reassign('orders', 0, [nodeId(1)]);
    const interrupted = (): Promise<{ readonly err: string }> => {
      const stop = new AbortController();
      cluster.clientClock.after(5_000, () => stop.abort());
      return spread('--moves 1', stop.signal);
    };
    expect((await interrupted()).err).not.toContain('--cancel');
    cluster.reassign('orders', 1, [1, 3].map(nodeId));
    expect((await interrupted()).err).toContain('To cancel one of orders/1, run');
  });

  it('fails and names the target broker when it is fenced', async () => {
    cluster.completesReassignments = false;
    cluster.clientClock.after(5_000, () => cluster.fence(3));
    const { code, err } = await spread('--moves 2');
    expect(code).toBe(1);
    expect(err).toContain('waiting for node 3, which is fenced');
    expect(err).toMatch(/once node 3 is back\n.*\n.*cluster remove 3/);
  });

  it('does not let a blocked reassignment delay the others', async () => {
    cluster.completesReassignments = false;
    cluster.reassign('orders', 0, [3, 2].map(nodeId));
    cluster.completesReassignments = true;
    cluster.start(4);
    cluster.fence(3);
    const { code, err } = await spread('--moves 1');
    expect(code).toBe(1);
    expect(err).toContain('orders/0 to 3,2, once node 3 is back');
    expect(assignments().filter((assignment) => assignment?.includes('4'))).toHaveLength(3);
  });

  it('counts reassignments that were already running towards --moves', async () => {
    cluster.completesReassignments = false;
    cluster.reassign('orders', 0, [3, 2].map(nodeId));
    cluster.clientClock.after(5_000, () => {
      cluster.completesReassignments = true;
      cluster.reassign('orders', 0, [3, 2].map(nodeId));
    });
    const { code, err } = await spread('--moves 1');
    expect(code).toBe(0);
    expect(err).toMatch(/^orders\/0: already being reassigned to 3,2\norders\/0: done, \d left\n/);
  });

  /** Makes the command wait for an unrelated reassignment, and calls `act` when that completes. */
  function afterPlanning(act: () => void): void {
    cluster.completesReassignments = false;
    cluster.createTopic('bills').partitions[0]?.elect(nodeId(1));
    cluster.reassign('bills', 0, [1, 2].map(nodeId));
    cluster.clientClock.after(5_000, () => {
      cluster.completesReassignments = true;
      cluster.reassign('bills', 0, [1, 2].map(nodeId));
      act();
    });
  }

  it('succeeds if another client applies the planned reassignments first', async () => {
    const client = await cluster.connect();
    const { moves } = await cluster.run(client.admin.planSpread());
    afterPlanning(() => {
      for (const { partition, to } of moves) cluster.reassign('orders', partition, to);
    });
    const { code, out, err } = await spread('--moves 1');
    expect(err).toMatch(/skipped: orders\/\d was reassigned concurrently/);
    expect(out).toContain('Nothing to reassign');
    expect(code).toBe(0);
  });

  it('does not drop replicas that were added after planning', async () => {
    afterPlanning(() => {
      for (const index of partitions().keys())
        cluster.reassign('orders', index, [1, 2, 3].map(nodeId));
    });
    const { code } = await spread('--moves 1');
    expect(partitions().map(({ replicas }) => replicas?.length)).toEqual([3, 3, 3, 3, 3, 3]);
    expect(code).toBe(0);
  });

  it('does not drop replicas that are added just before a reassignment starts', async () => {
    const reassign = cluster.reassign.bind(cluster);
    // Triggered by the command's first reassignment.
    cluster.reassign = () => {
      cluster.reassign = reassign;
      for (const index of partitions().keys()) reassign('orders', index, [1, 2, 3].map(nodeId));
    };
    const { code } = await spread('');
    expect(partitions().map(({ replicas }) => replicas?.length)).toEqual([3, 3, 3, 3, 3, 3]);
    expect(code).toBe(0);
  });

  it('reports a rejected reassignment and continues with the others', async () => {
    afterPlanning(() => cluster.fence(3));
    const { code, out, err } = await spread('--moves 1');
    expect(out).toContain('Broker 3 was skipped');
    expect(err).toContain('\nskipped: a broker is fenced\n');
    expect(assignments().filter((assignment) => assignment === '2,1')).toHaveLength(3);
    expect(code).toBe(0);
  });
});
