import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { consumeCommand } from '../../../../tools/cli/commands/consume.ts';
import { produceCommand } from '../../../../tools/cli/commands/produce.ts';
import type { Command } from '../../../../tools/lib/command-line/command.ts';
import { warningLogger } from '../../../../tools/lib/command-line/progress.ts';
import { FakeCluster, type FakeTopic } from '../../../client/support/fake-cluster.ts';
import { runCaptured, runSimulated } from '../../../client/support/run-command.ts';

describe('consume progress messages', () => {
  let cluster: FakeCluster;
  let topic: FakeTopic;
  beforeEach(async () => {
    cluster = new FakeCluster();
    topic = cluster.createTopic('orders', 3);
    await runSimulated(cluster, produceCommand, 'orders --partition 0', 'a\n');
  });
  afterEach(() => cluster.close());

  function withoutLeader(partition: number, fromMs: number, toMs: number): void {
    cluster.clientClock.after(fromMs, () => cluster.elect(topic, partition, undefined));
    cluster.clientClock.after(toMs, () => cluster.elect(topic, partition, 1));
  }

  it('reports partitions that are leaderless at the start once, in a single line', async () => {
    withoutLeader(1, 0, 20_000);
    withoutLeader(2, 0, 20_000);
    expect(await runSimulated(cluster, consumeCommand, 'orders')).toEqual({
      code: 0,
      out: 'a\n',
      err: 'orders/1 and 1 more have no leader [LEADER_NOT_AVAILABLE]; retrying\n',
    });
  });

  it('reports each loss of a leader with --follow, only for the partitions being read', async () => {
    withoutLeader(0, 2_500, 10_000);
    withoutLeader(0, 15_500, 25_000);
    withoutLeader(1, 0, 25_000);
    const stop = new AbortController();
    cluster.clientClock.after(30_000, () => stop.abort());
    const line = 'orders --partition 0 --follow';
    const { err } = await runSimulated(cluster, consumeCommand, line, { signal: stop.signal });
    expect(err).toBe('orders/0 has no leader [LEADER_NOT_AVAILABLE]; retrying\n'.repeat(2));
  });

  it('ignores a leaderless partition that was already read to its end', async () => {
    const hw = await cluster.connect();
    const reader = hw.reader({ topic: 'orders', follow: false });
    await cluster.run(reader.batches().next());
    cluster.elect(topic, 1, undefined);
    await cluster.time.advance(100);
    expect(reader.leaderlessPartitions).toEqual([]);
  });

  it('warns when a full broker keeps refusing to look up the start offsets', async () => {
    cluster.isFull = true;
    cluster.clientClock.after(10_000, () => {
      cluster.isFull = false;
    });
    const { out } = await runSimulated(cluster, consumeCommand, 'orders --from earliest');
    expect(out).toBe('a\n');
    expect(cluster.warnings).toContainEqual(expect.stringMatching(/ListOffsets.*\[OVERLOADED\]/));
  });

  it('reports a fenced --read-from node once and resumes when it returns', async () => {
    cluster.fence(3);
    cluster.hang(3);
    cluster.clientClock.after(20_000, () => {
      cluster.fenced.clear();
      cluster.unhang(3);
      cluster.changed();
    });
    expect(
      await runSimulated(cluster, consumeCommand, 'orders --partition 0 --read-from 3'),
    ).toEqual({
      code: 0,
      out: 'a\n',
      err: 'orders: waiting for node 3, which is fenced. Use --read-from nearest to read from another replica.\n',
    });
  });

  it.each(['--read-from 2', '--read-from 3 --level leader'])(
    'does not report a fenced node that is not being read: %s',
    async (choice) => {
      cluster.fence(3);
      const stop = new AbortController();
      cluster.clientClock.after(5_000, () => stop.abort());
      const line = `orders --partition 0 --follow ${choice}`;
      const result = await runSimulated(cluster, consumeCommand, line, { signal: stop.signal });
      expect(result).toMatchObject({ out: 'a\n', err: '' });
    },
  );
});

describe('reportOutages', () => {
  let cluster: FakeCluster;
  beforeEach(() => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
  });
  afterEach(() => cluster.close());

  /** Follows a topic for two minutes, during most of which `brokers` hang, and returns stderr. */
  async function stderrDuringOutage(...brokers: number[]): Promise<string> {
    const stop = new AbortController();
    for (const id of brokers) {
      cluster.clientClock.after(5_000, () => cluster.hang(id));
      cluster.clientClock.after(90_000, () => cluster.unhang(id));
    }
    cluster.clientClock.after(120_000, () => stop.abort());
    return (await runSimulated(cluster, consumeCommand, 'orders --follow', { signal: stop.signal }))
      .err;
  }

  it('reports the start and the end of an outage once each', async () => {
    expect(await stderrDuringOutage(1, 2, 3)).toMatch(
      /^no broker is reachable: broker b\d:\d+ did not respond to a metadata request \[CONNECTION_LOST\]; retrying\nreconnected to the cluster\n$/,
    );
  });

  it('reports nothing while one broker still responds', async () => {
    expect(await stderrDuringOutage(1, 2)).toBe('');
  });
});

describe('warningLogger', () => {
  it.each([
    ['prints a stall at a full broker', 'OVERLOADED', 'warning: waiting [OVERLOADED]\n'],
    ['omits a stall that the commands report themselves', 'LEADER_NOT_AVAILABLE', ''],
  ])('%s', async (_, cause, err) => {
    const stalling: Command = {
      ...consumeCommand,
      run: async (context) => {
        warningLogger(context).warn({ code: 'HIGHWATER_REQUEST_STALLED' }, `waiting [${cause}]`);
        return 0;
      },
    };
    expect(await runCaptured(stalling, 'orders')).toEqual({ code: 0, out: '', err });
  });
});
