import { commands } from '../../tools/cli/command-table.ts';
import { runCommandLine } from '../../tools/lib/command-line/command-line.ts';

/** Runs `highwater` with these space-separated arguments in this process. `output` has both streams. */
export async function runHighwater(
  line: string,
  environment: Readonly<Record<string, string>> = {},
): Promise<{ code: number; output: string }> {
  let output = '';
  const sink = {
    write(text: Uint8Array | string) {
      output += text.toString();
      return true;
    },
    once() {},
  };
  const host = {
    out: sink,
    err: sink,
    signal: new AbortController().signal,
    environment,
    version: () => '',
  };
  const code = await runCommandLine(line.trim().split(' '), commands, host);
  return { code, output };
}
