import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { ProcessNode } from '../../../tools/testing/process-node.ts';

describe('ProcessNode', { tags: 'slow' }, () => {
  it('ready() rejects with the exit code and log of a node that cannot start', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'highwater-'));
    const settings = new Map([['session-ms', 'soon']]);
    const logPath = join(directory, 'node.log');
    const node = new ProcessNode({ id: 1, settings, logPath });
    try {
      node.start();
      await expect(node.ready()).rejects.toThrow(/exit code 2[^]*session-ms/);
    } finally {
      await node.kill('SIGKILL');
      await rm(directory, { recursive: true });
    }
  });

  it('is not fooled by another server that responds on its HTTP port', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'highwater-'));
    const other = createServer((_request, response) => response.end('ready'));
    await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve));
    const settings = new Map([
      ['data', join(directory, 'data')],
      ['http-listen', `127.0.0.1:${(other.address() as AddressInfo).port}`],
    ]);
    const logPath = join(directory, 'node.log');
    const node = new ProcessNode({ id: 1, settings, logPath });
    try {
      node.start();
      await expect(node.ready()).rejects.toThrow('address already in use');
    } finally {
      other.close();
      await node.kill('SIGKILL');
      await rm(directory, { recursive: true });
    }
  });
});
