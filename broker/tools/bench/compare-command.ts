/** `highwater bench compare`: shows two saved results together. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { type Command, exitCodes, UsageError } from '../../../client/cli/command.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { comparisonTable, describeDifferences } from './comparison.ts';
import { checkReportPath, reportPage } from './report.ts';
import { type BenchResult, resultFormat } from './result.ts';
import { describeRun, formatTable, resultTable } from './table.ts';

export const benchCompareCommand: Command = {
  positionals: ['<a.json>', '<b.json>'],
  options: [{ name: 'report', value: 'FILE', description: 'Also write an HTML report of both.' }],
  examples: ['highwater bench compare before.json after.json --report change.html'],
  run(context) {
    const { output, positionals } = context;
    const report = context.option('report');
    if (report !== undefined) checkReportPath(report);
    const [a, b] = positionals.map(readResult) as [BenchResult, BenchResult];
    const results = [
      { name: 'A', result: a },
      { name: 'B', result: b },
    ];
    const table = comparisonTable(a, b);
    const differences = describeDifferences(a, b);
    for (const [at, { name, result }] of results.entries())
      output.print(`${name}: ${positionals[at]}, from ${result.startedAt}. ${describeRun(result)}`);
    output.print(`\n${formatTable(table)}`);
    if (output.isJson) void output.write(`${JSON.stringify(table)}\n`);
    for (const { name, result } of results) {
      for (const warning of result.warnings) output.note(`Warning for ${name}: ${warning}`);
      for (const error of result.errors) output.note(`${name} is invalid: ${error}`);
    }
    for (const difference of differences) output.note(difference);
    if (report !== undefined) {
      writeFileSync(report, reportPage(results, table, differences));
      output.note(`Wrote the report to ${report}`);
    }
    return Promise.resolve(a.valid && b.valid ? exitCodes.ok : exitCodes.checkFailed);
  },
};

/** Renders the result once, which fails if anything that a report needs is missing. */
function readResult(path: string): BenchResult {
  if (!existsSync(path)) throw new UsageError(`${path} does not exist`);
  const text = readFileSync(path, 'utf8');
  try {
    const result = JSON.parse(text) as BenchResult;
    if (result.format !== resultFormat) throw new Error('its "format" is missing or unknown');
    reportPage([{ name: '', result }], resultTable(result));
    return result;
  } catch (caught) {
    const { message } = HighwaterError.from(caught);
    throw new UsageError(`${path} is not the output of "highwater bench --json": ${message}`);
  }
}
