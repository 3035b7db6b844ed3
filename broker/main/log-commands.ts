/** `highwater log dump` and `highwater log verify`: the files of a stopped node, read and checked. */
import { resolve } from 'node:path';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../client/cli/command.ts';
import { dataFile } from '../../proto/runtime/node/lmdb-environment.ts';
import { lmdbKeyValueOpener } from '../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { nodeFileSystem } from '../../proto/runtime/node/node-file-system.ts';
import { existingStores } from '../storage/inspect/existing-stores.ts';
import { dumpLog } from '../storage/inspect/log-dump.ts';
import { type VerifyReport, verifyLogs } from '../storage/inspect/log-verify.ts';
import {
  type OfflineDirectory,
  strayLogs,
  withOfflineDirectory,
} from '../storage/inspect/stopped-directory.ts';
import { type LogKey, logName, parseLogName } from '../storage/log-key.ts';

const dataOption = {
  name: 'data',
  value: 'DIR',
  description: 'Data directory of a stopped node.',
  default: './data',
};

export const logVerifyVerb: Command = {
  positionals: ['[log...]'],
  options: [dataOption],
  examples: [
    'highwater log verify --data ./data/node-1',
    'highwater log verify --data ./data/node-1 --json',
  ],
  run: (input) =>
    open(input, async (directory) => {
      const { signal } = input;
      const named = await Promise.all(input.positionals.map((name) => keyIn(directory, name)));
      const { logs, batches, bytes, torn, faults } = await verifyLogs(directory, {
        ...(named.length === 0 ? {} : { keys: named }),
        onProgress: tellProgress(input),
        signal,
      });
      if (faults.length > 0)
        input.output.rows(
          ['log', 'file', 'position', 'reason'],
          faults.map((fault) => ({ ...fault })),
        );
      input.output.value({ logs, batches, bytes, torn, faults: faults.length });
      if (signal.aborted) return exitCodes.interrupted;
      return faults.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
    }),
};

/** Between two lines of progress. */
const progressMs = 1_000;

function tellProgress({ output }: CommandContext): (sofar: VerifyReport) => void {
  let toldMs = performance.now();
  return ({ logs, batches, bytes, faults }) => {
    const nowMs = performance.now();
    if (nowMs - toldMs < progressMs) return;
    toldMs = nowMs;
    const megabytes = Math.floor(bytes / 1e6);
    output.note(
      `${logs} logs, ${batches} batches, ${megabytes} MB, ${faults.length} faults so far`,
    );
  };
}

export const logDumpVerb: Command = {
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
  run: (input) =>
    open(input, async (directory) => {
      const [name] = input.positionals;
      if (name === undefined) {
        const keys = [...directory.store.keys(), ...(await strayLogs(directory))];
        input.output.rows(
          ['log'],
          keys.map((key) => ({ log: logName(key) })),
        );
        return exitCodes.ok;
      }
      const to = input.option('to');
      const request = {
        key: await keyIn(directory, name),
        from: offsetOf('from', input.option('from') ?? '0'),
        to: to === undefined ? Number.MAX_SAFE_INTEGER : offsetOf('to', to),
        what: input.has('records') ? ('records' as const) : ('batches' as const),
        whenRead: () => input.output.write(''),
      };
      if (request.from > request.to)
        throw new UsageError(`--from ${request.from} is behind --to ${request.to}`);
      let code: number = exitCodes.ok;
      await dumpLog(directory, request, (line) => {
        input.signal.throwIfAborted();
        if ('bad' in line) code = exitCodes.checkFailed;
        // What a record lacks is left out: any word for it could be its value.
        const fields = Object.entries(line).flatMap(([key, value]) =>
          value === null ? [] : [[key, value] as const],
        );
        if (input.output.isJson) input.output.value(Object.fromEntries(fields));
        else
          input.output.print(
            fields.map(([key, value]) => `${key}=${printable(String(value))}`).join(' '),
          );
      });
      return code;
    }),
};

/** Whoever produced a record would otherwise command the terminal, and forge lines of the dump. */
function printable(text: string): string {
  return text.replaceAll(
    /\p{Cc}/gu,
    (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

function open(
  input: CommandContext,
  work: (directory: OfflineDirectory) => Promise<number>,
): Promise<number> {
  const fs = nodeFileSystem({});
  const isThere = async (path: string) => (await fs.stat(`${path}/${dataFile}`)) !== undefined;
  const stores = existingStores(lmdbKeyValueOpener({ clock: nodeClock }), isThere);
  const ports = { fs, stores, clock: nodeClock };
  return withOfflineDirectory(ports, resolve(input.option('data') ?? './data'), work);
}

/** The log of that name, with a record, with files, or with both. */
async function keyIn({ fs, path, store }: OfflineDirectory, name: string): Promise<LogKey> {
  const key = parseLogName(name);
  if (key === undefined)
    throw new UsageError(
      `${JSON.stringify(name)} names no log: expected <topic id>-<partition>; log dump without a name lists them`,
    );
  if (store.metadata(key) === undefined && (await fs.stat(`${path}/logs/${name}`)) === undefined)
    throw new UsageError(`${path} has no log ${name}; log dump without a name lists them`);
  return key;
}

function offsetOf(name: string, text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new UsageError(`--${name} ${text}: expected an offset`);
  return Number(text);
}
