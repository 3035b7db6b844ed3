/** A disk that keeps some threads busy leaves others to reads and writes: the command asks for enough. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { createNodeMachine } from '../../broker/main/machine.ts';
import { singleNodeConfig } from '../broker/main/lone-node.ts';
import { scratch } from '../proto/runtime/node/scratch.ts';
import { builtCommand } from '../support/built-command.ts';

const run = promisify(execFile);

/** Runs the command, and tells at its end how many threads the process has. Node 24 loads modules without making any. */
const script = `
  process.on('exit', () => console.error(require('node:fs').readdirSync('/proc/self/task').length));
  require(process.argv[1]);
  require('node:fs').stat('/', () => {});
`;

async function threadsOf(poolSize: string | undefined): Promise<number> {
  const { UV_THREADPOOL_SIZE: _, ...environment } = process.env;
  const env =
    poolSize === undefined ? environment : { ...environment, UV_THREADPOOL_SIZE: poolSize };
  const { stderr } = await run(process.execPath, ['-e', script, builtCommand, 'version'], { env });
  return Number(stderr);
}

// Elsewhere nothing tells how many threads a process has.
test.runIf(process.platform === 'linux')(
  'the command has eight threads for files, or as many as the environment says',
  async () => {
    const [own, one] = await Promise.all([threadsOf(undefined), threadsOf('1')]);
    expect(own - one).toBe(7);
  },
);

test.each([
  { threads: '8', flushes: 4 },
  { threads: undefined, flushes: 2 },
  { threads: 'many', flushes: 1 },
])('of $threads threads flushes hold $flushes', async ({ threads, flushes }) => {
  const { root, dispose } = await scratch();
  const { fileSystem } = createNodeMachine(singleNodeConfig(root), { UV_THREADPOOL_SIZE: threads });
  const file = await fileSystem.open(`${root}/file`, 'create');
  const inPool = (): number =>
    process.getActiveResourcesInfo().filter((name) => name === 'FSReqCallback').length;
  const before = inPool();
  const flushing = Array.from({ length: 20 }, () => file.sync());
  expect(inPool() - before).toBe(flushes);
  await Promise.all(flushing);
  await file.close();
  await dispose();
});
