/** `highwater demo`, interrupted in the middle of a lesson. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { builtCommand } from '../../support/built-command.ts';

it.each([
  ['is producing at full speed', 'scale', 'Each node accepts'],
  ['has unacknowledged sends', 'async-loss', 'One record is sent'],
  ['has a frozen node', 'failover --with failure=freeze', 'is frozen'],
])(
  'a demo lesson that %s exits on Ctrl-C and removes its files',
  async (_, lesson, marker) => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const env = { ...process.env, TMPDIR: root };
    const demo = spawn(process.execPath, [builtCommand, 'demo', ...lesson.split(' ')], { env });
    onTestFinished(() => void demo.kill('SIGKILL'));
    await new Promise<void>((resolve) => {
      createInterface(demo.stdout).on('line', (line) => {
        if (line.includes(marker)) resolve();
      });
    });
    demo.kill('SIGINT');
    // Shorter than the producer's default timeout.
    expect(await once(demo, 'exit', { signal: AbortSignal.timeout(9_000) })).toEqual([130, null]);
    expect(await readdir(root)).toEqual([]);
  },
  90_000,
);
