import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { runCommand } from '../../compat/toolchains.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { allFeatures, chartPath, createCertificates, findWorkload, render } from './chart.ts';
import { installKubernetes, tool } from './programs.ts';

const insecure = 'tls.enabled=false,auth.enabled=false';
const nodePorts = 'external.enabled=true,external.domain=example.org,external.type=NodePort';
const variants = [
  [],
  [allFeatures],
  [`--set=replicas=1,controllers=1,${insecure}`],
  [
    `--set=${nodePorts},external.security=mtls,ipv6=true,scheduling.separateNodes=preferred`,
    '--set=tls.clientCaSecretName=clients,settings.console-client-auth=required',
    '--set=remoteStorage.url=s3://bucket/prefix?region=eu-west-1,remoteStorage.secretName=s3',
  ],
];

beforeEach(installKubernetes);

describe('the Helm chart', () => {
  it('passes helm lint', async () => {
    for (const flags of variants)
      expect(await runCommand(tool('helm'), ['lint', '--strict', chartPath, ...flags])).toContain(
        '0 chart(s) failed',
      );
  });

  it.each([
    ['replicas=0', 'replicas'],
    ['replica=3', 'replica'],
    ['controllers=2', 'controllers'],
    ['replicas=2', 'controllers (3) cannot exceed replicas (2)'],
    ['heldPods={3}', 'the pods are numbered 0 to 2'],
    ['fullnameOverride=1st', 'must start with a letter'],
    [`${insecure},networkPolicy.enabled=false`, 'anyone who reaches the peer port'],
    ['tls.enabled=false', 'auth.enabled requires tls.enabled'],
    [`${insecure},${nodePorts}`, 'external.enabled requires auth.enabled'],
    [`${insecure},tls.clientCaSecretName=clients`, 'require tls.enabled'],
    ['external.enabled=true', 'requires external.domain'],
    [`${nodePorts},external.firstNodePort=32766`, 'the last node port would be 32769'],
    [`${nodePorts},external.sourceRanges={10.0.0.0/8}`, 'cannot restrict a NodePort'],
    ['serviceMonitor.enabled=true', 'set serviceMonitor.secretName'],
    ['remoteStorage.url=file:///tmp', 'remoteStorage'],
    ['remoteStorage.secretName=s3', 'requires remoteStorage.url'],
    ['settings.sesion-ms=3000', 'sesion-ms'],
    ['settings.session-ms=1', 'session-ms'],
    ['settings.tls-ca=', 'tls-ca'],
    ['settings.oidc-issuer=me', 'must be set together'],
    ['settings.memory-bytes=2147483648', 'must be at least 2348Mi'],
    ['resources.limits.memory=1.5Gi', 'requests.memory cannot exceed'],
    ['storage.size=100Mi', 'must exceed 384Mi'],
    ['settings.shutdown-ms=90000', 'must outlast shutdown-ms'],
    ['extraEnv[0].name=HIGHWATER_TLS_CA', 'use settings'],
    [String.raw`podLabels.app\.kubernetes\.io/name=other`, 'selects the pods'],
  ])('fails to render with %s', async (values, reason) => {
    await expect(render(`--set=${values}`)).rejects.toHaveProperty(
      'stderr',
      expect.stringContaining(reason),
    );
  });

  it('does not restart pods when the replica count changes', async () => {
    const podsOf = async (replicas: number) =>
      findWorkload(await render(allFeatures, `--set=replicas=${replicas}`), 'StatefulSet').template;
    expect(await podsOf(9)).toEqual(await podsOf(3));
  });

  it('holds a pod without restarting the others or waiting for the users job', async () => {
    const held = await render(allFeatures, '--set=heldPods={0,2}');
    expect(findWorkload(held, 'StatefulSet')).toEqual(
      findWorkload(await render(allFeatures), 'StatefulSet'),
    );
    expect(held).not.toContain('kind: Job');
  });

  it('is accepted by kube-apiserver under strict validation and the restricted pod security standard', async () => {
    const { kubectl, create } = await startApiServer();
    await kubectl('create', 'namespace', 'streams');
    await kubectl('label', 'namespace', 'streams', 'pod-security.kubernetes.io/warn=restricted');
    await create(serviceMonitorDefinition);
    await kubectl('wait', '--for=condition=Established', 'crd', '--all');
    const check = (manifests: string) => create(manifests, '--dry-run=server');
    for (const flags of variants)
      expect(await check(await render(...flags))).toContain('statefulset.apps/highwater created');

    const valid = await render();
    await expect(check(valid.replace('periodSeconds', 'period'))).rejects.toThrow('unknown field');
    await expect(check(valid.replace('runAsUser: 1000', 'runAsUser: 0'))).rejects.toThrow(
      'PodSecurity',
    );
  });
});

/** Stands in for the Prometheus operator's definition, and accepts any spec. */
const serviceMonitorDefinition = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: servicemonitors.monitoring.coreos.com }
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: { kind: ServiceMonitor, plural: servicemonitors }
  versions:
    - name: v1
      served: true
      storage: true
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
`;

/** Runs etcd and kube-apiserver on loopback until the test ends. */
async function startApiServer() {
  const { root: cwd, dispose } = await scratch();
  onTestFinished(dispose);
  const start = (name: 'etcd' | 'kube-apiserver', flags: readonly string[]): void => {
    const child = spawn(tool(name), flags, { cwd, stdio: 'ignore' });
    const closed = once(child, 'close');
    onTestFinished(async () => {
      child.kill('SIGKILL');
      await closed;
    });
  };
  const [port, etcdPort, etcdPeerPort] = await freePorts(3);
  const etcd = `http://127.0.0.1:${etcdPort}`;
  await createCertificates(cwd);
  await writeFile(join(cwd, 'tokens'), 'secret,admin,1,system:masters\n');
  start('etcd', [
    `--listen-client-urls=${etcd}`,
    `--advertise-client-urls=${etcd}`,
    `--listen-peer-urls=http://127.0.0.1:${etcdPeerPort}`,
  ]);
  start('kube-apiserver', [
    `--etcd-servers=${etcd}`,
    `--secure-port=${port}`,
    '--bind-address=127.0.0.1',
    '--advertise-address=192.0.2.1',
    '--cert-dir=.',
    '--token-auth-file=tokens',
    '--service-cluster-ip-range=10.96.0.0/16',
    '--service-account-issuer=https://kubernetes.test',
    '--service-account-key-file=tls.crt',
    '--service-account-signing-key-file=tls.key',
  ]);
  const connection = [
    '--kubeconfig=/dev/null',
    '--cache-dir=cache',
    `--server=https://127.0.0.1:${port}`,
    '--token=secret',
    '--insecure-skip-tls-verify',
  ];
  const kubectl = (...args: string[]) => runCommand(tool('kubectl'), [...connection, ...args], cwd);
  await expect
    .poll(() => kubectl('get', '--raw=/readyz'), { interval: 1000, timeout: 120_000 })
    .toBe('ok');
  const create = async (manifests: string, ...flags: string[]): Promise<string> => {
    await writeFile(join(cwd, 'manifests.yaml'), manifests);
    return kubectl(
      'create',
      '--filename=manifests.yaml',
      '--validate=strict',
      '--warnings-as-errors',
      ...flags,
    );
  };
  return { kubectl, create };
}
