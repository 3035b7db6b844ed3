/** A lesson that `highwater dev` runs leaves nothing behind, whichever of the two dies. */
import { execFileSync } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { expect, it, onTestFinished } from 'vitest';
import { until } from '../../../tools/testing/cluster-view.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { processesUsing, type RunningDev, startDev } from '../browser/dev-process.ts';

function post({ consoleUrl }: RunningDev, path: string): Promise<Response> {
  const headers = { 'x-highwater-control': '1' };
  return fetch(`${consoleUrl}/api/lessons/${path}`, { method: 'POST', headers });
}

function lessonPid({ child }: RunningDev): number {
  return Number(execFileSync('pgrep', ['-P', String(child.pid)], { encoding: 'utf8' }));
}

it.each<[string, (dev: RunningDev) => unknown]>([
  ['the lesson is killed', (dev) => process.kill(lessonPid(dev), 'SIGKILL')],
  [
    'the lesson hangs and is cancelled',
    (dev) => process.kill(lessonPid(dev), 'SIGSTOP') && post(dev, 'cancel'),
  ],
  ['dev is killed', (dev) => dev.child.kill('SIGKILL')],
  ['dev gets Ctrl-C', (dev) => dev.interrupt()],
])(
  'a frozen node and its files are removed when %s',
  async (_, end) => {
    const { root, dispose } = await scratch();
    const dev = await startDev(root, ['--nodes', '1', '--data', 'data']);
    onTestFinished(() => dev.interrupt().then(dispose));
    const started = await post(dev, 'start?lesson=failover&failure=freeze&session-ms=5000');
    const { run } = (await started.json()) as { run: string };
    const facts = async () =>
      (await fetch(`${dev.consoleUrl}/api/lessons/facts?run=${run}&from=0`)).text();
    await until(facts, (text) => text.includes('is frozen'), 'a frozen node', 60_000);
    await end(dev);
    const remains = async () => [...processesUsing(root), ...(await readdir(root))];
    await expect.poll(remains, { timeout: 15_000 }).toEqual(['data']);
  },
  90_000,
);
