/** A process cluster whose nodes each have a file system of their own, and a client, for the length of a test. */
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, type TestContext } from 'vitest';
import { type Client, connect } from '../../client/index.ts';
import { builtCommand } from '../support/built-command.ts';
import { ProcessCluster, type ProcessNode } from '../support/process-cluster.ts';
import { type FileSystemKind, LoopDisk, whyNoDisk } from './loop-disk.ts';

export interface DiskStage {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly diskOf: (node: ProcessNode) => LoopDisk;
}

/** One node for each of the kinds. All of it goes in reverse order when the test ends, also by its timeout. */
export async function diskStage(
  { skip, onTestFinished }: TestContext,
  kinds: readonly FileSystemKind[],
  settings: Readonly<Record<string, string>> = {},
): Promise<DiskStage> {
  const lack = kinds.map(whyNoDisk).find((reason) => reason !== undefined);
  if (lack !== undefined) skip(lack);
  const directory = await mkdtemp(join(tmpdir(), 'highwater-'));
  onTestFinished(() => rm(directory, { recursive: true, force: true }));
  const disks = new Map<string, LoopDisk>();
  for (const kind of kinds) {
    const disk = await LoopDisk.make(kind);
    onTestFinished(() => disk.remove());
    const data = join(directory, `node-${disks.size + 1}`);
    await symlink(disk.path, data);
    disks.set(data, disk);
  }
  const cluster = await ProcessCluster.start({ nodes: kinds.length, directory, settings });
  onTestFinished(async () => {
    for (const disk of disks.values()) await disk.thaw();
    await cluster.stop();
  });
  const client = await connect({ brokers: cluster.brokers });
  // Not waited for: after a failure it may have sends that nobody will answer.
  onTestFinished(() => void client.close().catch(() => undefined));
  return { cluster, client, diskOf: (node) => disks.get(node.data) as LoopDisk };
}

/** Resolves once all of them serve. */
export async function startAgain(...nodes: readonly ProcessNode[]): Promise<void> {
  for (const node of nodes) node.start();
  await Promise.all(nodes.map((node) => node.ready(60_000)));
}

/** Every node stops in order, and `highwater log verify` finds no fault in what its device has. */
export async function expectSoundFiles({ cluster, diskOf }: DiskStage): Promise<void> {
  for (const node of cluster.nodes) {
    expect(await node.kill('SIGTERM')).toBe(0);
    await diskOf(node).remount();
    const words = [builtCommand, 'log', 'verify', '--data', node.data];
    const { status, stdout, stderr } = spawnSync(process.execPath, words, { encoding: 'utf8' });
    expect(status, stdout + stderr).toBe(0);
  }
}
