/** `npm run tools -- [environment…]`: installs the programs of optional tests, by default all. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { condaEnvironments, toolsPath } from './conda.ts';

const known = new Map<string, readonly string[]>(Object.entries(condaEnvironments));
const requested = process.argv.slice(2);

function fail(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}

for (const name of requested.length > 0 ? requested : known.keys()) {
  const packages =
    known.get(name) ?? fail(`usage: npm run tools -- [${[...known.keys()].join('] [')}]`);
  const prefix = join(toolsPath, name);
  const options = [
    '--yes',
    '--quiet',
    '--prefix',
    prefix,
    '--override-channels',
    '--channel',
    'conda-forge',
  ];
  const { error, status } = spawnSync('micromamba', ['create', ...options, ...packages], {
    stdio: 'inherit',
  });
  if (error !== undefined)
    fail('cannot run micromamba; install it from https://mamba.readthedocs.io');
  if (status !== 0) fail(`could not install ${packages.join(', ')}`);
  process.stdout.write(`Installed ${packages.join(', ')} in ${prefix}.\n`);
}
