import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, it } from 'vitest';
import { devLayout } from '../../broker/testing/dev/layout.ts';
import { builtCommand } from '../support/built-command.ts';

let data: string;

beforeAll(async () => {
  data = await mkdtemp(join(tmpdir(), 'highwater-dev-'));
});

afterAll(() => rm(data, { recursive: true, force: true }));

it('stops its nodes when the parent process is killed', async () => {
  const { nodes } = await devLayout(data, { count: 1, hasProxies: true });
  const parent = spawn(process.execPath, [builtCommand, 'dev', '--processes', '--data', data]);
  await once(parent.stdout, 'data');
  parent.kill('SIGKILL');
  await once(parent, 'exit');
  while (await isListening(nodes[0]?.http)) await new Promise((next) => setTimeout(next, 20));
});

/** Only connects, because a request sent to a stopping server may never get a response. */
function isListening(address = ''): Promise<boolean> {
  const socket = connect(Number(address.slice(address.lastIndexOf(':') + 1)), '127.0.0.1');
  return once(socket, 'connect')
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}
