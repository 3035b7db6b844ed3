/** Parses the command line, runs one benchmark and prints its report. */
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import type { Bench, BenchContext } from './bench.ts';
import { readMachineFacts } from './machine.ts';
import { makeReport, renderReport } from './report.ts';

/**
 * Returns the exit code: 0 for a valid run, even if it missed goals, and 1 for an invalid run. If
 * the benchmark throws, no report is printed.
 */
export async function runBench(bench: Bench, options: BenchArguments): Promise<number> {
  const machine = await readMachineFacts(resolve(options.dataPath));
  const directories = await openDirectories(machine.dataPath);
  const invalid: string[] = [];
  const started = performance.now();
  const context: BenchContext = {
    isQuick: options.isQuick,
    progress(text) {
      const seconds = ((performance.now() - started) / 1000).toFixed(1).padStart(6);
      process.stderr.write(`${seconds} s  ${bench.name}: ${text}\n`);
    },
    freshDirectory: directories.make,
    invalid(reason) {
      invalid.push(reason);
      context.progress(`not valid: ${reason}`);
    },
  };
  try {
    const report = makeReport(bench, await bench.run(context), { machine, invalid });
    for (const reason of report.invalid) process.stderr.write(`not valid: ${reason}\n`);
    process.stdout.write(
      `${options.isJson ? JSON.stringify(report) : renderReport(bench, report)}\n`,
    );
    return report.valid ? 0 : 1;
  } finally {
    await directories.removeAll();
  }
}

/** Creates a temporary root for all data directories of one run. */
async function openDirectories(dataPath: string): Promise<{
  readonly make: (purpose: string) => Promise<string>;
  readonly removeAll: () => Promise<void>;
}> {
  const root = await mkdtemp(join(dataPath, 'run-'));
  let count = 0;
  return {
    async make(purpose) {
      const path = join(root, `${count++}-${purpose}`);
      await mkdir(path, { recursive: true });
      return path;
    },
    removeAll: () => rm(root, { recursive: true, force: true }),
  };
}

interface BenchArguments {
  readonly name: string | undefined;
  readonly isQuick: boolean;
  readonly isJson: boolean;
  readonly isHelp: boolean;
  /** Parent of the data directories. Must be on a real disk. */
  readonly dataPath: string;
}

const dataPathDefault = 'bench/results/data';

/** Parses the command line. Throws on an unknown option. */
export function parseBenchArguments(argv: readonly string[]): BenchArguments {
  const { values, positionals } = parseArgs({
    args: [...argv],
    allowPositionals: true,
    options: {
      quick: { type: 'boolean', default: false },
      json: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false, short: 'h' },
      data: { type: 'string', default: dataPathDefault },
    },
  });
  if (positionals.length > 1)
    throw new Error(`expected one benchmark name, got ${positionals.join(', ')}`);
  return {
    name: positionals[0],
    isQuick: values.quick,
    isJson: values.json,
    isHelp: values.help,
    dataPath: values.data,
  };
}
