/** Renders the Helm chart, and reads its pods the way a kubelet would. */
import { join } from 'node:path';
import type { TestContext } from 'vitest';
import { parseAllDocuments } from 'yaml';
import { invariant } from '../../../proto/model/invariant.ts';
import { runCommand } from '../../compat/toolchains.ts';
import { condaProgram } from '../../support/conda.ts';
import { readProjectFile, root } from '../../support/repository.ts';

export const chartPath = join(root, 'deploy/helm/highwater');
export const allFeatures = `--values=${join(import.meta.dirname, 'values.yaml')}`;

export interface Container {
  readonly command: readonly string[];
  readonly args: readonly string[];
  readonly env: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?:
      | { readonly fieldRef: { readonly fieldPath: string } }
      | { readonly configMapKeyRef: { readonly key: string } }
      | { readonly secretKeyRef: { readonly name: string; readonly key: string } };
  }[];
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[];
  readonly ports: readonly { readonly name: string; readonly containerPort: number }[];
  readonly readinessProbe: Probe;
  readonly livenessProbe: Probe;
}

export interface Probe {
  readonly initialDelaySeconds?: number;
  readonly httpGet: { readonly scheme: string; readonly port: string; readonly path: string };
}

/** The fields of a StatefulSet or Job that the tests use. */
export interface Workload {
  readonly replicas: number;
  readonly serviceName: string;
  readonly template: {
    readonly spec: {
      readonly containers: readonly [Container];
      readonly volumes: readonly {
        readonly name: string;
        readonly secret: { readonly secretName: string };
      }[];
    };
  };
}

export function skipWithoutTools(context: TestContext): void {
  context.skip(
    condaProgram('kubernetes', 'helm') === undefined,
    'run "npm run tools -- kubernetes" first',
  );
}

export function tool(name: 'helm' | 'kubectl' | 'kube-apiserver' | 'etcd'): string {
  const path = condaProgram('kubernetes', name);
  invariant(path !== undefined, `${name} is installed`);
  return path;
}

export function render(...flags: readonly string[]): Promise<string> {
  return runCommand(tool('helm'), [
    'template',
    'highwater',
    chartPath,
    '--namespace=streams',
    ...flags,
  ]);
}

export function findWorkload(manifests: string, kind: 'StatefulSet' | 'Job'): Workload {
  return (findObject(manifests, kind) as { readonly spec: Workload }).spec;
}

export function findConfigMap(manifests: string): Record<string, string> {
  return (findObject(manifests, 'ConfigMap') as { readonly data: Record<string, string> }).data;
}

function findObject(manifests: string, kind: string): unknown {
  const found = parseAllDocuments(manifests).find((document) => document.get('kind') === kind);
  invariant(found !== undefined, `the chart has a ${kind}`);
  return found.toJS();
}

/** Resolves references to the pod's fields, to Secrets, to the ConfigMap and to earlier variables. */
export function environmentOf(
  { env }: Container,
  fields: Readonly<Record<string, string>>,
  readSecret: (name: string, key: string) => string,
  configMap: Readonly<Record<string, string>>,
): Record<string, string> {
  const resolved: Record<string, string> = {};
  for (const { name, value = '', valueFrom } of env) {
    if (valueFrom === undefined)
      resolved[name] = value.replaceAll(
        /\$\((\w+)\)/g,
        (reference, other: string) => resolved[other] ?? reference,
      );
    else if ('fieldRef' in valueFrom) resolved[name] = fields[valueFrom.fieldRef.fieldPath] ?? '';
    else if ('configMapKeyRef' in valueFrom)
      resolved[name] = configMap[valueFrom.configMapKeyRef.key] ?? '';
    else resolved[name] = readSecret(valueFrom.secretKeyRef.name, valueFrom.secretKeyRef.key);
  }
  return resolved;
}

/** Writes ca.crt, tls.crt and tls.key with the commands in the guide. */
export async function createCertificates(directory: string): Promise<void> {
  const [, script = ''] =
    /```sh\n(.*?)```/s.exec(readProjectFile('docs/operations/kubernetes.md')) ?? [];
  await runCommand('sh', ['-euc', script], directory);
}
