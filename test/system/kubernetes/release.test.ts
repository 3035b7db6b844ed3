/** Installs the Helm chart on real kubelets, and operates it as docs/operations/kubernetes.md says. */
import { describe, expect, it } from 'vitest';
import {
  clientsCommand,
  expectNothingLost,
  expectProgress,
} from '../../support/deployed-clients.ts';
import type { RecordedProcess } from '../../support/recorded-process.ts';
import { root } from '../../support/repository.ts';
import { guideCommands } from './chart.ts';
import { Kubernetes, patiently } from './kubernetes.ts';

describe('the Helm chart on real kubelets', () => {
  it('loses no record and fails no send through a rolling restart, a deleted pod, a new broker and a new volume', async (context) => {
    const release = await Release.install(
      await Kubernetes.start(context),
      'auth.usersSecretName=users,external.enabled=true,external.domain=streams.example.org',
    );
    expect(await release.highwater('cluster describe')).toMatch(
      /highwater-2\.highwater-nodes.*zone-/,
    );
    await release.highwater('acl grant shop all --topic "*"');
    await release.highwater('acl grant shop all --group "*"');
    const clients = [
      release.startClients('highwater.streams.svc.cluster.local:9092', 'inside'),
      release.startClients('highwater.streams.example.org:9095', 'outside'),
    ];
    await expectProgress(clients);
    const step = async (name: string, act: () => Promise<unknown>): Promise<void> => {
      await context.annotate(name);
      await act();
      await release.waitUntilHealthy();
      await expectProgress(clients);
    };

    await step('rolling restart', () =>
      release.run('kubectl rollout restart statefulset/highwater'),
    );
    await step("delete the leader's pod", async () => {
      const [partition] = await release.partitionsOf('inside');
      await release.deletePod((partition?.leader ?? 0) - 1, '--force');
    });
    await step('add a broker', async () => {
      // This also repeats the users job, which would end the clients' sessions if it set their password.
      await release.upgrade('--set replicas=4');
      await release.waitUntilHealthy();
      await release.highwater('cluster spread');
      expect((await release.partitionsOf('inside')).flatMap(({ isr }) => isr)).toContain(4);
    });
    await step('replace a volume', async () => {
      await release.loseVolume(2);
      await release.expectUnready(2, 'highwater cluster replace 3');
      await release.highwater('cluster replace 3');
    });

    for (const client of clients) await context.annotate(await expectNothingLost(client));
  });

  it('recovers a lost quorum in a held pod, while the bootstrap Service has no ready pod', async (context) => {
    const release = await Release.install(
      await Kubernetes.start(context),
      'readinessDelaySeconds=0',
    );
    await release.highwater('topic create kept');
    await Promise.all([release.loseVolume(1), release.loseVolume(2)]);

    await release.run(guideCommands('heldPods=[0]'));
    await release.expectUnready(0, 'held');
    await release.run(`${guideCommands('cluster recover').trim()} --accept-loss`);
    await release.run(guideCommands('heldPods=[]'));
    for (const ordinal of [1, 2]) {
      const command = `cluster voters add ${ordinal + 1}`;
      await release.expectUnready(ordinal, `highwater ${command}`);
      await release.highwater(command, ordinal);
    }

    await release.waitUntilHealthy();
    expect(await release.highwater('topic list')).toContain('kept');
  });
});

interface DescribedPartition {
  readonly leader: number;
  readonly isr: readonly number[];
}

/** The release `highwater` in the namespace `streams`. Pod N has node ID N + 1. */
class Release {
  readonly #kubernetes: Kubernetes;

  static async install(kubernetes: Kubernetes, values: string): Promise<Release> {
    await kubernetes.run(guideCommands('openssl req'));
    const install = guideCommands('helm install').replace(
      /helm install (.*) --set image\..*/,
      `kubectl create secret generic users --from-literal=shop=shop-secret
      helm install $1 --set resources.requests.cpu=100m,${values}`,
    );
    await kubernetes.run(install);
    const release = new Release(kubernetes);
    await release.waitUntilHealthy();
    return release;
  }

  private constructor(kubernetes: Kubernetes) {
    this.#kubernetes = kubernetes;
  }

  run(script: string): Promise<string> {
    return this.#kubernetes.run(script);
  }

  highwater(command: string, ordinal = 0): Promise<string> {
    return this.run(`kubectl exec highwater-${ordinal} -- highwater ${command}`);
  }

  async upgrade(flags: string): Promise<void> {
    await this.run(`helm upgrade highwater deploy/helm/highwater --reuse-values ${flags}`);
  }

  /** Waits until every pod is ready and up to date, and every replica is in sync. */
  async waitUntilHealthy(): Promise<void> {
    await this.run('kubectl rollout status statefulset/highwater --timeout 10m');
    await this.highwater('cluster health --wait');
  }

  async partitionsOf(topic: string): Promise<readonly DescribedPartition[]> {
    const described = await this.highwater(`topic describe ${topic} --json`);
    const lines = described.split('\n').filter((line) => line.startsWith('{"partition"'));
    return lines.map((line) => JSON.parse(line) as DescribedPartition);
  }

  /** Deletes a pod, and waits until its successor runs. */
  async deletePod(ordinal: number, flags = ''): Promise<void> {
    await this.run(`kubectl delete pod highwater-${ordinal} ${flags}`);
    await expect
      .poll(() => this.run(`kubectl get pod highwater-${ordinal}`), patiently)
      .toContain('Running');
  }

  async loseVolume(ordinal: number): Promise<void> {
    await this.run(`kubectl delete pvc data-highwater-${ordinal} --wait=false`);
    await this.deletePod(ordinal);
  }

  /** Waits until the pod logs `reason`, and checks that its readiness probe fails. */
  async expectUnready(ordinal: number, reason: string): Promise<void> {
    const pod = `highwater-${ordinal}`;
    await expect.poll(() => this.run(`kubectl logs ${pod}`), patiently).toContain(reason);
    const events = `kubectl get events --field-selector involvedObject.uid=$(kubectl get pod ${pod} -o jsonpath={.metadata.uid})`;
    await expect.poll(() => this.run(events), patiently).toMatch(/Readiness probe failed.* 503/);
    expect(await this.run(`kubectl get pod ${pod}`)).toContain('0/1');
  }

  startClients(broker: string, topic: string): RecordedProcess {
    return this.#kubernetes.spawn(
      `cd '${root}'; ${clientsCommand.join(' ')} ${broker} ${topic} shop shop-secret "$STATE/ca.crt"`,
    );
  }
}
