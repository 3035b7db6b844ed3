/** The stores of a node's directory: what must be transactional, what can be rebuilt, and the logs. */
import { quorumTables } from '../../controller/raft/store-rows.ts';
import type { TopicImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import type { NodeSettings } from '../../proto/model/node-settings.ts';
import type { KeyValueOpener, KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { ClusterTime } from '../cluster/cluster-time.ts';
import { topicLogConfig } from '../replication/partition-metadata.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import { openIndexStore } from '../storage/index-store.ts';
import { LogDirectory } from '../storage/log-directory.ts';
import { logTables } from '../storage/log-store.ts';
import type { Machine } from './machine.ts';
import { sharesOf } from './memory-shares.ts';

export interface StoresOptions {
  readonly directory: DataDirectory;
  readonly machine: Machine;
  readonly time: ClusterTime;
  readonly settings: NodeSettings;
  readonly topicOf: (topicId: TopicId) => TopicImage | undefined;
  onFatal(caught: unknown): void;
}

export interface Stores {
  readonly meta: KeyValueStore;
  readonly index: KeyValueStore;
  readonly logs: LogDirectory;
}

/** Opens and recovers. Indexes are made anew after a stop that was not clean. */
export async function openStores(options: StoresOptions): Promise<Stores> {
  const { directory, machine, settings, topicOf } = options;
  const { tailCacheBytes, maxUnstoredBytes, maxUnstoredBytesPerLog } = sharesOf(
    Number(settings.get('memory-bytes')),
  );
  const { keyValue, clock, logger } = machine;
  // A process that did not stop in order has left it; on a full disk this start needs it more.
  await directory.releaseShutdownSpace();
  const meta = await openMeta(keyValue, directory.path);
  if (directory.cleanShutdown === undefined) await keyValue.wipe(`${directory.path}/index`);
  const index = await openIndexStore(keyValue, `${directory.path}/index`);
  // A store that cannot be opened leaves a stop in order as it was.
  await directory.clearCleanShutdown();
  const logs = await LogDirectory.open({
    directory,
    clock,
    random: machine.logRandom ?? machine.random,
    expiryTime: () => options.time.confirmed(),
    logger,
    meta,
    index,
    limits: {
      reserveBytes: Number(settings.get('disk-reserve-bytes')),
      stalledMs: Number(settings.get('disk-stall-ms')),
      retentionCheckMs: Number(settings.get('retention-check-ms')),
      compactionCheckMs: Number(settings.get('cleaner-check-ms')),
      compactionBytesPerSecond: Number(settings.get('cleaner-bytes-per-second')),
      maxCompactionMapBytes: Number(settings.get('cleaner-memory-bytes')),
      scrubBytesPerSecond: Number(settings.get('scrub-bytes-per-second')),
      tailCacheBytes,
      maxUnstoredBytes,
      maxUnstoredBytesPerLog: maxUnstoredBytesPerLog,
      ...machine.logLimits,
    },
    configOf: (key) => topicLogConfig(topicOf(key.topicId)),
    onFatal: (caught) => options.onFatal(caught),
  });
  // Without it the node runs as well.
  await directory.reserveShutdownSpace().catch(() => undefined);
  return { meta, index, logs };
}

/** What it held cannot be made anew here: whoever sees it fail has to be told where it comes from. */
async function openMeta(keyValue: KeyValueOpener, path: string): Promise<KeyValueStore> {
  const tables = [...logTables, ...quorumTables];
  try {
    return await keyValue.open(`${path}/meta`, { durability: 'synced', tables });
  } catch (caught) {
    const error = HighwaterError.from(caught);
    if (error.code !== 'DAMAGED_LOG') throw caught;
    const advice = `Keep a copy of ${path}, and go on as after a disk was replaced (docs/operations.md).`;
    throw new HighwaterError('DAMAGED_LOG', `${error.message}. ${advice}`, { cause: caught });
  }
}
