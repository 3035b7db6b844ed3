import type { Command } from '../../../client/cli/command.ts';
import { type CommandHost, runCommand } from '../../../client/cli/command-line.ts';
import type { FakeCluster } from './fake-cluster.ts';

/** What a verb has printed, and how it ended. */
export interface Typed {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/**
 * Runs a verb as it is typed, at a machine beside the cluster; `input` is what is piped in, or what else the
 * verb meets there.
 */
export async function runTyped(
  cluster: Pick<FakeCluster, 'addresses' | 'clientRuntime' | 'run'>,
  verb: Command,
  line: string,
  input: string | Partial<Pick<CommandHost, 'stdin' | 'signal' | 'out'>> = '',
): Promise<Typed> {
  const text = { out: '', err: '' };
  const sink = (name: keyof typeof text) => ({
    write: (chunk: Uint8Array | string) => {
      text[name] += chunk.toString();
      return true;
    },
    once: () => undefined,
  });
  async function* piped(bytes: string) {
    if (bytes !== '') yield Buffer.from(bytes);
  }
  const given = typeof input === 'string' ? { stdin: piped(input) } : input;
  const words = line.split(' ').filter((word) => word !== '');
  const running = runCommand({ name: 'verb', summary: '', ...verb }, words, {
    out: sink('out'),
    err: sink('err'),
    signal: new AbortController().signal,
    ...given,
    machine: cluster.clientRuntime(),
    environment: { HIGHWATER_BROKERS: cluster.addresses.join(',') },
  });
  return { code: await cluster.run(running), ...text };
}
