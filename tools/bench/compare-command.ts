/** `highwater bench compare`: shows two saved results together. */
import { existsSync, readFileSync } from 'node:fs';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Command, exitCodes, UsageError } from '../lib/command-line/command.ts';
import { comparisonTable, describeDifferences } from './comparison.ts';
import { checkReportPath, comparisonPage, reportPage, writeReport } from './report.ts';
import { type BenchResult, resultFormat } from './result.ts';
import { formatTable } from './table.ts';

export const benchCompareCommand: Command = {
  positionals: ['<a.json>', '<b.json>'],
  options: [{ name: 'report', value: 'FILE', description: 'Also write an HTML report of both.' }],
  examples: ['highwater bench compare before.json after.json --report change.html'],
  run(context) {
    const { output, positionals } = context;
    checkReportPath(context.option('report'));
    const [A, B] = positionals.map(readResult) as [BenchResult, BenchResult];
    const table = comparisonTable(A, B);
    const notes = Object.entries({ A, B }).flatMap(([name, { warnings, errors }]) => [
      ...warnings.map((warning) => `Warning for ${name}: ${warning}`),
      ...errors.map((error) => `${name} is invalid: ${error}`),
    ]);
    notes.push(...describeDifferences(A, B));
    if (table.rows.every(([, a, b]) => a === '–' || b === '–'))
      notes.push('The runs have no row in common. Measure both with the same lists of settings.');
    output.print(
      `A: ${positionals[0]}, from ${A.startedAt}\nB: ${positionals[1]}, from ${B.startedAt}`,
    );
    output.print(`\n${formatTable(table)}`);
    if (output.isJson) void output.write(`${JSON.stringify(table)}\n`);
    for (const note of notes) output.note(note);
    writeReport(context, () => comparisonPage({ A, B }, table, notes));
    return Promise.resolve(A.valid && B.valid ? exitCodes.ok : exitCodes.checkFailed);
  },
};

/** Renders the result once, which fails if anything that a report needs is missing. */
export function readResult(path: string): BenchResult {
  if (!existsSync(path)) throw new UsageError(`${path} does not exist`);
  const text = readFileSync(path, 'utf8');
  try {
    const result = JSON.parse(text) as BenchResult;
    if ((result.format as string) !== resultFormat)
      throw new Error(`its "format" is not "${resultFormat}". If it is from 0.1.0, measure again`);
    reportPage(result);
    return result;
  } catch (caught) {
    const { message } = HighwaterError.from(caught);
    throw new UsageError(`${path} is not the output of "highwater bench --json": ${message}`);
  }
}
