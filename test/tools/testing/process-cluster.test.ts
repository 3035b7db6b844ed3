import { existsSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';

describe('ProcessCluster', () => {
  it('stops and removes its directory when start-up is aborted', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'highwater-'));
    const stop = new AbortController();
    const options = { nodes: 2, directory, signal: stop.signal };
    const starting = ProcessCluster.start(options);
    stop.abort();
    await expect(starting).rejects.toMatchObject({ code: 'SHUTTING_DOWN' });
    expect(existsSync(directory)).toBe(false);
  });

  it('does not restart a node after the cluster has been stopped', { tags: 'slow' }, async () => {
    const cluster = await ProcessCluster.start({ nodes: 1 });
    const node = cluster.node(1);
    onTestFinished(async () => void (await node.kill('SIGKILL')));
    const restarted = node.kill('SIGTERM').then(() => node.start());
    await Promise.all([cluster.stop(), restarted]);
    expect(node.isRunning).toBe(false);
  });
});
