/** Summarizes the acknowledged records that a lesson lost as ranges of offsets. */
import type { AcknowledgedRecord } from '../../lesson-messages.ts';

type Range = readonly [from: number, to: number];

/** Lost records with consecutive offsets. `offset` is that of the first. */
export interface LostRange extends Pick<AcknowledgedRecord, 'offset' | 'leaderEpoch' | 'acks'> {
  count: number;
}

/** Records without an offset, which were sent at `acks=none`, form one range. */
export function lostRanges(lost: readonly AcknowledgedRecord[]): LostRange[] {
  const sorted = lost.toSorted(
    (a, b) => (a.leaderEpoch ?? 0) - (b.leaderEpoch ?? 0) || (a.offset ?? 0) - (b.offset ?? 0),
  );
  const ranges: LostRange[] = [];
  for (const { offset, leaderEpoch, acks } of sorted) {
    const last = ranges.at(-1);
    const isNext =
      last?.leaderEpoch === leaderEpoch &&
      last.acks === acks &&
      (last.offset === null || last.offset + last.count === offset);
    if (isNext) last.count++;
    else ranges.push({ offset, leaderEpoch, acks, count: 1 });
  }
  return ranges;
}

/** Removes each lost offset once. It remains if a later leader acknowledged it for another record. */
export function withoutLost(
  acknowledged: readonly Range[],
  lost: readonly AcknowledgedRecord[],
): readonly Range[] {
  const pending = new Set(lost.flatMap(({ offset }) => offset ?? []).sort((a, b) => a - b));
  return acknowledged
    .flatMap(([from, to]) => {
      const gaps = [...pending].filter((offset) => offset >= from && offset < to);
      for (const offset of gaps) pending.delete(offset);
      return [...gaps, to].map((end, index): Range => [(gaps[index - 1] ?? from - 1) + 1, end]);
    })
    .filter(([from, to]) => to > from);
}
