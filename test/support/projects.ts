/** Packs this repository's packages, and uses them in projects outside it. */
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { packagePath } from '../../proto/runtime/node/package-files.ts';

interface Outcome {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Packs folders that are already compiled, and returns the paths of their tarballs. */
export async function packInto(destination: string, folders: readonly string[]): Promise<string[]> {
  const out = await npm(destination, ['pack', '--ignore-scripts', ...folders.map(packagePath)]);
  return out
    .trim()
    .split('\n')
    .map((name) => join(destination, name));
}

/** Creates the project if it does not exist. */
export async function installInto(project: string, args: readonly string[]): Promise<void> {
  mkdirSync(project, { recursive: true });
  const manifest = join(project, 'package.json');
  if (!existsSync(manifest)) writeFileSync(manifest, '{ "private": true }\n');
  await npm(project, [
    'install',
    '--prefer-offline',
    '--no-audit',
    '--no-fund',
    '--ignore-scripts',
    ...args,
  ]);
}

export function runIn(
  cwd: string,
  program: string,
  args: readonly string[],
  input = '',
): Promise<Outcome> {
  // With the VITEST variables, a nested vitest would act as a worker of this one.
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('VITEST'));
  const env = { ...Object.fromEntries(inherited), NO_COLOR: '1', NODE_OPTIONS: '' };
  return new Promise((resolve) => {
    const child = execFile(program, args, { cwd, env, timeout: 250_000 }, (_error, out, err) =>
      resolve({ code: child.exitCode ?? -1, out, err }),
    );
    child.stdin?.end(input);
  });
}

async function npm(cwd: string, args: readonly string[]): Promise<string> {
  const { code, out, err } = await runIn(cwd, 'npm', [...args, '--loglevel=error']);
  if (code !== 0) throw new Error(`npm ${args.join(' ')} failed: ${out}${err}`);
  return out;
}
