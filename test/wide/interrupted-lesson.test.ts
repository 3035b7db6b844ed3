/** `highwater demo`, interrupted in the middle of a lesson. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../proto/ports/node/scratch.ts';
import { builtCommand } from '../support/built-command.ts';

it('a lesson that sends all it can ends at Ctrl-C, and leaves nothing', async () => {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  const env = { ...process.env, TMPDIR: root };
  const demo = spawn(process.execPath, [builtCommand, 'demo', 'scale'], { env });
  onTestFinished(() => void demo.kill('SIGKILL'));
  const ended = once(demo, 'exit');
  createInterface(demo.stdout).on('line', (line) => {
    if (line.includes('Each node takes')) demo.kill('SIGINT');
  });
  expect(await ended).toEqual([130, null]);
  expect(await readdir(root)).toEqual([]);
}, 30_000);
