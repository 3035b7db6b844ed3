/** Test fixture: a cluster of real processes, each on its own file system, and a client. */
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, type TestContext } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { builtCommand } from '../../support/built-command.ts';
import { ProcessCluster, type ProcessNode } from '../../support/process-cluster.ts';
import { type FileSystemKind, LoopDisk, missingPrerequisite } from './loop-disk.ts';

export interface DiskCluster {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly diskOf: (node: ProcessNode) => LoopDisk;
}

/** Starts one node per file system kind. Everything is torn down when the test ends. */
export async function startDiskCluster(
  { skip, onTestFinished }: TestContext,
  kinds: readonly FileSystemKind[],
  settings: Readonly<Record<string, string>> = {},
): Promise<DiskCluster> {
  const skipReason = kinds.map(missingPrerequisite).find((reason) => reason !== undefined);
  if (skipReason !== undefined) skip(skipReason);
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
  // Not awaited: after a failure, the client may have sends that never complete.
  onTestFinished(() => void client.close().catch(() => undefined));
  return { cluster, client, diskOf: (node) => disks.get(node.data) as LoopDisk };
}

/** Restarts the nodes and waits until they are ready. */
export async function restart(...nodes: readonly ProcessNode[]): Promise<void> {
  for (const node of nodes) node.start();
  await Promise.all(nodes.map((node) => node.ready(60_000)));
}

/** Shuts each node down cleanly, drops its page cache and runs `highwater log verify`. */
export async function expectLogsVerify({ cluster, diskOf }: DiskCluster): Promise<void> {
  for (const node of cluster.nodes) {
    expect(await node.kill('SIGTERM')).toBe(0);
    await diskOf(node).remount();
    const args = [builtCommand, 'log', 'verify', '--data', node.data];
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    expect(status, stdout + stderr).toBe(0);
  }
}
