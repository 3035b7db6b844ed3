/** Opens a node's storage: the durable meta store, the rebuildable index store and the logs. */
import { quorumTables } from '../../controller/raft/store-rows.ts';
import type { TopicImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import type { NodeConfig } from '../../proto/model/node-settings.ts';
import type { KeyValueOpener, KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { ClusterTime } from '../cluster/cluster-time.ts';
import { topicLogConfig } from '../replication/partition-metadata.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import { LogDirectory } from '../storage/log-directory.ts';
import { logTables } from '../storage/log-store.ts';
import { openIndexStore } from '../storage/segment/index-store.ts';
import type { NodeRuntime } from './node-runtime.ts';
import { shareMemory } from './resource-limits.ts';

export interface StoresOptions {
  readonly directory: DataDirectory;
  readonly runtime: NodeRuntime;
  readonly time: ClusterTime;
  readonly config: NodeConfig;
  readonly findTopic: (topicId: TopicId) => TopicImage | undefined;
  onFatal(caught: unknown): void;
}

export interface Stores {
  readonly meta: KeyValueStore;
  readonly index: KeyValueStore;
  readonly logs: LogDirectory;
}

/** Opens the stores and recovers the logs. Indexes are rebuilt after an unclean shutdown. */
export async function openStores(options: StoresOptions): Promise<Stores> {
  const { directory, runtime, config, findTopic } = options;
  const memory = shareMemory(config.memoryBytes);
  const { keyValue, clock, logger } = runtime;
  // A crash leaves the space reservation behind. On a full disk, recovery needs that space.
  await directory.releaseShutdownSpace();
  const meta = await openMeta(keyValue, directory.path);
  if (directory.cleanShutdown === undefined) await keyValue.wipe(`${directory.path}/index`);
  const index = await openIndexStore(keyValue, `${directory.path}/index`);
  // Do this after opening the stores, so that failing to open one keeps the clean shutdown marker.
  await directory.clearCleanShutdown();
  const logs = await LogDirectory.open({
    directory,
    clock,
    random: runtime.logRandom ?? runtime.random,
    inspectionWorker: runtime.inspectionWorker,
    expiryTime: () => options.time.confirmed(),
    logger,
    meta,
    index,
    limits: {
      reserveBytes: config.diskReserveBytes,
      stalledMs: config.diskStallMs,
      retentionCheckMs: config.retentionCheckMs,
      compactionCheckMs: config.cleanerCheckMs,
      compactionBytesPerSecond: config.cleanerBytesPerSecond,
      maxCompactionMapBytes: config.cleanerMemoryBytes,
      scrubBytesPerSecond: config.scrubBytesPerSecond,
      tailCacheBytes: memory.tailCacheBytes,
      maxUnstoredBytes: memory.maxUnstoredBytes,
      maxUnstoredBytesPerLog: memory.maxUnstoredBytesPerLog,
      maxInlineReadBytes: config.inlineReadBytes,
      ...runtime.logLimits,
    },
    configOf: (key) => topicLogConfig(findTopic(key.topicId)),
    onFatal: (caught) => options.onFatal(caught),
  });
  // Best effort: the node also runs without the reservation.
  await directory.reserveShutdownSpace().catch(() => undefined);
  return { meta, index, logs };
}

/** The meta store cannot be rebuilt locally, so a corruption error explains how to recover. */
async function openMeta(keyValue: KeyValueOpener, path: string): Promise<KeyValueStore> {
  const tables = [...logTables, ...quorumTables];
  try {
    return await keyValue.open(`${path}/meta`, { durability: 'synced', tables });
  } catch (caught) {
    const error = HighwaterError.from(caught);
    if (error.code !== 'CORRUPT_LOG') throw caught;
    const advice = `Back up ${path}, then follow the procedure for replacing a disk (docs/operations/replace-a-disk.md).`;
    throw new HighwaterError('CORRUPT_LOG', `${error.message}. ${advice}`, { cause: caught });
  }
}
