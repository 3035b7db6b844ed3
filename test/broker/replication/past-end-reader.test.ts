/** A reader that asks for what lies behind the end of the log. */
import { expect, it } from 'vitest';
import { decideRead } from '../../../broker/replication/core/reading.ts';
import { offset } from '../../../proto/model/offset.ts';
import { readerOf, room } from '../api/reader-of.ts';
import { leadingNode2 } from '../partitions/table-of-node2.ts';
import { leaderOfOne } from './one-leader.ts';

it('is told so once its leader has its lease again, though nothing is written', async () => {
  const { driver, commit } = await leaderOfOne();
  await commit();
  const beyond = { offset: offset(5), position: undefined, token: undefined };
  driver.step({ kind: 'lease', isHeld: false });
  expect(decideRead(driver.state, beyond)).toMatchObject({ kind: 'wait' });
  const verdicts: unknown[] = [];
  driver.onceChanged(() => verdicts.push(decideRead(driver.state, beyond)));
  driver.step({ kind: 'lease', isHeld: true });
  expect(verdicts).toMatchObject([{ kind: 'refused', code: 'OFFSET_OUT_OF_RANGE' }]);
});

it('is not told so by a leader that stood still: another one may have written there', async () => {
  const { driver, stall } = await leadingNode2();
  const step = () => readerOf(driver, { offset: offset(5) }).step(room);
  expect(step()).toMatchObject({ part: { failure: { code: 'OFFSET_OUT_OF_RANGE' } } });
  stall();
  expect(step()).toEqual({ kind: 'wait', isBehind: true });
});

it('is not told so by a leader that has handed over, until that is taken back', async () => {
  const { driver, handOver } = await leadingNode2();
  const step = () => readerOf(driver, { offset: offset(5) }).step(room);
  await handOver();
  expect(step()).toEqual({ kind: 'wait', isBehind: true });
  const woken: unknown[] = [];
  driver.onceChanged(() => woken.push(step()));
  driver.step({ kind: 'hand-over-cancelled' });
  expect(woken).toMatchObject([{ part: { failure: { code: 'OFFSET_OUT_OF_RANGE' } } }]);
});
