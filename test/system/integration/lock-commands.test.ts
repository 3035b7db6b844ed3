import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../tools/testing/in-process-cluster.ts';

let cluster: InProcessCluster;
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  return () => cluster[Symbol.asyncDispose]();
});

/** `done` waits for the output pipes to close, which shows that every descendant has ended too. */
function lock(...args: string[]) {
  const env = { ...process.env, HIGHWATER_BROKERS: cluster.brokers.join(',') };
  const child = spawn(
    process.execPath,
    [packagePath('dist/tools/cli/highwater.cjs'), 'lock', ...args],
    { env },
  );
  onTestFinished(() => void child.kill('SIGKILL'));
  let text = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk: Buffer) => {
      text += chunk.toString();
    });
  return {
    child,
    started: once(child.stdout, 'data'),
    done: once(child, 'close').then(() => ({ code: child.exitCode, text })),
  };
}

const stubborn = ['--', 'sh', '-c', 'trap "" TERM; sleep 200 & echo started; wait'];

// The timeout is shorter than the commands' sleep, so that one which is left running fails its test.
describe('highwater lock', { timeout: 60_000 }, () => {
  it('run passes the token and the exit code on, and releases the lock', async () => {
    const { code, text } = await lock(
      'run',
      'a',
      '--',
      'sh',
      '-c',
      'echo $HIGHWATER_LOCK_NAME $HIGHWATER_LOCK_TOKEN; exit 7',
    ).done;
    expect([code, text]).toEqual([7, expect.stringMatching(/^a \d+\n$/)]);
    expect((await lock('describe', 'a').done).text).toContain('Lock "a" is free');
  });

  it('run explains a command that does not exist', async () => {
    const { code, text } = await lock('run', 'missing', '--', 'echo hi').done;
    expect([code, text]).toEqual([2, expect.stringContaining('command "echo hi" not found')]);
  });

  it('run excludes others, and kills the command with its children when the lock is released', async () => {
    const holder = lock('run', 'b', '--ttl', '5s', '--value', 'blue', ...stubborn);
    await holder.started;
    expect((await lock('run', 'b', '--wait', '0', '--', 'true').done).code).toBe(75);
    expect(JSON.parse((await lock('list', '--json').done).text)).toMatchObject({
      lock: 'b',
      value: 'blue',
    });
    expect((await lock('release', 'b').done).text).toContain('Released lock "b"');
    const { code, text } = await holder.done;
    expect(code).toBe(1);
    expect(text).toContain('LOCK_LOST');
  });

  it('run refuses Ctrl-Z, which would let the lock expire under the running command', async () => {
    const holder = lock('run', 'd', '--', 'sh', '-c', 'echo started; sleep 200');
    await holder.started;
    holder.child.kill('SIGTSTP');
    await once(holder.child.stderr, 'data');
    holder.child.kill('SIGTERM');
    expect((await holder.done).text).toContain('cannot suspend');
  });

  it('run does not leave the command running if it is killed itself', async () => {
    const holder = lock('run', 'c', ...stubborn);
    await holder.started;
    holder.child.kill('SIGKILL');
    expect((await holder.done).text).toBe('started\n');
  });
});
