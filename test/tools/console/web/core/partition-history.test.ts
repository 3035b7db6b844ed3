import { describe, expect, it } from 'vitest';
import {
  createHistory,
  recordHistory,
} from '../../../../../tools/console/web/core/partition-history.ts';
import { buildState, message, orders, row, snapshot } from './feed-fixtures.ts';

describe('web console partition history', () => {
  const bills = { ...orders, handle: 2, name: 'bills' };

  it('keeps the history of a topic that the server renumbers after a reconnect', () => {
    const history = createHistory();
    recordHistory(history, buildState(snapshot), undefined);
    const again = {
      isFull: true,
      topics: [
        { ...bills, handle: 1 },
        { ...orders, handle: 2 },
      ],
    };
    const partitions = [row, { ...row, topic: 2, leader: 2 }];
    recordHistory(history, buildState(snapshot, message({ ...again, partitions })), undefined);
    const leaders = (name: string) => history.periods.get(name)?.map(({ leader }) => leader);
    expect([leaders('orders/0'), leaders('bills/0')]).toEqual([[1, 2], [1]]);
  });

  it('records lag only for current replicas', () => {
    const history = createHistory();
    const moved = message({ partitions: [{ ...row, replicas: [1, 2], isr: [1, 2] }] });
    recordHistory(history, buildState(snapshot, moved), undefined);
    const [gap] = history.lag.get('orders/0') ?? [];
    expect(gap?.storedBehind).toEqual(
      new Map([
        [1, 0],
        [2, 20],
      ]),
    );
  });

  it('drops the history of a deleted topic', () => {
    const history = createHistory();
    const both = [snapshot, message({ topics: [bills], partitions: [{ ...row, topic: 2 }] })];
    recordHistory(history, buildState(...both), undefined);
    history.scales.set('orders/0', 20);
    recordHistory(history, buildState(...both, message({ deletedTopics: [1] })), undefined);
    expect(history.scales.size).toBe(0);
    expect([...history.lag.keys(), ...history.periods.keys()]).toEqual(['bills/0', 'bills/0']);
  });

  it('drops future samples when the node clock goes backwards', () => {
    const history = createHistory();
    recordHistory(history, buildState(message({ ...snapshot, timestampMs: 10_000 })), undefined);
    recordHistory(history, buildState(message({ ...snapshot, timestampMs: 1_000 })), undefined);
    expect(history.periods.get('orders/0')?.map(({ fromMs }) => fromMs)).toEqual([1_000]);
    expect(history.lag.get('orders/0')?.map(({ timestampMs }) => timestampMs)).toEqual([1_000]);
  });
});
