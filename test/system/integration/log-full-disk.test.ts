/** Fills a log on a 1 MiB tmpfs. Requires permission to mount one. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { DataDirectory } from '../../../broker/storage/data-directory.ts';
import { nodeFileSystem } from '../../../broker/storage/disk/node-file-system.ts';
import type { LogFailure } from '../../../broker/storage/log/log-truncation.ts';
import type { PartitionLog } from '../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig } from '../../../broker/storage/log-config.ts';
import { LogDirectory } from '../../../broker/storage/log-directory.ts';
import { logTables } from '../../../broker/storage/log-store.ts';
import { indexTables } from '../../../broker/storage/segment/index-store.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../proto/runtime/node/node-random.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import { batch } from '../../broker/storage/batches.ts';
import { keyOf } from '../../broker/storage/log-world.ts';

const mountPoint = mkdtempSync(join(tmpdir(), 'highwater-full-disk-'));

function tryMount(): boolean {
  try {
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', mountPoint], {
      stdio: 'ignore',
    });
    return true;
  } catch {
    return false;
  }
}

const canMount = tryMount();
const title = canMount
  ? 'a log on a full disk'
  : 'a log on a full disk (skipped: cannot mount a tmpfs)';

beforeAll(() => {
  if (canMount) mkdirSync(`${mountPoint}/data`);
});
afterAll(() => {
  if (canMount) execFileSync('umount', [mountPoint]);
  rmSync(mountPoint, { recursive: true, force: true });
});

async function open(data: DataDirectory): Promise<LogDirectory> {
  const opener = new MemoryKeyValueStorage().mount();
  return LogDirectory.open({
    directory: data,
    clock: nodeClock,
    random: nodeRandom,
    logger: silentLogger,
    meta: await opener.open('/meta', { durability: 'synced', tables: logTables }),
    index: await opener.open('/index', { durability: 'unsynced', tables: indexTables }),
    // Disable the free space reserve, so that writes hit a real ENOSPC.
    limits: { reserveBytes: -1e9 },
    configOf: () => defaultLogConfig,
    onFatal: (caught) => {
      throw caught;
    },
  });
}

/** Resolves when all appends are stored, or with the failure. */
function settled(log: PartitionLog): Promise<LogFailure | undefined> {
  return new Promise((resolve) => {
    log.listener = {
      onStored: (storedEnd) => {
        if (storedEnd === log.logEndOffset) resolve(undefined);
      },
      onFailure: resolve,
    };
  });
}

describe.skipIf(!canMount)(title, () => {
  test('a partition log on a full disk rejects appends with DISK_FULL until space is freed', async () => {
    const ballast = `${mountPoint}/ballast`;
    writeFileSync(ballast, Buffer.alloc(300_000));
    const data = await DataDirectory.open(nodeFileSystem(), `${mountPoint}/data`);
    const directory = await open(data);
    const [log] = await directory.create([keyOf(0)]);
    if (log === undefined) throw new Error('the log was not created');

    let failure: LogFailure | undefined;
    let stored = 0;
    while (failure === undefined) {
      const done = settled(log);
      const added = batch({ baseOffset: log.logEndOffset, payload: 50_000, fill: 1 });
      if (log.append([added]).kind === 'rejected') break;
      failure = await done;
      if (failure === undefined) stored = log.storedEnd;
    }
    expect(failure?.code).toBe('DISK_FULL');
    expect(stored).toBeGreaterThan(5);
    expect(log.storedEnd).toBe(stored);

    rmSync(ballast);
    await log.checkpoints.flush();
    const done = settled(log);
    const again = batch({ baseOffset: log.logEndOffset, payload: 50_000, fill: 2 });
    expect(log.append([again]).kind).toBe('accepted');
    expect(await done).toBeUndefined();
    expect(log.storedEnd).toBe(stored + 1);

    for (let from = log.logStartOffset; from < log.logEndOffset;) {
      const read = await log.read({ from, maxBytes: 1e7, upTo: log.logEndOffset });
      expect(read.endOffset).toBeGreaterThan(from);
      from = read.endOffset;
    }
    await directory.close({ brokerEpoch: undefined });
    await data.release();
  });
});
