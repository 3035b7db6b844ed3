/** `npm run -s bench -- <name> [options]` */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { describeDisk } from '../tools/bench/machine.ts';
import { checkReportPath, presentResult } from '../tools/bench/report.ts';
import { Run } from '../tools/bench/run.ts';
import { parseChoice } from '../tools/lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  UsageError,
} from '../tools/lib/command-line/command.ts';
import { runCommandLine } from '../tools/lib/command-line/command-line.ts';
import type { Bench } from './bench.ts';
import { clientsBench } from './clients/bench.ts';
import { compareBench } from './compare/bench.ts';
import { costsBench } from './costs/bench.ts';
import { failoverBench } from './floors/failover.ts';
import {
  consumeBench,
  partitionsBench,
  produceBench,
  replicateBench,
} from './floors/throughput.ts';
import { mirrorBench } from './mirror/bench.ts';
import { sustainedBench } from './sustained/bench.ts';
import { testClusterBench } from './test-cluster/bench.ts';
import { wideFetchBench } from './wide-fetch/bench.ts';

const benches: Readonly<Record<string, Bench>> = {
  compare: compareBench,
  clients: clientsBench,
  mirror: mirrorBench,
  'test-cluster': testClusterBench,
  costs: costsBench,
  'wide-fetch': wideFetchBench,
  sustained: sustainedBench,
  replicate: replicateBench,
  produce: produceBench,
  consume: consumeBench,
  failover: failoverBench,
  partitions: partitionsBench,
};
const resultsPath = 'bench/results';

function commandFor(name: string, bench: Bench): Command {
  const rows = {
    name: 'rows',
    value: 'A,B',
    description: `Only these of: ${bench.rows?.join(', ')}.`,
  };
  return {
    options: [
      { name: 'quick', description: 'Take fewer samples.' },
      ...(bench.rows ? [rows] : []),
      { name: 'scale', value: 'N', description: 'Shrink the load, as a smoke test.', default: '1' },
      { name: 'data', value: 'DIR', description: 'On a real disk.', default: resultsPath },
      { name: 'report', value: 'FILE', description: 'Also write an HTML report.' },
    ],
    examples: [`npm run -s bench -- ${name} --quick`],
    run: (context) => measure(context, name, bench),
  };
}

async function measure(context: CommandContext, name: string, bench: Bench): Promise<number> {
  const { rows: all = [] } = bench;
  const rows = context
    .option('rows')
    ?.split(',')
    .map((row) => parseChoice(row, '--rows', all));
  const scale = Number(context.option('scale'));
  if (!(scale > 0 && scale <= 1))
    throw new UsageError(`--scale ${scale}: expected above 0, up to 1`);
  checkReportPath(context.option('report'));
  const data = resolve(context.option('data') ?? resultsPath);
  for (const path of [data, resultsPath]) await mkdir(path, { recursive: true });
  const disk = await describeDisk(data);
  if (disk.isDiskInMemory)
    throw new UsageError(`${data} is in memory; choose a real disk with --data`);
  const { output } = context;
  const run = new Run(name, output, 'long');
  if (scale !== 1) run.invalid(`--scale ${scale} is only a smoke test`);
  const directory = await mkdtemp(join(data, 'run-'));
  const given = { run, scale, directory, rows: rows ?? all, isQuick: context.has('quick') };
  await using _ = { [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }) };
  const conditions = await bench.measure({ ...given, note: (text) => output.note(text) });
  const result = run.finish(
    { ...conditions, ...(rows && { Skipped: `all but ${rows.join()}` }) },
    disk,
  );
  const path = join(
    resultsPath,
    `${name}-${result.startedAt.slice(0, 19).replaceAll(':', '')}.json`,
  );
  await writeFile(path, JSON.stringify(result));
  output.note(`Saved the result in ${path}`);
  return await presentResult(context, result);
}

const commands = Object.entries(benches).map(([name, bench]) => ({
  name,
  summary: bench.purpose,
  load: () => Promise.resolve(commandFor(name, bench)),
}));
const { stdout: out, stderr: err, env: environment } = process;
const host = { out, err, environment, signal: new AbortController().signal };
process.exitCode = await runCommandLine(process.argv.slice(2), commands, host);
