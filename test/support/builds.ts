/** This build of Highwater, and the earlier ones that tests run beside it. `npm run tools` builds those. */
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { connect, HighwaterError } from '../../client/index.ts';
import { builtCommand } from './built-command.ts';
import { toolsPath } from './conda.ts';
import { root } from './repository.ts';

/** By the name of the directory that each is built in. */
export const earlierCommits = {
  /** 0.1.0, from which a cluster must be able to upgrade. */
  'previous-version': 'f197f852',
  /** For `npm run floors`. It must have the same benchmarks as this commit. */
  'floors-baseline': '552b01be',
} as const;

export interface Build {
  /** The checkout, with its sources. */
  readonly root: string;
  /** The `highwater` executable, to be run with `node`. */
  readonly command: string;
  readonly library: {
    readonly connect: typeof connect;
    readonly HighwaterError: typeof HighwaterError;
  };
}

export const thisBuild: Build = {
  root,
  command: builtCommand,
  library: { connect, HighwaterError },
};

/** Undefined if it has not been built. */
export function previousVersion(): Build | undefined {
  const checkout = join(toolsPath, 'previous-version');
  const command = join(checkout, 'dist/broker/cli/highwater.cjs');
  if (!existsSync(command)) return undefined;
  const library = createRequire(command)(join(checkout, 'dist/commonjs/client.cjs')) as unknown;
  return { root: checkout, command, library: library as Build['library'] };
}
