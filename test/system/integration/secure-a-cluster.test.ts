import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { runCommand } from '../../compat/toolchains.ts';

it('the commands of "Secure a cluster" lead to a service that sees only its own topic', {
  timeout: 180_000,
}, async () => {
  const folder = await mkdtemp(join(tmpdir(), 'highwater-guide-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const guide = await readFile(packagePath('docs/operations/secure-a-cluster.md'), 'utf8');
  const [clients = '', peers, http] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const script = [
    `export XDG_CONFIG_HOME=$PWD/config PATH=$PWD:$PATH HIGHWATER_LISTEN=${clients} HIGHWATER_PEER_LISTEN=${peers} HIGHWATER_QUORUM=1@${peers} HIGHWATER_HTTP_LISTEN=${http}`,
    `ln -s '${packagePath('dist/tools/cli/highwater.cjs')}' highwater`,
    `trap 'kill $!; wait' EXIT`,
    ...Array.from(guide.matchAll(/```sh\n(.*?)```/gs), ([, commands]) => `echo STEP\n${commands}`),
  ]
    .join('\n')
    .replaceAll('127.0.0.1:9092', clients);
  const lastStep = (await runCommand('bash', ['-ec', script], folder)).split('STEP').at(-1);
  expect(lastStep).toContain('shop.orders');
  expect(lastStep).not.toContain('wages');
  expect(await readFile(join(folder, 'node.log'), 'utf8')).not.toMatch(/[\da-f]{48}/);
});
