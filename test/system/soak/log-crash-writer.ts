/**
 * The process that the log crash test kills. It appends to, truncates and trims several logs, and
 * prints each stored offset. Arguments: `<directory> <mode> <seed>`.
 */
import { DataDirectory } from '../../../broker/storage/data-directory.ts';
import { nodeFileSystem } from '../../../broker/storage/disk/node-file-system.ts';
import type { PartitionLog } from '../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig } from '../../../broker/storage/log-config.ts';
import { LogDirectory } from '../../../broker/storage/log-directory.ts';
import { logTables } from '../../../broker/storage/log-store.ts';
import { indexTables } from '../../../broker/storage/segment/index-store.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { lmdbKeyValueOpener } from '../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../proto/runtime/node/node-random.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { batch } from '../../broker/storage/batches.ts';
import { LossyFileSystem } from '../../support/lossy/lossy-file-system.ts';
import { lossyKeyValueOpener } from '../../support/lossy/lossy-key-value.ts';

const [path = '', mode = 'kill', seed = '0'] = process.argv.slice(2);
const logCount = 8;
const random = new SeededRandom(`writer ${seed}`);

/** Prints a line without buffering it, because the process may be killed at any time. */
function print(fields: readonly (string | number)[]): void {
  process.stdout.write(`${fields.join(' ')}\n`);
}

async function openLogs(): Promise<PartitionLog[]> {
  const real = nodeFileSystem();
  const fs = mode === 'lossy' ? new LossyFileSystem(real) : real;
  const directory = await DataDirectory.open(fs, path);
  await directory.clearCleanShutdown();
  const stores = lmdbKeyValueOpener({ clock: nodeClock });
  const opener = mode === 'lossy' ? lossyKeyValueOpener(stores) : stores;
  if (directory.cleanShutdown === undefined) await opener.wipe(`${path}/index`);
  const logs = await LogDirectory.open({
    directory,
    clock: nodeClock,
    random: nodeRandom,
    logger: silentLogger,
    meta: await opener.open(`${path}/meta`, { durability: 'synced', tables: logTables }),
    index: await opener.open(`${path}/index`, { durability: 'unsynced', tables: indexTables }),
    limits: { journalFileBytes: 256 * 1024, maxJournalFiles: 2, checkpointMs: 30 },
    configOf: () => ({ ...defaultLogConfig, segmentBytes: 64 * 1024 }),
    onFatal: (caught) => {
      print(['fatal', String(caught)]);
      process.exit(1);
    },
  });
  const keys = Array.from({ length: logCount }, (_, at) => ({
    topicId: topicId('00000000-0000-4000-8000-000000000001'),
    partition: partitionNumber(at),
  }));
  const missing = keys.filter((key) => logs.get(key) === undefined);
  await logs.create(missing);
  for (const report of logs.recovered) {
    print(['recovered', report.key.partition, report.verdict, report.logEndOffset]);
  }
  return keys.flatMap((key) => logs.get(key) ?? []);
}

/** Reads the whole log and checks that each batch's payload matches its offset. */
async function check(log: PartitionLog): Promise<void> {
  let from = log.logStartOffset;
  while (from < log.logEndOffset) {
    const read = await log.read({ from, maxBytes: 100_000, upTo: log.logEndOffset });
    if (read.endOffset <= from) throw new Error(`log ${log.key.partition} stops at ${from}`);
    for (const bytes of read.buffers) {
      for (let at = 0; at < bytes.length; at += bytes.readInt32BE(at + 8) + 12) {
        const base = Number(bytes.readBigInt64BE(at));
        const fill = bytes[at + bytes.readInt32BE(at + 8) + 11];
        if (fill !== (base & 0xff))
          throw new Error(`log ${log.key.partition}: wrong payload at offset ${base}`);
      }
    }
    from = read.endOffset;
  }
}

function append(log: PartitionLog): void {
  const batches: Buffer[] = [];
  let baseOffset: number = log.logEndOffset;
  const epoch = log.epochs.at(-1)?.epoch ?? 0;
  for (let left = random.below(6); left >= 0; left--) {
    const count = 1 + random.below(3);
    const payload = random.below(3000);
    batches.push(batch({ baseOffset, count, epoch, payload, fill: baseOffset & 0xff }));
    baseOffset += count;
  }
  log.append(batches);
}

const logs = await openLogs();
for (const log of logs) await check(log);
for (const log of logs) print(['end', log.key.partition, log.logStartOffset, log.logEndOffset]);
for (const log of logs) {
  log.listener = {
    onStored: (storedEnd) => print(['stored', log.key.partition, storedEnd]),
    onFailure: ({ code }) => print(['fatal', code]),
  };
}
print(['running']);
for (;;) {
  for (const log of logs) if (random.below(4) > 0) append(log);
  const log = logs[random.below(logCount)];
  if (log === undefined) continue;
  log.setHighWatermark(offset(Math.max(log.highWatermark, log.storedEnd - 20)));
  if (random.below(12) === 0) {
    const to = Math.max(log.highWatermark, log.logEndOffset - random.below(30));
    print(['truncating', log.key.partition, to]);
    print([
      'truncated',
      log.key.partition,
      await log.truncation.truncateTo(offset(to), { keepCopy: false }),
    ]);
  }
  if (random.below(12) === 0)
    await log.retention.deleteRecords(offset(Math.max(0, log.highWatermark - 50)));
  await new Promise((resolve) => setTimeout(resolve, random.below(4)));
}
