import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { DamageCluster } from '../../faults/damage/damage-cluster.ts';
import { prepareData, runTrial } from '../../faults/damage/trials.ts';

describe('a node whose real files were damaged while it was down', () => {
  let root: string;
  let cluster: DamageCluster;
  let contents: Awaited<ReturnType<typeof prepareData>>;
  beforeAll(async () => {
    root = await mkdtemp(join(tmpdir(), 'highwater-damage-'));
    [cluster] = (await DamageCluster.create(root)) as [DamageCluster];
    contents = await prepareData(cluster);
  }, 120_000);
  afterAll(async () => {
    await cluster.killAll();
    await rm(root, { recursive: true });
  });

  it.each([
    ['flipped-bit', 'meta/data.mdb'],
    ['zeroed-block', 'meta/data.mdb'],
    ['old-file', 'meta/data.mdb'],
    ['shortened-file', 'index/data.mdb'],
    ['deleted-folder', 'logs/'],
    ['flipped-bit', 'identity'],
    ['old-directory', ''],
  ] as const)('repairs itself or refuses to start after the damage %s %s', async (kind, prefix) => {
    const result = await runTrial(cluster, contents, { seed: 1, kinds: [kind], prefix });
    expect(result.outcome, JSON.stringify(result)).not.toBe('FAILED');
  });
});
