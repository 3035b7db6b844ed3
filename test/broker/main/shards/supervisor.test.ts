import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, rename, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { ShardedCluster } from '../../../../tools/testing/sharded-cluster.ts';
import { builtCommand } from '../../../support/built-command.ts';

describe('highwater server --shards', () => {
  let cluster: ShardedCluster;
  beforeAll(async () => {
    const directory = await mkdtemp(join(tmpdir(), 'highwater-'));
    await writeFile(join(directory, 'tokens'), 's3cret operator admin\n');
    const settings = { 'tokens-file': 'tokens', 'shutdown-ms': '500' };
    cluster = await ShardedCluster.start({ machines: 1, shards: 2, directory, settings });
    return () => cluster.stop();
  });

  async function get(path: string, token = 's3cret'): Promise<string> {
    const headers = { authorization: `Bearer ${token}`, connection: 'close' };
    const response = await fetch(`http://${cluster.supervisor(1).http}${path}`, { headers });
    return `${response.status} ${await response.text()}`;
  }

  function runAnother(...flags: string[]) {
    const args = [builtCommand, 'server', '--data', cluster.supervisor(1).data, ...flags];
    return spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 30_000 });
  }

  it('serves the metrics of all shards, to authorized callers only', async () => {
    await expect
      .poll(() => get('/metrics'))
      .toContain('highwater_ready{node="1"} 1\nhighwater_ready{node="1001"} 1\n');
    expect(await get('/metrics', 'wrong')).toMatch(/^401 /);
  });

  it('reports a shard that hangs, and restarts one that dies', { tags: 'slow' }, async () => {
    const pid = cluster.pidOf(1001);
    process.kill(pid, 'SIGSTOP');
    try {
      await expect.poll(() => get('/readyz')).toBe('503 node 1001: the process does not respond\n');
      expect(await get('/healthz')).toBe('200 ok\n');
    } finally {
      process.kill(pid, 'SIGKILL');
    }
    await cluster.supervisor(1).ready();
    await expect
      .poll(() => get('/metrics'))
      .toContain('highwater_shard_restarts_total{node="1001"} 1');
  });

  it('refuses to leave the data of a shard behind', { tags: 'slow' }, () => {
    const { status, stderr } = runAnother();
    expect(stderr).toMatch(/--shards 2.*cluster remove 1001.*shards\/1/s);
    expect(status).toBe(2);
  });

  it('exits if the directories are in use', { tags: 'slow' }, () => {
    const { status, stderr } = runAnother('--shards', '2', '--http-listen', '127.0.0.1:0');
    expect(stderr).toMatch(/failed to start: Another process is using/);
    expect(status).toBeGreaterThan(0);
  });

  it('runs the other shards while one has a corrupt directory, and recovers once that is moved away', {
    tags: 'slow',
    timeout: 90_000,
  }, async () => {
    const supervisor = cluster.supervisor(1);
    const damaged = join(supervisor.data, 'shards/1');
    await supervisor.kill('SIGTERM');
    await writeFile(join(damaged, 'identity'), 'garbage');
    supervisor.start();
    await expect
      .poll(() => get('/readyz'), { timeout: 30_000 })
      .toBe('503 node 1001: failed to start (CORRUPT_LOG); see the log\n');
    expect(await get('/metrics')).toContain(
      'highwater_ready{node="1"} 1\nhighwater_ready{node="1001"} 0\n',
    );
    await expect
      .poll(() => supervisor.log.join(''), { timeout: 30_000 })
      .toMatch(/shard-failed.*identity is damaged.*"delayMs":200/s);
    await supervisor.kill('SIGTERM');
    await rename(damaged, join(supervisor.data, 'damaged-1'));
    supervisor.start();
    await supervisor.ready();
  });

  it('leaves no process behind when the supervisor is killed', { tags: 'slow' }, async () => {
    const supervisor = cluster.supervisor(1);
    await supervisor.kill('SIGKILL');
    for (const shard of ['.', 'shards/1'])
      expect(existsSync(join(supervisor.data, shard, 'clean-stop'))).toBe(true);
  });
});
