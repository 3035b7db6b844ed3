import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { nodeId } from '../../../../proto/model/ids.ts';
import { clusterRemoveCommand } from '../../../../tools/cli/commands/cluster-remove.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runSimulated } from '../../../client/support/run-command.ts';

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
  runSimulated(cluster, clusterRemoveCommand, line, { signal });

describe('highwater cluster remove', () => {
  it('returns once the node has no replicas', async () => {
    expect(await remove('2 --json')).toEqual({
      code: 0,
      out: '{"nodeId":2,"replicasLeft":0}\n',
      err: 'node 2 still holds 2 replicas\n',
    });
  });

  it('fails and names the fenced node when no other node can take a replica', async () => {
    cluster.fence(3);
    const { code, out, err } = await remove('2 --json');
    expect(code).toBe(1);
    expect(out).toBe('{"nodeId":2,"replicasLeft":2}\n');
    expect(err).toContain(
      '  orders/0: replicas on 1, 2; is waiting for fenced node 3\n  orders/1: ',
    );
    expect(err).toContain('highwater cluster drain 2 --undo');
  });

  it('fails when every running reassignment waits for a fenced broker, even with a spare broker', async () => {
    cluster.completesReassignments = false;
    cluster.reassign('orders', 0, [1, 3].map(nodeId));
    cluster.start(4);
    cluster.fence(3);
    cluster.startsRemovals = false;
    const { code, err } = await remove('2');
    expect(code).toBe(1);
    expect(err).toMatch(/off node 2:\n {2}orders\/0: .*is waiting for fenced node 3\n[^ ]/);
  });

  it('does not restart a removal that another client cancelled', async () => {
    cluster.completesReassignments = false;
    cluster.clientClock.after(5_000, () => cluster.undoDrain(2));
    const { code, out, err } = await remove('2 --json');
    expect(code).toBe(1);
    expect(out).toBe('{"nodeId":2,"replicasLeft":2}\n');
    expect(err).toContain('The removal was cancelled by another client. Node 2 keeps');
    expect(cluster.leaving.size).toBe(0);
  });

  it('explains on an interrupt that the removal continues and how to cancel it', async () => {
    cluster.completesReassignments = false;
    const stop = new AbortController();
    cluster.clientClock.after(60_000, () => stop.abort());
    const { code, err } = await remove('2', stop.signal);
    expect(code).toBe(130);
    expect(err).toMatch(/continues in the background.*highwater cluster drain 2 --undo/);
  });
});
