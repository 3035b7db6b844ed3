/** A real Kubernetes cluster of four workers, in private namespaces. See the scripts in `cluster/`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, type TestContext } from 'vitest';
import { runCommand } from '../../compat/toolchains.ts';
import { RecordedProcess } from '../../support/recorded-process.ts';
import { root } from '../../support/repository.ts';
import { installCluster } from './programs.ts';

export const patiently = { interval: 2_000, timeout: 300_000 };

const scripts = join(import.meta.dirname, 'cluster');
const evidencePath = join(root, 'test-results/kubernetes');

export class Kubernetes {
  /** The working directory of commands. It has the cluster's files, and a link to `deploy`. */
  readonly #directory: string;
  readonly #environment: Readonly<Record<string, string>>;
  readonly #controlPlanePid: string;

  /** The cluster lasts until the test ends. If the test fails, its logs are kept in `test-results`. */
  static async start(context: TestContext): Promise<Kubernetes> {
    const programs = await installCluster(context);
    const directory = await mkdtemp(join(tmpdir(), 'highwater-kubernetes-'));
    await runCommand(join(scripts, 'make-image.sh'), [join(directory, 'images.tar')], root);
    await symlink(join(root, 'deploy'), join(directory, 'deploy'));
    const env = {
      ...programs,
      HOME: directory,
      STATE: directory,
      KUBECONFIG: join(directory, 'kubeconfig'),
    };
    const cluster = spawn(join(scripts, 'run.sh'), { env, stdio: ['pipe', 'pipe', 'inherit'] });
    const closed = once(cluster, 'close');
    const [pid] = (await once(cluster.stdout, 'data')) as [Buffer];
    const kubernetes = new Kubernetes(directory, env, pid.toString().trim());
    context.onTestFinished(async ({ task }) => {
      try {
        if (task.result?.state === 'fail') await kubernetes.#keepEvidence();
      } finally {
        cluster.stdin.end();
        await closed;
        await rm(directory, { recursive: true });
      }
    });
    await expect
      .poll(() => kubernetes.run('kubectl get nodes | grep -cw Ready'), patiently)
      .toBe('4\n');
    return kubernetes;
  }

  private constructor(
    directory: string,
    environment: Readonly<Record<string, string>>,
    controlPlanePid: string,
  ) {
    this.#directory = directory;
    this.#environment = environment;
    this.#controlPlanePid = controlPlanePid;
  }

  /** Starts a shell script where it reaches the API server, the cluster's DNS, Services and pods. */
  spawn(script: string): RecordedProcess {
    const namespaces = `/proc/${this.#controlPlanePid}/ns`;
    return new RecordedProcess(
      'nsenter',
      [
        `--net=${namespaces}/net`,
        `--mount=${namespaces}/mnt`,
        `--pid=${namespaces}/pid_for_children`,
        ...['sh', '-euc', `cd "$STATE"\n${script}`],
      ],
      this.#environment,
    );
  }

  /** Runs such a script, and returns its output. Rejects if one of its commands fails. */
  run(script: string): Promise<string> {
    return this.spawn(script).succeeded();
  }

  async #keepEvidence(): Promise<void> {
    await this.spawn(`
      kubectl get pods,pvc,events --output wide >logs/objects.txt 2>&1 || true
      for worker in worker-?; do cp -rL $worker/log/pods logs/$worker-pods; done`).exited;
    await rm(evidencePath, { recursive: true, force: true });
    await cp(join(this.#directory, 'logs'), evidencePath, { recursive: true });
    process.stderr.write(`The logs of Kubernetes and its pods are in ${evidencePath}\n`);
  }
}
