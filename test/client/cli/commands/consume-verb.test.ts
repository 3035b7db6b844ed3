import { Writable } from 'node:stream';
import { afterEach, expect, it } from 'vitest';
import { consumeCommand } from '../../../../client/cli/commands/consume.ts';
import { produceCommand } from '../../../../client/cli/commands/produce.ts';
import { topicListCommand } from '../../../../client/cli/commands/topic.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { runTyped } from '../../support/run-typed.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('without --follow the end is the end, also where --to is behind it', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  await runTyped(cluster, produceCommand, 'orders', 'a\nb\nc\n');
  expect(await runTyped(cluster, consumeCommand, 'orders --to 2')).toMatchObject({ out: 'a\nb\n' });
  const { code, out } = await runTyped(cluster, consumeCommand, 'orders --to 9');
  expect(out).toBe('a\nb\nc\n');
  expect(code).toBe(0);
});

/** Standard output that takes nothing. */
const refusing = (code: string) =>
  new Writable({
    write: (_chunk, _encoding, done) => done(Object.assign(new Error(`${code}: said`), { code })),
  });

it.each([
  ['consume', consumeCommand, 'orders'],
  ['consume --json', consumeCommand, 'orders --json'],
  ['topic list', topicListCommand, ''],
  ['--help', topicListCommand, '--help'],
])(
  '%s fails where a full disk takes no results, not where the reader has left',
  async (_, verb, line) => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    await runTyped(cluster, produceCommand, 'orders', 'a\n');
    const full = await runTyped(cluster, verb, line, { out: refusing('ENOSPC') });
    expect(full.err).toMatch(/^highwater .*: the results could not be written: ENOSPC: said\n$/);
    expect(full.code).toBe(1);
    const left = await runTyped(cluster, verb, line, { out: refusing('EPIPE') });
    expect(left).toMatchObject({ code: 0, err: '' });
  },
);

it('an interrupt ends it while nobody reads what it prints', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  await runTyped(cluster, produceCommand, 'orders', 'a\n');
  const stop = new AbortController();
  cluster.clientClock.after(1_000, () => stop.abort());
  const given = {
    out: new Writable({ highWaterMark: 1, write: () => undefined }),
    signal: stop.signal,
  };
  expect(await runTyped(cluster, consumeCommand, 'orders', given)).toMatchObject({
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
])('%s --max 0 prints no record, and ends with %i', async (line, code, said) => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  await runTyped(cluster, produceCommand, 'orders', 'a\n');
  const typed = await runTyped(cluster, consumeCommand, `${line} --max 0`);
  expect(typed).toMatchObject({ code, out: '' });
  expect(typed.err).toContain(said);
});
