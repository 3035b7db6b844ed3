/** `highwater cluster diagnose`: writes one archive that describes the cluster, for a bug report. */
import { existsSync, writeFileSync } from 'node:fs';
import { type Diagnostics, DiagnosticsCollector } from '../../../client/admin/diagnostics.ts';
import { durationOption } from '../../lib/command-line/arguments.ts';
import {
  type Command,
  commandClock,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { createTarGz } from '../tar.ts';

export const clusterDiagnoseCommand: Command = {
  options: [
    {
      name: 'output',
      short: 'o',
      value: 'FILE',
      description:
        'The archive to create, or - for stdout (default highwater-diagnostics-TIME.tar.gz).',
    },
    {
      name: 'collect-timeout',
      value: 'DURATION',
      description: 'How long to collect once connected. Anything slower is listed as missing.',
      default: '30s',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater cluster diagnose',
    'highwater cluster diagnose --output incident.tar.gz --collect-timeout 10s',
  ],
  async run(context) {
    const { output, signal } = context;
    const time = new Date(commandClock(context).wall());
    const name = `highwater-diagnostics-${time.toISOString().replaceAll(/[-:]|\.\d+/g, '')}`;
    const path = context.option('output') ?? `${name}.tar.gz`;
    if (path === '-' && output.columns !== undefined)
      throw new UsageError(
        '--output - would write an archive to the terminal; redirect it to a file',
      );
    if (path !== '-' && existsSync(path))
      throw new UsageError(`${path} already exists; choose another file with --output`);
    const timeoutMs = durationOption(context, 'collect-timeout') ?? 0;
    const diagnostics = await withClient(
      context,
      (client) => new DiagnosticsCollector(client.context, timeoutMs, signal).collect(),
      { needsMetadata: false },
    );
    const { missing } = diagnostics;
    const isComplete = missing.size === 0;
    for (const [part, reason] of missing) output.note(`Missing from ${part}: ${reason}`);
    const archive = pack(diagnostics, name, time);
    if (path === '-') {
      await output.write(archive);
    } else {
      writeFileSync(path, archive, { flag: 'wx', mode: 0o600 });
      output.result(`Wrote ${path}${isComplete ? '' : ', which is incomplete'}.`, {
        path,
        isComplete,
        missing: [...missing.keys()],
      });
    }
    return isComplete ? exitCodes.ok : exitCodes.checkFailed;
  },
};

function pack({ files, missing }: Diagnostics, folder: string, time: Date): Buffer {
  const summary = { time, isComplete: missing.size === 0, missing: Object.fromEntries(missing) };
  const sorted = [...files].sort(([a], [b]) => a.localeCompare(b));
  const entries = [['summary.json', summary] as const, ...sorted].map(([path, content]) => {
    const text =
      typeof content === 'string' ? content : `${JSON.stringify(content, undefined, 2)}\n`;
    return [`${folder}/${path}`, text] as const;
  });
  return createTarGz(entries, time.getTime());
}
