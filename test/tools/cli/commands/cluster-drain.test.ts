import { afterEach, describe, expect, it } from 'vitest';
import { clusterDrainCommand } from '../../../../tools/cli/commands/cluster-drain.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runSimulated } from '../../../client/support/run-command.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

describe('highwater cluster drain', () => {
  it('returns once the node leads no partitions', async () => {
    cluster = new FakeCluster(2);
    cluster.createTopic('orders', 4);
    expect(await runSimulated(cluster, clusterDrainCommand, '1 --json')).toEqual({
      code: 0,
      out: '{"nodeId":1,"leadersLeft":0}\n',
      err: 'node 1 still leads 2 partitions\n',
    });
  });

  it('fails and lists the partitions that no other broker can lead', async () => {
    cluster = new FakeCluster(2);
    cluster.createTopic('orders', 4);
    cluster.fence(2);
    const { code, out, err } = await runSimulated(cluster, clusterDrainCommand, '1 --json');
    expect(code).toBe(1);
    expect(out).toBe('{"nodeId":1,"leadersLeft":2}\n');
    expect(err).toContain('orders/0: replicas on 1, 2; ISR 1\n  orders/2:');
    expect(err).not.toContain('orders/1');
  });

  it('does not restart a drain that another client cancelled', async () => {
    cluster = new FakeCluster(2);
    cluster.createTopic('orders', 4);
    cluster.fence(2);
    cluster.clientClock.after(5_000, () => cluster.undoDrain(1));
    const { code, err } = await runSimulated(cluster, clusterDrainCommand, '1');
    expect(code).toBe(1);
    expect(err).toContain('The drain was cancelled by another client. Node 1 can lead again.');
    expect(cluster.leaving.size).toBe(0);
  });

  it('explains on an interrupt that the drain continues and how to cancel it', async () => {
    cluster = new FakeCluster(2);
    cluster.createTopic('orders', 4);
    cluster.fence(2);
    const stop = new AbortController();
    cluster.clientClock.after(2_000, () => stop.abort());
    const { code, err } = await runSimulated(cluster, clusterDrainCommand, '1', {
      signal: stop.signal,
    });
    expect(code).toBe(130);
    expect(err).toContain(
      'The drain continues in the background. To cancel it, run "highwater cluster drain 1 --undo".',
    );
  });

  it('rejects a node ID above 32 bits instead of truncating it', async () => {
    cluster = new FakeCluster(2);
    cluster.createTopic('orders', 4);
    const { code, err } = await runSimulated(cluster, clusterDrainCommand, String(2 ** 32 + 1));
    expect(cluster.leaving.size).toBe(0);
    expect(err).toContain('node "4294967297": expected an integer from 1 to 2147483647');
    expect(code).toBe(2);
  });
});
