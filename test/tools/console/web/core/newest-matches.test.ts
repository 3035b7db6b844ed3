import { expect, it } from 'vitest';
import type { RecordView } from '../../../../../tools/console/messages.ts';
import { NewestMatches } from '../../../../../tools/console/web/core/newest-matches.ts';

const page = (oldestMs: number, ...times: number[]) => ({
  oldestMs,
  records: times.map((timestamp) => ({ timestamp }) as RecordView),
});
const timesOf = ({ records }: NewestMatches) => records.map(({ timestamp }) => timestamp);

it('a backward search reads a partition until it can hold nothing newer than what is shown', () => {
  const matches = new NewestMatches();
  matches.extend(2);
  matches.add(0, page(10, 30, 20, 10));
  matches.add(1, page(40));
  expect([matches.needs(0), matches.needs(1)]).toEqual([false, true]);
  matches.add(1, page(22, 25));
  expect([timesOf(matches), matches.needs(1), matches.hasMore]).toEqual([[30, 25], false, true]);
  matches.extend(2);
  expect([timesOf(matches), matches.needs(1)]).toEqual([[30, 25, 20, 10], true]);
});

it("a backward search keeps a partition's order if its timestamps disagree", () => {
  const matches = new NewestMatches();
  matches.extend(5);
  matches.add(0, page(50, 10, 50));
  expect(timesOf(matches)).toEqual([10, 50]);
});
