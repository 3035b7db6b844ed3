import type { Command } from '../../../tools/lib/command-line/command.ts';
import { type CommandHost, runCommand } from '../../../tools/lib/command-line/command-line.ts';
import type { FakeCluster } from './fake-cluster.ts';

export interface CommandResult {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs a command against a simulated cluster. `input` is the text for stdin, or host overrides. */
export async function runSimulated(
  cluster: Pick<FakeCluster, 'addresses' | 'clientRuntime' | 'run'>,
  command: Command,
  line: string,
  input:
    | string
    | Partial<Pick<CommandHost, 'stdin' | 'signal' | 'out' | 'isInteractive' | 'environment'>> = '',
): Promise<CommandResult> {
  const { text, sink } = captureSinks();
  async function* piped(bytes: string) {
    if (bytes !== '') yield Buffer.from(bytes);
  }
  const overrides = typeof input === 'string' ? { stdin: piped(input) } : input;
  const args = line.split(' ').filter((word) => word !== '');
  const running = runCommand({ name: 'command', summary: '', ...command }, args, {
    out: sink('out'),
    err: sink('err'),
    signal: new AbortController().signal,
    runtime: cluster.clientRuntime(),
    environment: { HIGHWATER_BROKERS: cluster.addresses.join(',') },
    ...overrides,
  });
  return { code: await cluster.run(running), ...text };
}

/** Like `runText`, but with `--json`. */
export function runJson(brokers: readonly string[], command: Command, ...args: readonly string[]) {
  return runText(brokers, command, ...args, '--json');
}

/** Runs a command against real brokers and captures its exit code and output. */
export function runText(brokers: readonly string[], command: Command, ...args: readonly string[]) {
  return runCaptured(command, ...args, '--brokers', brokers.join(','));
}

/** Runs a command in an empty environment and captures its exit code and output. */
export async function runCaptured(command: Command, ...args: readonly string[]) {
  const { text, sink } = captureSinks();
  const named = { name: 'command', summary: '', ...command };
  const code = await runCommand(named, args, {
    out: sink('out'),
    err: sink('err'),
    signal: new AbortController().signal,
    environment: {},
  });
  return { code, ...text };
}

function captureSinks() {
  const text = { out: '', err: '' };
  const sink = (name: 'out' | 'err') => ({
    write: (chunk: Uint8Array | string) => {
      text[name] += chunk.toString();
      return true;
    },
    once: () => undefined,
  });
  return { text, sink };
}
