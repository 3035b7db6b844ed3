/**
 * `highwater bench failover` and `highwater bench compare`. These benchmarks start their own
 * clusters and are not shipped in the package, so they only run from a clone of the repository.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../client/cli/command.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';

export const benchFailoverCommand: Command = repositoryBench('failover');
export const benchCompareCommand: Command = repositoryBench('compare');

function repositoryBench(name: 'failover' | 'compare'): Command {
  return {
    options: [
      { name: 'quick', description: 'Take fewer samples of each measurement.' },
      { name: 'data', value: 'DIR', description: 'Directory for benchmark data. Use a real disk.' },
    ],
    examples: [`highwater bench ${name} --quick`],
    run: (context) => runBench(name, context),
  };
}

async function runBench(name: string, context: CommandContext): Promise<number> {
  if (!existsSync(packagePath('bench/main.ts')))
    throw new UsageError(
      `bench ${name} is not included in the package. Clone the repository and run "npm ci && npm run bench -- ${name}".`,
    );
  if (!existsSync(packagePath('node_modules/tsx/package.json')))
    throw new UsageError(`bench ${name} needs the development dependencies. Run "npm ci".`);
  const data = context.option('data');
  const argv = [
    ...['--import', 'tsx', 'bench/main.ts', name],
    ...(context.has('quick') ? ['--quick'] : []),
    ...(context.output.isJson ? ['--json'] : []),
    ...(data === undefined ? [] : ['--data', data]),
  ];
  const child = spawn(process.execPath, argv, { cwd: packagePath('.'), stdio: 'inherit' });
  const [code] = (await once(child, 'exit')) as [number | null];
  return code ?? exitCodes.interrupted;
}
