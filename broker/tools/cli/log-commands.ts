/** `highwater log dump` and `highwater log verify`: inspect the logs of a stopped node. */

import { resolve } from 'node:path';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../../client/cli/command.ts';
import { plural } from '../../../client/cli/output.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { dataFile, lmdbKeyValueOpener } from '../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { nodeFileSystem } from '../../../proto/runtime/node/node-file-system.ts';
import { dumpLog } from '../../storage/inspect/log-dump.ts';
import { type VerifyReport, verifyLogs } from '../../storage/inspect/log-verify.ts';
import {
  existingStores,
  type OfflineDirectory,
  strayLogs,
  withOfflineDirectory,
} from '../../storage/inspect/offline-directory.ts';
import { logName, parseLogName } from '../../storage/log-key.ts';

const dataOption = {
  name: 'data',
  value: 'DIR',
  description: 'Data directory of a stopped node.',
  default: './data',
};

export const logVerifyCommand: Command = {
  positionals: ['[log...]'],
  options: [dataOption],
  examples: [
    'highwater log verify --data ./data/node-1',
    'highwater log verify --data ./data/node-1 --json',
  ],
  run: (context) =>
    withDataDirectory(context, async (directory) => {
      const { signal } = context;
      const selected = await Promise.all(
        context.positionals.map((name) => resolveLogKey(directory, name)),
      );
      const { logs, batches, bytes, torn, faults } = await verifyLogs(directory, {
        ...(selected.length === 0 ? {} : { keys: selected }),
        onProgress: progressReporter(context),
        signal,
      });
      if (faults.length > 0)
        context.output.rows(
          ['log', 'file', 'position', 'reason'],
          faults.map((fault) => ({ ...fault })),
        );
      context.output.result(
        `Verified ${plural(logs, 'log')} (${plural(batches, 'batch', 'batches')}, ${plural(bytes, 'byte')}) and found ${plural(faults.length, 'problem')}.${torn.length === 0 ? '' : ` Torn tails: ${torn.join(', ')}.`}`,
        { logs, batches, bytes, torn, faults: faults.length },
      );
      if (signal.aborted) return exitCodes.interrupted;
      return faults.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
    }),
};

const progressIntervalMs = 1_000;

function progressReporter({ output }: CommandContext): (progress: VerifyReport) => void {
  let lastReportMs = performance.now();
  return ({ logs, batches, bytes, faults }) => {
    const nowMs = performance.now();
    if (nowMs - lastReportMs < progressIntervalMs) return;
    lastReportMs = nowMs;
    const megabytes = Math.floor(bytes / 1e6);
    output.note(
      `verified ${plural(logs, 'log')}, ${plural(batches, 'batch', 'batches')}, ${megabytes} MB; ${plural(faults.length, 'problem')} so far`,
    );
  };
}

export const logDumpCommand: Command = {
  positionals: ['[log]'],
  options: [
    dataOption,
    { name: 'records', description: 'Print records instead of batches.' },
    { name: 'from', value: 'OFFSET', description: 'First offset.', default: '0' },
    { name: 'to', value: 'OFFSET', description: 'Offset to stop before (default: the end).' },
  ],
  examples: [
    'highwater log dump --data ./data/node-1',
    'highwater log dump <topic id>-0 --records --data ./data/node-1 --json',
  ],
  run: (context) =>
    withDataDirectory(context, async (directory) => {
      const [name] = context.positionals;
      if (name === undefined) {
        const keys = [...directory.store.keys(), ...(await strayLogs(directory))];
        context.output.rows(
          ['log'],
          keys.map((key) => ({ log: logName(key) })),
        );
        return exitCodes.ok;
      }
      const to = context.option('to');
      const request = {
        key: await resolveLogKey(directory, name),
        from: parseOffset('from', context.option('from') ?? '0'),
        to: to === undefined ? Number.MAX_SAFE_INTEGER : parseOffset('to', to),
        what: context.has('records') ? ('records' as const) : ('batches' as const),
        drain: () => context.output.write(''),
      };
      if (request.from > request.to)
        throw new UsageError(`--from ${request.from} is greater than --to ${request.to}`);
      let code: number = exitCodes.ok;
      await dumpLog(directory, request, (line) => {
        context.signal.throwIfAborted();
        if ('bad' in line) code = exitCodes.checkFailed;
        // Omit null fields, since any placeholder could be mistaken for a real value.
        const fields = Object.entries(line).flatMap(([key, value]) =>
          value === null ? [] : [[key, value] as const],
        );
        if (context.output.isJson) context.output.value(Object.fromEntries(fields));
        else
          context.output.print(
            fields
              .map(([key, value]) => `${key}=${escapeControlCharacters(String(value))}`)
              .join(' '),
          );
      });
      return code;
    }),
};

/** Stops record contents from sending terminal escape sequences or forging lines of the dump. */
function escapeControlCharacters(text: string): string {
  return text.replaceAll(
    /\p{Cc}/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

function withDataDirectory(
  context: CommandContext,
  work: (directory: OfflineDirectory) => Promise<number>,
): Promise<number> {
  const fs = nodeFileSystem({});
  const storeExists = async (path: string) => (await fs.stat(`${path}/${dataFile}`)) !== undefined;
  const stores = existingStores(lmdbKeyValueOpener({ clock: nodeClock }), storeExists);
  const ports = { fs, stores, clock: nodeClock };
  return withOfflineDirectory(ports, resolve(context.option('data') ?? './data'), work);
}

/** Resolves a log name. The log must have an entry in the meta store, a directory, or both. */
async function resolveLogKey(
  { fs, path, store }: OfflineDirectory,
  name: string,
): Promise<TopicIdPartition> {
  const key = parseLogName(name);
  if (key === undefined)
    throw new UsageError(
      `invalid log name ${JSON.stringify(name)}: expected <topic id>-<partition>. Run "highwater log dump" without a name to list the logs.`,
    );
  if (store.metadata(key) === undefined && (await fs.stat(`${path}/logs/${name}`)) === undefined)
    throw new UsageError(
      `log ${name} does not exist in ${path}. Run "highwater log dump" without a name to list the logs.`,
    );
  return key;
}

function parseOffset(name: string, text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new UsageError(`--${name} ${text}: expected an offset`);
  return Number(text);
}
