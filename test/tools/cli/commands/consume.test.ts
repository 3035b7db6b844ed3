import { Writable } from 'node:stream';
import { afterEach, describe, expect, it } from 'vitest';
import { consumeCommand } from '../../../../tools/cli/commands/consume.ts';
import { produceCommand } from '../../../../tools/cli/commands/produce.ts';
import { topicListCommand } from '../../../../tools/cli/commands/topic.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runSimulated } from '../../../client/support/run-command.ts';
import { simulatedNodes } from '../../../client/support/simulated-nodes.ts';

let cluster: FakeCluster | undefined;
afterEach(() => cluster?.close());

describe('highwater consume', () => {
  it('stops at --to, or at the end of the log if --to is beyond it', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    await runSimulated(cluster, produceCommand, 'orders', 'a\nb\nc\n');
    expect(await runSimulated(cluster, consumeCommand, 'orders --to 2')).toMatchObject({
      out: 'a\nb\n',
    });
    const { code, out } = await runSimulated(cluster, consumeCommand, 'orders --to 9');
    expect(out).toBe('a\nb\nc\n');
    expect(code).toBe(0);
  });

  it.each([
    ['--to latest -f', 'a\nb\n'],
    ['--to -1', 'a\n'],
    ['--to earliest', ''],
    ['--to time:2000', 'a\n'],
    ['--from -1 -p 0', 'b\n'],
  ])('prints the range %s', async (range, out) => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    await runSimulated(
      cluster,
      produceCommand,
      'orders --format ndjson',
      '{"value":"a","timestamp":1000}\n{"value":"b","timestamp":2000}',
    );
    expect(await runSimulated(cluster, consumeCommand, `orders ${range}`)).toMatchObject({
      code: 0,
      out,
    });
  });

  it('--group commits exactly the printed records, even within a batch', async () => {
    const nodes = await simulatedNodes();
    await nodes.run(nodes.admin.createTopic({ name: 'orders', partitions: 1 }));
    await runSimulated(nodes, produceCommand, 'orders', 'a\nb\nc\nd\ne\nf\n');
    for (const out of ['a\nb\n', 'c\nd\n', 'e\nf\n'])
      expect(await runSimulated(nodes, consumeCommand, 'orders -g billing -n 2')).toMatchObject({
        code: 0,
        out,
      });
    expect((await runSimulated(nodes, consumeCommand, 'ordrs -g billing')).err).toContain(
      'Did you mean "orders"?',
    );
    expect(await runSimulated(nodes, consumeCommand, 'orders -g billing --from -1h')).toMatchObject(
      { code: 2 },
    );
  });

  /** A stdout whose writes fail with `code`. */
  const failingSink = (code: string) =>
    new Writable({
      write: (_chunk, _encoding, done) =>
        done(Object.assign(new Error(`${code}: injected`), { code })),
    });

  it.each([
    ['consume', consumeCommand, 'orders'],
    ['consume --json', consumeCommand, 'orders --json'],
    ['topic list', topicListCommand, ''],
    ['--help', topicListCommand, '--help'],
  ])('%s fails when stdout hits ENOSPC, but succeeds on EPIPE', async (_, command, line) => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    await runSimulated(cluster, produceCommand, 'orders', 'a\n');
    const full = await runSimulated(cluster, command, line, { out: failingSink('ENOSPC') });
    expect(full.err).toMatch(/^highwater .*: cannot write to standard output: ENOSPC: injected\n$/);
    expect(full.code).toBe(1);
    const closed = await runSimulated(cluster, command, line, { out: failingSink('EPIPE') });
    expect(closed).toMatchObject({ code: 0, err: '' });
  });

  it('exits on an interrupt while stdout is blocked', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    await runSimulated(cluster, produceCommand, 'orders', 'a\n');
    const stop = new AbortController();
    cluster.clientClock.after(1_000, () => stop.abort());
    const host = {
      out: new Writable({ highWaterMark: 1, write: () => undefined }),
      signal: stop.signal,
    };
    expect(await runSimulated(cluster, consumeCommand, 'orders', host)).toMatchObject({
      code: 130,
      err: '',
    });
  });

  it.each([
    ['nosuch', 1, 'UNKNOWN_TOPIC'],
    ['orders --partition 7', 1, 'UNKNOWN_PARTITION'],
    ['orders --from never', 2, '--from "never"'],
    ['orders', 0, ''],
    ['orders --follow', 0, ''],
  ])('%s --max 0 prints no records and exits with %i', async (line, code, message) => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    await runSimulated(cluster, produceCommand, 'orders', 'a\n');
    const result = await runSimulated(cluster, consumeCommand, `${line} --max 0`);
    expect(result).toMatchObject({ code, out: '' });
    expect(result.err).toContain(message);
  });
});
