/** Installs the programs of these tests on first use, below `node_modules/.cache`. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { TestContext } from 'vitest';
import { runCommand } from '../../compat/toolchains.ts';
import { condaProgram, toolsPath } from '../../support/conda.ts';
import { root } from '../../support/repository.ts';

const kubernetesPath = join(toolsPath, 'kubernetes');
const containerdPath = join(toolsPath, 'containerd');

export function tool(name: 'helm' | 'kubectl' | 'kube-apiserver' | 'etcd'): string {
  return join(kubernetesPath, 'bin', name);
}

/** Installs Helm, Kubernetes, etcd and CoreDNS, or skips the test if it cannot. */
export async function installKubernetes(context: TestContext): Promise<void> {
  if (condaProgram('kubernetes', 'kubelet') !== undefined) return;
  context.skip(
    process.platform !== 'linux' || !succeeds('micromamba --version'),
    'needs Linux and micromamba, which installs Kubernetes; see https://mamba.readthedocs.io',
  );
  await runCommand('npm', ['run', '-s', 'install-optional', '--', 'kubernetes'], root);
}

/**
 * Installs everything that a cluster with kubelets needs, or skips the test if it cannot run here.
 * Returns the environment in which the programs are found.
 */
export async function installCluster(context: TestContext): Promise<Record<string, string>> {
  context.skip(
    !succeeds('unshare --net --mount --pid --cgroup --fork true && test -w /sys/fs/cgroup'),
    'needs root on Linux, with the right to create namespaces and cgroups',
  );
  await installKubernetes(context);
  if (!existsSync(containerdPath)) {
    context.skip(!succeeds('apt-get --version'), 'needs Debian or Ubuntu, for containerd');
    await runCommand(join(import.meta.dirname, 'cluster/install.sh'), [containerdPath]);
  }
  const machine = (await runCommand('uname', ['-m'])).trim();
  const unpacked = (...paths: string[]) => paths.map((path) => join(containerdPath, path));
  return {
    PATH: [
      dirname(process.execPath),
      join(kubernetesPath, 'bin'),
      ...unpacked('usr/bin', 'usr/sbin', 'bin'),
      '/usr/sbin:/usr/bin:/sbin:/bin',
    ].join(':'),
    LD_LIBRARY_PATH: unpacked(`usr/lib/${machine}-linux-gnu`, `lib/${machine}-linux-gnu`).join(':'),
    CNI_PATH: join(kubernetesPath, 'lib/cni'),
  };
}

function succeeds(script: string): boolean {
  return spawnSync('sh', ['-c', script]).status === 0;
}
