/** The programs from conda-forge that optional tests use. `npm run install-optional` installs them. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The packages of each environment. */
export const condaEnvironments = {
  s3: ['seaweedfs'],
  kubernetes: [
    ...['server', 'node', 'client'].map((part) => `kubernetes-${part}=1.34`),
    'kubernetes-helm',
    'etcd',
    'coredns',
    'cni-plugins',
  ],
} as const;

/** The install directory, which checkouts can share through TEST_TOOLS. */
export const toolsPath =
  process.env['TEST_TOOLS'] ??
  fileURLToPath(new URL('../../node_modules/.cache/tools', import.meta.url));

/** The path of a program, or undefined if its environment is not installed. */
export function condaProgram(
  environment: keyof typeof condaEnvironments,
  name: string,
): string | undefined {
  const path = join(toolsPath, environment, 'bin', name);
  return existsSync(path) ? path : undefined;
}
