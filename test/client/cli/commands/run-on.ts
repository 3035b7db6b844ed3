import type { Command } from '../../../../client/cli/command.ts';
import { runCommand } from '../../../../client/cli/command-line.ts';

/** Runs a verb against a cluster as a program does: its exit code, and what it wrote. */
export function runOn(brokers: readonly string[], verb: Command, ...words: readonly string[]) {
  return runForPeople(brokers, verb, ...words, '--json');
}

/** The same with tables. */
export async function runForPeople(
  brokers: readonly string[],
  verb: Command,
  ...words: readonly string[]
) {
  const text = { out: '', err: '' };
  const sink = (name: 'out' | 'err') => ({
    write: (chunk: Uint8Array | string) => {
      text[name] += chunk.toString();
      return true;
    },
    once: () => undefined,
  });
  const named = { name: 'verb', summary: '', ...verb };
  const code = await runCommand(named, [...words, '--brokers', brokers.join(',')], {
    out: sink('out'),
    err: sink('err'),
    signal: new AbortController().signal,
    environment: {},
  });
  return { code, ...text };
}
