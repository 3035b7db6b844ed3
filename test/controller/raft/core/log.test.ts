import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { isUpToDate, type LogEntry, LogView } from '../../../../controller/raft/core/log.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { logIndex, term as makeTerm } from '../../../../proto/model/offset.ts';

function entry(index: number, term: number): LogEntry {
  return { index: logIndex(index), term: makeTerm(term), body: { kind: 'noop' } };
}

const start = { index: logIndex(0), term: makeTerm(0) };

/** Random log operations. Terms only increase. */
const operation = fc.oneof(
  fc.record({ kind: fc.constant('append' as const), count: fc.integer({ min: 1, max: 4 }) }),
  fc.record({ kind: fc.constant('truncate' as const), from: fc.nat(20) }),
  fc.record({ kind: fc.constant('trim' as const), to: fc.nat(20) }),
);

describe('LogView', () => {
  it('behaves like a plain array and leaves earlier views unchanged', async () => {
    await fc.assert(
      fc.property(fc.array(operation, { maxLength: 30 }), (operations) => {
        let log = LogView.from(start, []);
        let plain: LogEntry[] = [];
        let base = 0;
        let term = 1;
        const past: { readonly log: LogView; readonly plain: readonly LogEntry[] }[] = [];
        for (const op of operations) {
          if (op.kind === 'append') {
            const added = Array.from({ length: op.count }, (_, at) =>
              entry(log.lastIndex + at + 1, term),
            );
            log = log.append(added);
            plain = [...plain, ...added];
          } else if (op.kind === 'truncate') {
            const from = Math.max(base + 1, op.from);
            log = log.truncateFrom(logIndex(from));
            plain = plain.filter(({ index }) => index < from);
            term++;
          } else {
            const to = Math.min(op.to, log.lastIndex);
            log = log.compactTo(logIndex(to));
            plain = plain.filter(({ index }) => index > to);
            base = Math.max(base, to);
          }
          past.push({ log, plain });
        }
        for (const moment of past) {
          const { lastIndex } = moment.log;
          const first = logIndex(moment.log.base.index + 1);
          expect(lastIndex < first ? [] : moment.log.between(first, lastIndex)).toEqual(
            moment.plain,
          );
        }
      }),
    );
  });

  it('lastWithTerm finds the last entry at or below a term, or the base', () => {
    const log = LogView.from(
      start,
      [1, 1, 2, 4, 4].map((term, at) => entry(at + 1, term)),
    );
    const found = (index: number, term: number) =>
      log.lastWithTerm(logIndex(index), makeTerm(term)).index;
    expect([found(5, 4), found(5, 3), found(4, 1), found(9, 9), found(3, 0)]).toEqual([
      5, 3, 2, 5, 0,
    ]);
  });

  it('batchFrom respects the byte limit but returns at least one entry', () => {
    const log = LogView.from(start, [entry(1, 1), entry(2, 1), entry(3, 1)]);
    expect(log.batchFrom(logIndex(1), 1)).toHaveLength(1);
    expect(log.batchFrom(logIndex(1), 64)).toHaveLength(2);
    expect(log.batchFrom(logIndex(4), 64)).toHaveLength(0);
  });

  it('batchFrom returns no more entries than a message may contain', () => {
    const limit = limits.maxRepeatedElements;
    const entries = Array.from({ length: limit + 2 }, (_, at) => entry(at + 1, 1));
    const log = LogView.from(start, entries);
    expect(log.batchFrom(logIndex(2), Number.POSITIVE_INFINITY)).toHaveLength(limit);
    expect(log.batchFrom(logIndex(limit + 2), Number.POSITIVE_INFINITY)).toHaveLength(1);
  });
});

describe('isUpToDate', () => {
  it('compares the last term first, then the last index', () => {
    const at = (term: number, index: number) => ({ term: makeTerm(term), index: logIndex(index) });
    expect(isUpToDate(at(2, 1), at(1, 9))).toBe(true);
    expect(isUpToDate(at(1, 9), at(2, 1))).toBe(false);
    expect(isUpToDate(at(2, 5), at(2, 5))).toBe(true);
    expect(isUpToDate(at(2, 4), at(2, 5))).toBe(false);
  });
});
