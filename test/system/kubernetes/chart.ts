/** Renders the Helm chart. */
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { invariant } from '../../../proto/model/invariant.ts';
import { runCommand } from '../../compat/toolchains.ts';
import { readProjectFile, root } from '../../support/repository.ts';
import { tool } from './programs.ts';

export const chartPath = join(root, 'deploy/helm/highwater');
export const allFeatures = `--values=${join(import.meta.dirname, 'values.yaml')}`;

export function render(...flags: readonly string[]): Promise<string> {
  return runCommand(tool('helm'), [
    'template',
    'highwater',
    chartPath,
    '--namespace=streams',
    ...flags,
  ]);
}

/** Returns the `spec` of the chart's only object of this kind. */
export function findWorkload(manifests: string, kind: string): { readonly template: unknown } {
  const found = parseAllDocuments(manifests).find((document) => document.get('kind') === kind);
  invariant(found !== undefined, `the chart has a ${kind}`);
  return (found.toJS() as { readonly spec: { readonly template: unknown } }).spec;
}

/** Returns the shell commands of the guide's code block that contains `text`. */
export function guideCommands(text: string): string {
  const blocks = readProjectFile('docs/operations/kubernetes.md').matchAll(/```sh\n(.*?)```/gs);
  const commands = Array.from(blocks, ([, block = '']) => block).find((block) =>
    block.includes(text),
  );
  invariant(commands !== undefined, `the guide has commands with "${text}"`);
  return commands;
}

/** Writes ca.crt, tls.crt and tls.key with the commands in the guide. */
export async function createCertificates(directory: string): Promise<void> {
  await runCommand('sh', ['-euc', guideCommands('openssl req')], directory);
}
