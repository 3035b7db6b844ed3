/**
 * `highwater bench failover|compare`: benches that start clusters and peers of their own. They live in the
 * repository and not in the package; from a clone they run, elsewhere they say where they are.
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

export const benchFailoverVerb: Command = repositoryBench('failover');
export const benchCompareVerb: Command = repositoryBench('compare');

function repositoryBench(name: 'failover' | 'compare'): Command {
  return {
    options: [
      { name: 'quick', description: 'Fewer samples, the same figures.' },
      { name: 'data', value: 'DIR', description: 'Where the data goes: a real disk.' },
    ],
    examples: [`highwater bench ${name} --quick`],
    run: (input) => runBench(name, input),
  };
}

async function runBench(name: string, input: CommandContext): Promise<number> {
  if (!existsSync(packagePath('bench/main.ts')))
    throw new UsageError(
      `bench ${name} is part of the repository and not of the package: clone it, then npm ci && npm run bench -- ${name}`,
    );
  if (!existsSync(packagePath('node_modules/tsx/package.json')))
    throw new UsageError(`bench ${name} needs what the repository is developed with: npm ci`);
  const data = input.option('data');
  const argv = [
    ...['--import', 'tsx', 'bench/main.ts', name],
    ...(input.has('quick') ? ['--quick'] : []),
    ...(input.output.isJson ? ['--json'] : []),
    ...(data === undefined ? [] : ['--data', data]),
  ];
  const child = spawn(process.execPath, argv, { cwd: packagePath('.'), stdio: 'inherit' });
  const [code] = (await once(child, 'exit')) as [number | null];
  return code ?? exitCodes.interrupted;
}
