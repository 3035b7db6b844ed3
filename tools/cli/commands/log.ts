/** `highwater log dump` and `highwater log verify`: inspect the logs of a stopped node. */

import { resolve } from 'node:path';
import { nodeFileSystem } from '../../../broker/storage/disk/node-file-system.ts';
import { type DumpLine, dumpLog } from '../../../broker/storage/inspect/log-dump.ts';
import { type VerifyReport, verifyLogs } from '../../../broker/storage/inspect/log-verify.ts';
import {
  existingStores,
  type OfflineDirectory,
  strayLogs,
  withOfflineDirectory,
} from '../../../broker/storage/inspect/offline-directory.ts';
import { OverlayFileSystem } from '../../../broker/storage/inspect/overlay-file-system.ts';
import { logName, parseLogName } from '../../../broker/storage/log-key.ts';
import { HandlePool } from '../../../broker/storage/segment/handle-pool.ts';
import { listSegmentFiles } from '../../../broker/storage/segment/segment-files.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { dataFile, lmdbKeyValueOpener } from '../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { plural, type Row } from '../../lib/command-line/output.ts';
import { recordFields } from '../record-json.ts';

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
          ['log', 'file', 'position', 'offsets', 'reason'],
          faults.map((fault) => ({ ...fault, offsets: fault.offsets })),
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
  positionals: ['[log or folder]'],
  options: [
    dataOption,
    {
      name: 'records',
      description:
        'Print records instead of batches. With --json, "produce --format ndjson" accepts them.',
    },
    { name: 'from', value: 'OFFSET', description: 'First offset.', default: '0' },
    { name: 'to', value: 'OFFSET', description: 'Offset to stop before (default: the end).' },
  ],
  examples: [
    'highwater log dump --data ./data/node-1',
    'highwater log dump <topic id>-0 --records --data ./data/node-1 --json',
    'highwater log dump ./data/node-1/quarantine/<name> --records',
  ],
  run(context) {
    const [name] = context.positionals;
    if (name?.includes('/')) return dumpLooseFolder(context, resolve(name));
    return withDataDirectory(context, async (directory) => {
      if (name !== undefined) {
        const key = await resolveLogKey(directory, name);
        return dumpFolder(context, directory, `${directory.path}/logs/${logName(key)}`);
      }
      const keys = [...directory.store.keys(), ...(await strayLogs(directory))];
      context.output.rows(
        ['log'],
        keys.map((key) => ({ log: logName(key) })),
      );
      return exitCodes.ok;
    });
  },
};

/** Needs no data directory and takes no lock, so a quarantined log can be read while its node runs. */
async function dumpLooseFolder(context: CommandContext, folder: string): Promise<number> {
  const fs = new OverlayFileSystem(nodeFileSystem({}));
  if (!(await fs.stat(folder))?.isDirectory || (await listSegmentFiles(fs, folder)).length === 0)
    throw new UsageError(`${folder} is not a folder with the segment files of a log`);
  const handles = new HandlePool(fs, 1);
  try {
    return await dumpFolder(context, { fs, handles }, folder);
  } finally {
    await handles.close();
  }
}

async function dumpFolder(
  context: CommandContext,
  files: Pick<OfflineDirectory, 'fs' | 'handles'>,
  folder: string,
): Promise<number> {
  const { output } = context;
  const to = context.option('to');
  const request = {
    folder,
    from: parseOffset('from', context.option('from') ?? '0'),
    to: to === undefined ? Number.MAX_SAFE_INTEGER : parseOffset('to', to),
    recordLine: context.has('records') ? recordLine : undefined,
    drain: () => output.write(''),
  };
  if (request.from > request.to)
    throw new UsageError(`--from ${request.from} is greater than --to ${request.to}`);
  let code: number = exitCodes.ok;
  await dumpLog(files, request, (line) => {
    context.signal.throwIfAborted();
    if ('bad' in line) code = exitCodes.checkFailed;
    // Omit null fields, since any placeholder could be mistaken for a real value.
    const fields = Object.entries(line).filter(([, value]) => value !== null);
    if (output.isJson) output.value(Object.fromEntries(fields) as Row);
    else output.print(fields.map(([key, value]) => `${key}=${formatValue(value)}`).join(' '));
  });
  return code;
}

function recordLine(record: RecordCursor): DumpLine {
  const { offset, timestamp } = record;
  const contents = { key: record.key(), value: record.value(), headers: record.headers() };
  return recordFields({ offset, timestamp, ...contents });
}

/** Stops record contents from sending terminal escape sequences or forging lines of the dump. */
function formatValue(value: unknown): string {
  return (typeof value === 'string' ? value : JSON.stringify(value)).replaceAll(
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
