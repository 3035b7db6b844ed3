import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import { startNode } from '../../../broker/main/node.ts';
import { freePorts } from '../../../broker/testing/free-ports.ts';
import { readNodeSettings } from '../../../proto/model/node-settings.ts';

it('a node that waits for the other voters is alive, not ready, and says what it waits for', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-starting-'));
  const [http, absent] = await freePorts(2);
  const read = readNodeSettings(
    new Map([
      ['data', data],
      ['quorum', `1@127.0.0.1:1,2@127.0.0.1:${absent}`],
      ['listen', '127.0.0.1:0'],
      ['peer-listen', '127.0.0.1:0'],
      ['http-listen', `127.0.0.1:${http}`],
      ['log-level', 'silent'],
    ]),
  );
  if ('refusals' in read) throw new Error(read.refusals.join());
  const ask = (path: string): Promise<string> =>
    fetch(`http://127.0.0.1:${http}${path}`).then(
      async (answer) => `${answer.status} ${await answer.text()}`,
      () => 'no answer',
    );
  const stop = new AbortController();
  const machine = createNodeMachine(read.settings);
  const started = startNode(read.settings, machine, stop.signal).catch((error: unknown) => error);
  await expect.poll(() => ask('/healthz')).toBe('200 ok\n');
  expect(await ask('/readyz')).toBe('503 no cluster is found yet\n');
  for (const path of ['/', '/metrics', '/api/live'])
    expect(await ask(path)).toBe('503 the node is starting: no cluster is found yet\n');
  stop.abort();
  expect(await started).toMatchObject({ code: 'CANCELLED' });
  expect(await ask('/healthz')).toBe('no answer');
  await rm(data, { recursive: true });
});
