/** `npm run install-optional -- [environment…]`: installs the programs of optional tests, by default all. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { previousCommit } from './builds.ts';
import { condaEnvironments, toolsPath } from './conda.ts';
import { root } from './repository.ts';
import { runtimeVersions } from './runtimes.ts';

const known = new Map<string, readonly string[]>(Object.entries(condaEnvironments));
const runtimes = new Map(Object.entries(runtimeVersions));
const names = [...known.keys(), ...runtimes.keys(), 'previous-version'];
const requested = process.argv.slice(2);

function fail(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}

function installFromConda(prefix: string, packages: readonly string[]): void {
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
}

function installFromNpm(prefix: string, name: string, version: string): void {
  mkdirSync(prefix, { recursive: true });
  // The install script moves the program from the package for this platform into place.
  const manifest = {
    private: true,
    dependencies: { [name]: version },
    allowScripts: { [name]: true },
  };
  writeFileSync(join(prefix, 'package.json'), JSON.stringify(manifest));
  const options = ['--prefix', prefix, '--no-audit', '--no-fund'];
  if (spawnSync('npm', ['install', ...options], { cwd: prefix, stdio: 'inherit' }).status !== 0)
    fail(`could not install ${name}@${version} from npm`);
}

function buildCommit(prefix: string, commit: string): void {
  const succeeds = (command: string, ...args: string[]): boolean =>
    spawnSync(command, args, { cwd: prefix, stdio: 'inherit' }).status === 0;
  rmSync(prefix, { recursive: true, force: true });
  mkdirSync(prefix, { recursive: true });
  const isCheckedOut =
    succeeds('git', 'clone', '--quiet', '--no-checkout', root, '.') &&
    succeeds('git', 'checkout', '--quiet', '--detach', commit);
  if (!isCheckedOut)
    fail(`could not check out ${commit}; in a shallow clone, run "git fetch --unshallow"`);
  if (!succeeds('npm', 'ci', '--no-audit', '--no-fund') || !succeeds('npm', 'run', '-s', 'compile'))
    fail(`could not build ${commit} in ${prefix}`);
}

for (const name of requested.length > 0 ? requested : names) {
  const prefix = join(toolsPath, name);
  const version = runtimes.get(name);
  if (version !== undefined) installFromNpm(prefix, name, version);
  else if (name === 'previous-version') buildCommit(prefix, previousCommit);
  else
    installFromConda(
      prefix,
      known.get(name) ?? fail(`usage: npm run install-optional -- [${names.join('] [')}]`),
    );
  process.stdout.write(`Installed ${name} in ${prefix}.\n`);
}
