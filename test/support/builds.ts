/** This build of Highwater, and the previous version, which `npm run install-optional` builds. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { programOf } from '../../bench/harness/baseline.ts';
import { connect, HighwaterError } from '../../client/index.ts';
import { builtCommand } from './built-command.ts';
import { toolsPath } from './conda.ts';
import { root } from './repository.ts';

/**
 * Version 0.2.0, from which a cluster must be able to upgrade. It is also the baseline of
 * `npm run suite -- floors`, so it must have the same benchmarks as this commit.
 */
export const previousCommit = '1886f2dd';

export interface Build {
  /** The sources of the chaos test's workloads, which use this build's client. */
  readonly workloadFolder: string;
  /** The `highwater` executable, to be run with `node`. */
  readonly command: string;
  readonly library: {
    readonly connect: typeof connect;
    readonly HighwaterError: typeof HighwaterError;
  };
}

export const thisBuild: Build = {
  workloadFolder: join(root, 'test/faults/chaos/workloads'),
  command: builtCommand,
  library: { connect, HighwaterError },
};

/** Undefined if it has not been built, or if the build is of another commit. */
export function previousVersion(): Build | undefined {
  const checkout = join(toolsPath, 'previous-version');
  if (!existsSync(join(checkout, 'dist/highwater-client'))) return undefined;
  const command = programOf(checkout);
  const head = spawnSync('git', ['rev-parse', 'HEAD'], { cwd: checkout, encoding: 'utf8' });
  if (!head.stdout.startsWith(previousCommit)) return undefined;
  const library = createRequire(command)(
    join(checkout, 'dist/highwater-client/index.js'),
  ) as unknown;
  const workloadFolder = join(checkout, 'test/chaos/workloads');
  return { workloadFolder, command, library: library as Build['library'] };
}
