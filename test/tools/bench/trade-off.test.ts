import { describe, expect, it } from 'vitest';
import { concludeTradeOff, tradeOffPanels, tradeOffTable } from '../../../tools/bench/trade-off.ts';
import type { NetworkPreset } from '../../../tools/testing/network.ts';
import { resultOf, rowOf, sampleOf } from './results.ts';

/** The rows of one network. The lists have the figures of leader, semi-sync and all. */
function rowsOn(network: NetworkPreset, awaited: number[], lost: number[], noise = 0.02) {
  const rounds = (rate = 0) => [1 - noise, 1, 1 + noise].map((share) => sampleOf(share * rate));
  return (['leader', 'semi-sync', 'all'] as const).flatMap((acks, at) => [
    rowOf({ network, acks, workload: 'awaited', windowBytes: 0 }, ...rounds(awaited[at])),
    rowOf({ network, acks }, ...rounds(90_000)),
    rowOf({ network, acks, fault: 'cut-off' }, sampleOf(1, { lost: lost[at] ?? 0 })),
  ]);
}

const near = rowsOn('local', [5_000, 5_050, 5_000], [0, 0, 0]);
const far = rowsOn('remote-replica', [7_000, 1_250, 250], [1_234, 0, 0]);

describe('the conclusion of the default benchmark', () => {
  it('recommends a level for payments and one for clicks, with the measured gain and loss', () => {
    expect(concludeTradeOff(resultOf(...near, ...far)).slice(0, 2)).toEqual([
      'For payments, choose `all`: it waits for every in-sync replica, and lost no acknowledged record in 1 cut-off of the leader. If that is too slow, choose `semi-sync`, which waits only for a majority: it lost none either, and was 5 times as fast as `all` for awaited writes on remote-replica.',
      'For click events that you can afford to lose, choose `leader`: it was 5.6 times as fast as `semi-sync` for awaited writes on remote-replica, but it lost up to 1,234 acknowledged records in a cut-off.',
    ]);
  });

  it('does not recommend a weaker level that was no faster', () => {
    const [payments, clicks] = concludeTradeOff(resultOf(...near));
    expect(payments).not.toContain('semi-sync');
    expect(clicks).toMatch(
      /choose `semi-sync`: `leader` was not measurably faster, and it can lose/,
    );
  });

  it.each([
    ['the replicas are at no distance', near],
    ['enough records are in flight', far],
    ['both followers are equally near', rowsOn('zones', [7_000, 2_000, 2_000], [])],
    ['the rounds vary more', rowsOn('remote-replica', [1_200, 1_000, 250], [], 0.4)],
    ['one round says nothing', rowsOn('remote-replica', [7_000, 1_250, 250], [], 0)],
  ])('sees no measurable difference where %s', (reason, rows) => {
    expect(concludeTradeOff(resultOf(...rows)).join('\n')).toMatch(
      new RegExp(`no measurable difference[^.]*, because ${reason}`),
    );
  });

  it('does not cite or show a cut-off in which even leader lost nothing', () => {
    expect(concludeTradeOff(resultOf(...near))[0]).not.toContain('cut-off');
    const { rows } = tradeOffTable(resultOf(...near, ...far));
    expect(rows.map((row) => row.at(-1))).toEqual(['–', '–', '–', '1,234', '0', '0']);
  });

  it('claims a gain from noisy rounds only if it is larger than their noise', () => {
    const clicks = (leader: number) =>
      concludeTradeOff(resultOf(...rowsOn('zones', [leader, 1_000, 1_000], [5], 0.2)))[1];
    expect(clicks(1_800)).toMatch(/too uneven to say whether `leader` is faster/);
    expect(clicks(5_000)).toMatch(/choose `leader`: it was 5 times as fast/);
  });

  it('says nothing about speed if the machine was busy', () => {
    const result = resultOf(...far);
    expect(concludeTradeOff({ ...result, machine: { ...result.machine, busyShare: 1 } })).toEqual([
      expect.stringMatching(/^The machine was busy.* no advice on speed\.$/),
      'For payments, choose `all`: it waits for every in-sync replica, and lost no acknowledged record in 1 cut-off of the leader.',
    ]);
  });

  it('does not call the levels alike if the weakest and the strongest differ', () => {
    const text = concludeTradeOff(resultOf(...rowsOn('local', [1_180, 1_090, 1_000], []))).join();
    expect(text).toContain(
      'awaited writes show no measurable difference between `leader` and `semi',
    );
    expect(text).not.toContain('awaited writes show no measurable difference between the levels');
  });

  it('compares only the levels that Kafka has', () => {
    const kafka = far
      .filter(({ scenario }) => scenario.acks !== 'semi-sync')
      .map((row) => ({ ...row, scenario: { ...row.scenario, cluster: 'Kafka' } }));
    const ties = concludeTradeOff(resultOf(...far, ...kafka));
    expect(ties.filter((sentence) => sentence.startsWith('On Kafka'))).toEqual([
      expect.stringContaining(
        'pipelined writes show no measurable difference between `leader` and `all`',
      ),
    ]);
  });

  it('is left out if the run is invalid, or lacks a level', () => {
    expect(concludeTradeOff({ ...resultOf(...far), valid: false })).toEqual([]);
    expect(concludeTradeOff(resultOf(...far.slice(3)))).toEqual([]);
  });
});

it('the picture of the trade-off has one colour for each level', () => {
  const bars = tradeOffPanels(resultOf(...near, ...far)).flatMap((panel) => panel.bars);
  expect(new Set(bars.map(({ label, color }) => `${label} ${color}`)).size).toBe(3);
  expect(new Set(bars.map(({ color }) => color)).size).toBe(3);
});
