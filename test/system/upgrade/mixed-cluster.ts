/** A cluster of real processes in which each node can run another build. */
import { writeFileSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'vitest';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { recoveryTimeoutMs } from '../../faults/chaos/faults/fault.ts';
import { operator } from '../../faults/chaos/logins.ts';
import { type Build, previousVersion } from '../../support/builds.ts';
import { RecordedProcess } from '../../support/recorded-process.ts';

export const newLevel = featureLevels.maxFeatureLevel;
export const oldLevel = newLevel - 1;

/** Skips the test if the previous version has not been built. */
export function requirePreviousVersion({ skip }: TestContext): Build {
  return previousVersion() ?? skip('run "npm run install-optional -- previous-version" first');
}

/** Writes a program that runs the executable that `useBuild` has chosen for the node. */
export function writeLauncher(directory: string): string {
  const program = join(directory, 'launcher.cjs');
  const id = "process.argv[process.argv.indexOf('--node-id') + 1]";
  writeFileSync(program, `require('./build-' + ${id} + '.cjs');`);
  return program;
}

/** Starts one node for each build. */
export async function startMixedCluster(
  builds: readonly Build[],
  settings: (directory: string) => Readonly<Record<string, string>>,
): Promise<ProcessCluster> {
  const directory = await mkdtemp(join(tmpdir(), 'highwater-upgrade-'));
  const program = writeLauncher(directory);
  for (const [index, build] of builds.entries()) useBuild({ directory }, index + 1, build);
  const chosen = settings(directory);
  const password = 'super-user' in chosen && { HIGHWATER_SUPER_USER_PASSWORD: operator.password };
  return ProcessCluster.start({
    nodes: builds.length,
    directory,
    program,
    settings: chosen,
    environment: { ...process.env, ...password },
    readyMs: recoveryTimeoutMs,
  });
}

/** Takes effect at the node's next start. */
export function useBuild(
  { directory }: Pick<ProcessCluster, 'directory'>,
  node: number,
  { command }: Build,
): void {
  writeFileSync(join(directory, `build-${node}.cjs`), `require(${JSON.stringify(command)});`);
}

/** Starts a build's `highwater` command as the super-user. The arguments are separated by spaces. */
export function startCommand(
  { command }: Build,
  { brokers }: ProcessCluster,
  line: string,
): RecordedProcess {
  return new RecordedProcess(process.execPath, [command, ...line.split(' ')], {
    ...process.env,
    HIGHWATER_BROKERS: brokers.join(','),
    HIGHWATER_USER: operator.user,
    HIGHWATER_PASSWORD: operator.password,
  });
}
