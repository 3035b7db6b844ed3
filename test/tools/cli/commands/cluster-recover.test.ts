import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { lmdbKeyValueOpener } from '../../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { clusterRecoverCommand } from '../../../../tools/cli/commands/cluster-recover.ts';
import { runCommand } from '../../../../tools/lib/command-line/command-line.ts';
import { startSingleNode } from '../../../broker/main/single-node.ts';

let data: string;
beforeEach(async () => {
  data = await mkdtemp(join(tmpdir(), 'highwater-recover-'));
  await serveAndStop();
});
afterEach(() => rm(data, { recursive: true }));

async function serveAndStop(): Promise<void> {
  const node = await startSingleNode(data);
  await expect.poll(() => node.broker?.readiness()).toEqual([]);
  await node.stop();
}

async function recover(...args: readonly string[]) {
  let err = '';
  const host = {
    out: { write: () => true, once: () => undefined },
    err: { write: (text: Uint8Array | string) => (err += text.toString()) !== '', once() {} },
    signal: new AbortController().signal,
    environment: {},
  };
  const command = { name: 'cluster recover', summary: '', ...clusterRecoverCommand };
  const code = await runCommand(command, ['--data', data, ...args], host);
  return { code, err };
}

describe('highwater cluster recover', () => {
  it('leaves a working node when run twice', { tags: 'slow' }, async () => {
    expect(await recover('--accept-loss')).toEqual({ code: 0, err: '' });
    expect(await recover('--accept-loss')).toEqual({ code: 0, err: '' });
    await serveAndStop();
  });

  it.each([
    ['quorum', 'vote'],
    ['log-node', 'journal-floor'],
  ])('brings back a node with a damaged row %s/%s', { tags: 'slow' }, async (table, name) => {
    const options = { durability: 'synced', tables: [table] } as const;
    const store = await lmdbKeyValueOpener({ clock: nodeClock }).open(join(data, 'meta'), options);
    await store.commit([{ table, key: Buffer.from(name), value: Buffer.from('damaged!') }]);
    await store.close();
    expect(await recover()).toEqual({ code: 0, err: '' });
    await expect(startSingleNode(data)).rejects.toThrow(
      `"highwater cluster recover --data ${data}"`,
    );
    expect(await recover('--accept-loss')).toEqual({ code: 0, err: '' });
    await serveAndStop();
  });

  it('rejects a malformed --address even without --accept-loss', async () => {
    const { code, err } = await recover('--address', 'here');
    expect(code).toBe(1);
    expect(err).toContain('expected host:port');
  });

  it('reports that the meta store of the node has been lost', { tags: 'slow' }, async () => {
    await rm(join(data, 'meta'), { recursive: true });
    expect((await recover()).err).toContain('is not the data directory');
    await expect(startSingleNode(data)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    expect((await recover('--accept-loss')).err).toContain("this controller's Raft state");
  });
});
