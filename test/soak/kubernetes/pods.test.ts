/** Runs the commands and environments of the deployment files as processes in network namespaces. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { readProjectFile } from '../../support/repository.ts';
import {
  allFeatures,
  createCertificates,
  environmentOf,
  findConfigMap,
  findWorkload,
  render,
  skipWithoutTools,
  type Workload,
} from './chart.ts';
import { type DnsView, ipOf, type Pod, PodNetwork } from './pod-network.ts';

const patiently = { interval: 1000, timeout: 120_000 };
/** How long CoreDNS may serve a pod's previous address. */
const dnsTtlMs = 30_000;
const domain = 'streams.svc.cluster.local';

describe("the chart's pods", () => {
  it('form a cluster, and fail no send while a rolling restart changes every IP address', async (context) => {
    skipWithoutTools(context);
    const network = await PodNetwork.create(context);
    const release = new Release(network, await render(allFeatures));
    await release.install();
    expect(await release.runUsersJob()).toContain('Set the password of user "shop"');
    expect(await release.runUsersJob()).toBe('');
    await release.exec(
      'highwater acl grant shop all --topic "*"; highwater acl grant shop all --group "*"',
    );
    const login = ['shop', 'shop secret', '/run/tls/ca.crt'];
    const clients = [
      startClients(network, 'inside', `highwater.${domain}:9092`, login),
      startClients(network, 'outside', 'highwater.streams.example.org:9095', login),
    ];
    await expectProgress(clients);

    // Pod 1 takes the address that pod 2 had. The other old addresses go silent.
    for (const [ordinal, host] of [
      [3, 23],
      [2, 22],
      [1, 12],
      [0, 20],
    ] as const) {
      await release.restart(ordinal, host);
      await expectProgress(clients);
    }

    for (const client of clients) {
      expect(await client.stop()).toBe(0);
      await context.annotate(client.output.match(/.* records, slowest .*/g)?.join('\n') ?? '');
    }
    const description = await release.exec(
      'highwater cluster health --wait; highwater cluster describe',
    );
    expect(description).toMatch(/highwater-3\.highwater-nodes.*zone-0/);
  });

  it('get a lost vote back, and recover a lost quorum in a held pod, without the bootstrap Service', async (context) => {
    skipWithoutTools(context);
    const values = [allFeatures, '--set=replicas=3'];
    const release = new Release(await PodNetwork.create(context), await render(...values));
    await release.install();
    await release.exec('highwater topic create kept');
    release.emptyBootstrapService();

    await release.recreate([2], { losesVolume: true });
    await release.expectUnready(2, 'highwater cluster replace 3');
    await release.exec('highwater cluster replace 3; highwater cluster health --wait');

    await release.recreate([1, 2], { losesVolume: true });
    release.configMap = findConfigMap(await render(...values, '--set=heldPods={0}'));
    await release.recreate([0]);
    await release.expectUnready(0, 'held');
    await release.exec('highwater cluster recover --data /var/lib/highwater/data --accept-loss');
    release.configMap = findConfigMap(await render(...values));
    await release.recreate([0]);
    for (const ordinal of [1, 2]) {
      const command = `highwater cluster voters add ${ordinal + 1}`;
      await release.expectUnready(ordinal, command);
      await release.exec(command);
    }
    expect(await release.exec('highwater cluster health --wait; highwater topic list')).toContain(
      'kept',
    );
  });
});

interface ComposeService {
  readonly hostname: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly ports: readonly string[];
}

describe("the Compose file's services", () => {
  it('serve clients in their network, and on the host through the published ports', async (context) => {
    const network = await PodNetwork.create(context);
    const compose = parse(readProjectFile('deploy/compose.yaml'), { merge: true }) as {
      readonly services: Record<string, ComposeService>;
    };
    const services = Object.values(compose.services).map((service, index) => ({
      service,
      host: 10 + index,
    }));
    network.publish(
      'inside',
      services.map(({ service, host }) => `${ipOf(host)} ${service.hostname}`),
    );
    for (const { service, host } of services)
      network.start({
        host,
        view: 'inside',
        command: ['highwater', 'server'],
        env: { ...service.environment, HIGHWATER_DATA: '/var/lib/highwater' },
        mounts: { '/var/lib/highwater': service.hostname },
      });
    for (const { host } of services)
      await expect
        .poll(() => network.probe(`http://${ipOf(host)}:9094/readyz`), patiently)
        .toBeDefined();
    const published = services.flatMap(({ service, host }) =>
      service.ports.map((mapping) => `${mapping}:${ipOf(host)}`),
    );
    const clients = [
      startClients(network, 'inside', 'node-1:9092'),
      startClients(network, 'outside', '127.0.0.1:9092', [], published),
    ];
    await expectProgress(clients);
    for (const client of clients) expect(await client.stop()).toBe(0);
  });
});

function startClients(
  network: PodNetwork,
  view: DnsView,
  broker: string,
  login: readonly string[] = [],
  publishedPorts: readonly string[] = [],
): Pod {
  return network.start({
    host: view === 'inside' ? 30 : 31,
    view,
    command: [
      'node',
      '--import=tsx',
      'test/soak/kubernetes/clients-process.ts',
      broker,
      view,
      ...login,
    ],
    env: { TMPDIR: '/run/tmp', PUBLISHED_PORTS: publishedPorts.join() },
    mounts: { '/run/tls': 'highwater-tls', '/run/tmp': `${view}-tmp` },
  });
}

/** Waits until each client has written to every partition again. */
async function expectProgress(pods: readonly Pod[]): Promise<void> {
  await Promise.all(
    pods.map(async (pod) => {
      const start = pod.output.length;
      const hasSent = (client: string) => pod.output.includes(`${client} sent`, start);
      await expect
        .poll(() => pod.child.exitCode ?? ['highwater', 'kafkajs'].every(hasSent), patiently)
        .not.toBe(false);
      expect(pod.child.exitCode).toBeNull();
    }),
  );
}

/** Plays the StatefulSet controller, the kubelets and DNS for the rendered chart. */
class Release {
  configMap: Record<string, string>;
  readonly #network: PodNetwork;
  readonly #statefulSet: Workload;
  readonly #job: Workload;
  readonly #hosts: number[];
  #pods: Pod[] = [];
  #nextCommandHost = 40;
  #bootstrapName = 'highwater';

  constructor(network: PodNetwork, manifests: string) {
    this.#network = network;
    this.#statefulSet = findWorkload(manifests, 'StatefulSet');
    this.configMap = findConfigMap(manifests);
    this.#job = findWorkload(manifests, 'Job');
    this.#hosts = Array.from({ length: this.#statefulSet.replicas }, (_, ordinal) => 10 + ordinal);
  }

  async install(): Promise<void> {
    await createCertificates(this.#network.volume('highwater-tls'));
    writeFileSync(this.#secretPath('highwater-admin', 'password'), 'admin secret');
    writeFileSync(this.#secretPath('users', 'shop'), 'shop secret');
    writeFileSync(this.#secretPath('tokens', 'tokens'), 'token reader read');
    this.#pods = this.#hosts.map((host, ordinal) => this.#start(this.#statefulSet, ordinal, host));
    // A pod's name resolves only after it has started.
    for (const host of this.#hosts) await this.#waitFor('livenessProbe', host);
    this.#publish();
    for (const host of this.#hosts) await this.#waitFor('readinessProbe', host);
  }

  async restart(ordinal: number, host: number): Promise<void> {
    expect(await this.#pods[ordinal]?.stop()).toBe(0);
    this.#hosts[ordinal] = host;
    this.#pods[ordinal] = this.#start(this.#statefulSet, ordinal, host);
    void sleep(dnsTtlMs).then(() => this.#publish());
    const [{ readinessProbe }] = this.#statefulSet.template.spec.containers;
    await sleep(1000 * (readinessProbe.initialDelaySeconds ?? 0));
    await this.#waitFor('readinessProbe', host);
  }

  /** Deletes pods, and waits until their successors are alive. */
  async recreate(ordinals: readonly number[], { losesVolume = false } = {}): Promise<void> {
    for (const ordinal of ordinals) expect(await this.#pods[ordinal]?.stop()).toBe(0);
    for (const ordinal of ordinals) {
      if (losesVolume)
        rmSync(join(this.#network.volume(`data-${ordinal}`), 'data'), { recursive: true });
      const host = this.#nextCommandHost++;
      this.#hosts[ordinal] = host;
      this.#publish();
      this.#pods[ordinal] = this.#start(this.#statefulSet, ordinal, host);
      await this.#waitFor('livenessProbe', host);
    }
  }

  /** Waits until the pod logs `reason`, and checks that its readiness probe fails. */
  async expectUnready(ordinal: number, reason: string): Promise<void> {
    await expect.poll(() => this.#pods[ordinal]?.output, patiently).toContain(reason);
    const url = `https://${ipOf(this.#hosts[ordinal] ?? 0)}:9094/readyz`;
    await expect(this.#network.probe(url)).rejects.toThrow('503');
  }

  /** Makes the bootstrap Service useless, as it is while no pod is ready. */
  emptyBootstrapService(): void {
    this.#bootstrapName = 'unused';
    this.#publish();
  }

  runUsersJob(): Promise<string> {
    return this.#run(this.#job);
  }

  /** Like `kubectl exec`, runs a script with the first pod's environment. */
  exec(script: string): Promise<string> {
    return this.#run(this.#statefulSet, ['sh', '-euc', script]);
  }

  async #run(workload: Workload, command?: readonly string[]): Promise<string> {
    const pod = this.#start(workload, 0, this.#nextCommandHost++, command);
    expect(await pod.exited).toBe(0);
    return pod.output;
  }

  #start({ template }: Workload, ordinal: number, host: number, command?: readonly string[]): Pod {
    const [container] = template.spec.containers;
    const fields = {
      'metadata.name': `highwater-${ordinal}`,
      'spec.nodeName': `worker-${ordinal}.example.org`,
      "metadata.labels['topology.kubernetes.io/zone']": `zone-${ordinal % 3}`,
    };
    const volumeOf = (name: string) =>
      template.spec.volumes.find((volume) => volume.name === name)?.secret.secretName ??
      `${name}-${ordinal}`;
    return this.#network.start({
      host,
      view: 'inside',
      command: command ?? [...container.command, ...container.args],
      env: environmentOf(
        container,
        fields,
        (name, key) => readFileSync(this.#secretPath(name, key), 'utf8'),
        this.configMap,
      ),
      mounts: Object.fromEntries(
        container.volumeMounts.map(({ name, mountPath }) => [mountPath, volumeOf(name)]),
      ),
    });
  }

  async #waitFor(probe: 'livenessProbe' | 'readinessProbe', host: number): Promise<void> {
    const [container] = this.#statefulSet.template.spec.containers;
    const { scheme, port, path } = container[probe].httpGet;
    const number = container.ports.find(({ name }) => name === port)?.containerPort;
    await expect
      .poll(() => this.#network.probe(`${scheme}://${ipOf(host)}:${number}${path}`), patiently)
      .toBeDefined();
  }

  /** A Service's name resolves to its pods, since there is no proxy or load balancer. */
  #publish(): void {
    const records = (podDomain: string, serviceDomain: string) =>
      this.#hosts.map(
        (host, ordinal) =>
          `${ipOf(host)} highwater-${ordinal}.${podDomain} ${this.#bootstrapName}.${serviceDomain}`,
      );
    this.#network.publish('inside', records(`${this.#statefulSet.serviceName}.${domain}`, domain));
    this.#network.publish('outside', records('streams.example.org', 'streams.example.org'));
  }

  #secretPath(name: string, key: string): string {
    return join(this.#network.volume(name), key);
  }
}
