import { ClusterBackup } from '../../broker/backup/cluster-backup.ts';
import { commands } from '../../broker/cli/commands.ts';
import { runCommandLine } from '../../client/cli/command-line.ts';
import type { ObjectStore } from '../../proto/runtime/object-store.ts';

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

/** The sum of a group's offsets in all backups of the bucket. */
export async function backedUpOffsets(store: ObjectStore, group: string): Promise<number> {
  let sum = 0;
  for (const backup of await ClusterBackup.list(store))
    for await (const copy of backup.allOffsets())
      for (const entry of (await copy.read())?.offsets ?? [])
        if (entry.group === group) sum += entry.offset;
  return sum;
}
