import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { putOf } from '../../proto/runtime/key-value.conformance.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { builtCommand } from '../../support/built-command.ts';
import { singleNodeConfig } from './single-node.ts';

describe('createNodeRuntime', () => {
  it('times out a meta store commit after twice disk-stall-ms', async ({ onTestFinished }) => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    // Fire every timer before the disk can respond.
    const after: Clock['after'] = (_, callback) => {
      queueMicrotask(callback);
      return { cancel() {} };
    };
    const settings = singleNodeConfig(root, { 'disk-stall-ms': '60000' });
    const { keyValue } = createNodeRuntime(settings, {}, { ...nodeClock, after });
    const store = await keyValue.open(`${root}/meta`, { durability: 'synced', tables: ['state'] });
    await expect(store.commit([putOf('key', 'value')])).rejects.toThrow(
      'flush timed out after 120000 ms',
    );
    await store.close();
  });
});

const run = promisify(execFile);

/** Runs the CLI and prints its thread count on exit. Only the `stat` starts the pool. */
const script = `
  process.on('exit', () => console.error(require('node:fs').readdirSync('/proc/self/task').length));
  require(process.argv[1]);
  require('node:fs').stat('/', () => {});
`;

async function countThreads(poolSize: string | undefined): Promise<number> {
  const { UV_THREADPOOL_SIZE: _, ...environment } = process.env;
  const env =
    poolSize === undefined ? environment : { ...environment, UV_THREADPOOL_SIZE: poolSize };
  const { stderr } = await run(process.execPath, ['-e', script, builtCommand, 'version'], { env });
  return Number(stderr);
}

describe('file I/O thread pool', () => {
  // Counting threads needs /proc.
  it.runIf(process.platform === 'linux')(
    'has eight threads unless UV_THREADPOOL_SIZE is set',
    { tags: 'slow' },
    async () => {
      const [byDefault, withOne] = await Promise.all([countThreads(undefined), countThreads('1')]);
      expect(byDefault - withOne).toBe(7);
    },
  );

  it.each([
    { threads: '8', flushes: 4 },
    { threads: undefined, flushes: 2 },
    { threads: 'many', flushes: 1 },
  ])(
    'runs at most $flushes flushes at once with UV_THREADPOOL_SIZE=$threads',
    async ({ threads, flushes }) => {
      const { root, dispose } = await scratch();
      const { fileSystem } = createNodeRuntime(singleNodeConfig(root), {
        UV_THREADPOOL_SIZE: threads,
      });
      const file = await fileSystem.open(`${root}/file`, 'create');
      const inPool = (): number =>
        process.getActiveResourcesInfo().filter((name) => name === 'FSReqCallback').length;
      const before = inPool();
      const flushing = Array.from({ length: 20 }, () => file.sync());
      expect(inPool() - before).toBe(flushes);
      await Promise.all(flushing);
      await file.close();
      await dispose();
    },
  );
});
