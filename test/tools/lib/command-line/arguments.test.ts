import { afterEach, describe, expect, it } from 'vitest';
import { consumeCommand } from '../../../../tools/cli/commands/consume.ts';
import { groupResetCommand } from '../../../../tools/cli/commands/group.ts';
import { parsePosition, parseTimestamp } from '../../../../tools/lib/command-line/arguments.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runSimulated } from '../../../client/support/run-command.ts';

let cluster: FakeCluster | undefined;
afterEach(() => cluster?.close());

describe('parseTimestamp', () => {
  it.each([
    ['2026-01-31T12:00:00Z', Date.UTC(2026, 0, 31, 12)],
    ['2026-01-31 12:00:00.5+02:00', Date.UTC(2026, 0, 31, 10, 0, 0, 500)],
    ['2026-01-31T12:00+0200', Date.UTC(2026, 0, 31, 10)],
    ['2026-01-31', Date.UTC(2026, 0, 31)],
  ])('parses %s', (text, ms) => {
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
  ])('rejects "%s"', (text) => {
    expect(parseTimestamp(text)).toBeUndefined();
  });

  it('makes consume and group reset reject a malformed position instead of reading it as a date', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const read = await runSimulated(cluster, consumeCommand, 'orders --from latest-10');
    expect(read).toMatchObject({ code: 2, out: '' });
    const moved = await runSimulated(
      cluster,
      groupResetCommand,
      'billing orders --to time:latest-10',
    );
    expect(moved).toMatchObject({ code: 2, out: '' });
    expect(cluster.commits).toEqual([]);
  });
});

describe('parsePosition', () => {
  it.each([
    ['latest', 'latest'],
    ['12', { offset: 12n }],
    ['-10', { last: 10 }],
    ['last:10', { last: 10 }],
    ['-1m30s', { timestamp: 10_000 }],
    ['-1w', { timestamp: 0 }],
    ['time:5', { timestamp: 5 }],
    ['1970-01-02', { timestamp: 86_400_000 }],
    ['1h', undefined],
    ['-1M', undefined],
    ['-1h30', undefined],
  ])('reads %s as %o', (text, position) => {
    expect(parsePosition(text, 100_000)).toEqual(position);
  });
});
