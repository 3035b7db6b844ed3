import { afterEach, expect, it } from 'vitest';
import { parseTimestamp } from '../../../client/cli/arguments.ts';
import { consumeCommand } from '../../../client/cli/commands/consume.ts';
import { groupResetCommand } from '../../../client/cli/commands/group.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { runTyped } from '../support/run-typed.ts';

let cluster: FakeCluster | undefined;
afterEach(() => cluster?.close());

it.each([
  ['2026-01-31T12:00:00Z', Date.UTC(2026, 0, 31, 12)],
  ['2026-01-31 12:00:00.5+02:00', Date.UTC(2026, 0, 31, 10, 0, 0, 500)],
  ['2026-01-31T12:00+0200', Date.UTC(2026, 0, 31, 10)],
  ['2026-01-31', Date.UTC(2026, 0, 31)],
])('%s is a time', (text, ms) => {
  expect(parseTimestamp(text)).toBe(ms);
});

it.each([
  'last:10',
  'latest-10',
  '1.5',
  '01.02.2026',
  '2026-02-31',
  '2026-13-01',
  '',
  '1969-01-01',
])('%s is none, though something could be made of it', (text) => {
  expect(parseTimestamp(text)).toBeUndefined();
});

it('a place that is mistyped is told, and not taken for a day of 2001', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const read = await runTyped(cluster, consumeCommand, 'orders --from last:10');
  expect(read).toMatchObject({ code: 2, out: '' });
  const moved = await runTyped(cluster, groupResetCommand, 'billing orders --to time:latest-10');
  expect(moved).toMatchObject({ code: 2, out: '' });
  expect(cluster.commits).toEqual([]);
});
