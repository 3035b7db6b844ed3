import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { benchCompareCommand } from '../../../tools/bench/compare-command.ts';
import { runCaptured } from '../../client/support/run-command.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { resultOf, rowOf, sampleOf } from './results.ts';

async function compare(...results: readonly unknown[]) {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  const [a = '', b = '', report = ''] = ['a.json', 'b.json', 'r.html'].map((name) =>
    join(root, name),
  );
  await writeFile(a, JSON.stringify(results[0]));
  await writeFile(b, JSON.stringify(results[1]));
  const ran = await runCaptured(benchCompareCommand, a, b, '--report', report);
  return { ...ran, html: await readFile(report, 'utf8').catch(() => '') };
}

const rounds = (...rates: number[]) => rates.map((rate) => sampleOf(rate));
const before = resultOf(
  rowOf({ acks: 'leader' }, ...rounds(90, 100, 110)),
  rowOf({ acks: 'all' }, ...rounds(40, 50, 60)),
);

describe('highwater bench compare', () => {
  it('pairs the rows of the same scenario, and says when a change is within the noise', async () => {
    const after = resultOf(
      rowOf({ acks: 'all' }, ...rounds(99, 100, 101)),
      rowOf({ acks: 'semi-sync' }, ...rounds(70)),
      rowOf({ acks: 'leader' }, ...rounds(80, 90, 100)),
    );
    const { code, out, html } = await compare(before, after);
    expect(code).toBe(0);
    expect(out).toMatch(/^acks=leader: per_s +100 +90 +-10% \(within range\)/m);
    expect(out).toMatch(/^acks=all: per_s +50 +100 +\+100%$/m);
    expect(out).toMatch(/^acks=semi-sync: per_s +– +70 +–/m);
    expect(html).toContain('acks=semi-sync: per_s');
  });

  it('pairs runs that differ in a fixed setting, and names it', async () => {
    const after = resultOf(rowOf({ acks: 'all', partitions: 1 }, ...rounds(25)));
    const { out, err } = await compare(before, after);
    expect(out).toMatch(/^acks=all: per_s +50 +25 +-50%/m);
    expect(err).toMatch(/^The runs differ: A has 6 partitions, and B has 1 partition.\nWrote/);
  });

  it('compares what a cut-off lost, and not its rate', async () => {
    const losing = (lost: number) => resultOf(rowOf({ fault: 'cut-off' }, sampleOf(7, { lost })));
    const { out } = await compare(losing(1_000), losing(4));
    expect(out).toMatch(/^lost +1,000 +4 +-99.6% \(no range\)$/m);
    expect(out).not.toContain('per_s');
  });

  it('says so if no rows can be paired', async () => {
    const { err } = await compare(before, resultOf(rowOf({ acks: 'none' }, ...rounds(25))));
    expect(err).toContain('The runs have no row in common.');
  });

  it('exits with 4 if a run is invalid, and escapes its error in the report', async () => {
    const { code, err, html } = await compare(before, {
      ...before,
      valid: false,
      errors: ['<b>lost'],
    });
    expect([code, err]).toEqual([4, expect.stringContaining('B is invalid: <b>lost')]);
    expect(html).toContain('B is invalid: &#60;b&#62;lost');
  });

  it.each([null, { bench: 'compare' }, { ...before, rows: [{}] }])(
    'refuses other JSON (%#)',
    async (other) => {
      const { code, err } = await compare(before, other);
      expect([code, err]).toEqual([2, expect.stringContaining('b.json is not the output of')]);
    },
  );
});
