/** Runs the built `highwater bench`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { onTestFinished } from 'vitest';
import type { BenchResult, ScenarioRow } from '../../tools/bench/result.ts';
import { builtCommand } from './built-command.ts';

/** The least load that still takes every kind of sample. */
export const briefly = '--quick --rounds 1 --warm-up 0 --duration 300ms --max-disk 64MiB';

/** It leads a process group, as under a shell, so that `interrupt` reaches its children like Ctrl-C. */
export function startBench(line: string, environment: NodeJS.ProcessEnv = {}) {
  const child = spawn(process.execPath, [builtCommand, 'bench', ...line.split(' ')], {
    env: { ...process.env, ...environment },
    detached: true,
  });
  const text = { out: '', err: '' };
  child.stdout.on('data', (chunk: Buffer) => (text.out += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => (text.err += chunk.toString()));
  const signalGroup = (signal: NodeJS.Signals | 0): boolean => {
    try {
      return process.kill(-(child.pid ?? Number.NaN), signal);
    } catch {
      return false;
    }
  };
  onTestFinished(() => void signalGroup('SIGKILL'));
  return {
    text,
    interrupt: () => signalGroup('SIGINT'),
    hasProcesses: () => signalGroup(0),
    ended: once(child, 'close').then(() => ({ code: child.exitCode, ...text })),
  };
}

type Printed = Omit<BenchResult, 'rows'> & { rows: ScenarioRow[]; conclusion: string[] };

/** Resolves to the result of a valid run. */
export async function runBench(line: string, environment?: NodeJS.ProcessEnv): Promise<Printed> {
  const { code, out, err } = await startBench(`${line} --json`, environment).ended;
  if (code !== 0) throw new Error(`highwater bench exited with ${code}:\n${err}`);
  return JSON.parse(out) as Printed;
}
