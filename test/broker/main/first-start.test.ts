import { mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import { startNode } from '../../../broker/main/node.ts';
import type { WireNetwork } from '../../../proto/link/wire.ts';
import { singleNodeConfig, startSingleNode } from './lone-node.ts';

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'highwater-first-start-'));
});
afterEach(() => rm(folder, { recursive: true }));

it('creates directories that other users cannot access', async () => {
  await (await startSingleNode(join(folder, 'data'))).kill();
  const open: string[] = [];
  for (const name of await readdir(folder, { recursive: true })) {
    const found = await stat(join(folder, name));
    if (found.isDirectory() && (found.mode & 0o077) !== 0) open.push(name);
  }
  expect(open).toEqual([]);
});

it('with peer port 0, starts even if the port used for bootstrap has been taken', async () => {
  const settings = singleNodeConfig(join(folder, 'data'));
  const machine = createNodeMachine(settings);
  const neighbour = machine.createHttpServer();
  let former: number | undefined;
  const network: WireNetwork = {
    dial: (to, handlers) => machine.network.dial(to, handlers),
    async listen(host, port, accept) {
      // If this fails, another process has already taken the port.
      if (former !== undefined) await neighbour.listen(host, former).catch(() => undefined);
      const listener = await machine.network.listen(host, port, accept);
      former = listener.port;
      return listener;
    },
  };
  const node = await startNode(settings, { ...machine, network }, new AbortController().signal);
  expect(node.addresses.peer).toBe(`127.0.0.1:${former}`);
  await node.kill();
  await neighbour.close();
});
