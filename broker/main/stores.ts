/** Opens a node's storage: the durable meta store, the rebuildable index store and the logs. */
import { storedFeatureLevel } from '../../controller/state/quorum-recovery.ts';
import type { TopicImage } from '../../proto/metadata/image.ts';
import { isRetiredLevel, retiredLevelError } from '../../proto/model/cluster/feature-levels.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { LinkEndpoint } from '../../proto/runtime/link.ts';
import { hadRaftState, raftStateLostError } from '../cluster/bootstrap-file.ts';
import type { ClusterTime } from '../cluster/cluster-time.ts';
import { awaitSupportedLevel } from '../cluster/level-check.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import { topicLogConfig } from '../replication/partition-metadata.ts';
import type { ChecksummedStore } from '../storage/checksummed-store.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import type { DescriptorShortage } from '../storage/descriptor-shortage.ts';
import { FileSystemError } from '../storage/disk/file-system.ts';
import { LogDirectory } from '../storage/log-directory.ts';
import { savedJournalFloor } from '../storage/log-store.ts';
import { openIndexStore } from '../storage/segment/index-store.ts';
import { openMetaStore } from './meta-store.ts';
import type { NodeRuntime } from './node-runtime.ts';
import { shareMemory } from './resource-limits.ts';

export interface StoresOptions {
  readonly directory: DataDirectory;
  readonly runtime: NodeRuntime;
  readonly endpoint: LinkEndpoint;
  readonly signal: AbortSignal;
  readonly shortage: DescriptorShortage;
  readonly time: ClusterTime;
  readonly config: NodeConfig;
  readonly findTopic: (topicId: TopicId) => TopicImage | undefined;
  onFatal(caught: unknown): void;
}

export interface Stores {
  readonly meta: ChecksummedStore;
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
  const meta = await openMetaStore(keyValue, directory.path, logger);
  try {
    await checkNotOlder(directory, meta);
    await checkLevel(options, meta);
  } catch (caught) {
    await meta.close();
    throw caught;
  }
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
    isMetaUnchecked: !meta.hasChecksums,
    index,
    shortage: options.shortage,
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
      maxProducerBytes: memory.maxProducerBytes,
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

/**
 * Gives checksums to a store that is new or in format 2. The format number rises first, so that no
 * version that would change rows without their checksums can open the store. If the disk is full or
 * the node crashes, the next call continues.
 */
export async function addChecksums(
  directory: DataDirectory,
  meta: ChecksummedStore,
): Promise<void> {
  try {
    await directory.raiseFormat();
  } catch (caught) {
    if (caught instanceof FileSystemError && caught.isFull) return;
    throw caught;
  }
  await meta.saveChecksums();
}

/**
 * Refuses a retired level before anything is written. A controller judges by its own metadata, and so
 * needs no quorum. A directory in the newest format is exempt: it is new or has seen a supported level.
 * The level is checked again when a controller becomes active, and when a broker registers.
 */
async function checkLevel(options: StoresOptions, meta: ChecksummedStore): Promise<void> {
  const { directory, config, runtime, endpoint, signal } = options;
  if (meta.hasChecksums || (await directory.hasNewestFormat())) return;
  if (!config.roles.includes('controller'))
    return awaitSupportedLevel({ ...runtime, endpoint, signal, meta, quorum: config.quorum });
  const level = storedFeatureLevel(meta);
  if (isRetiredLevel(level)) throw retiredLevelError(`the metadata in ${directory.path}`, level);
}

/** Refuses an emptied or older store. Recovery would otherwise cut the logs back to match it. */
async function checkNotOlder(directory: DataDirectory, meta: KeyValueStore): Promise<void> {
  const floor = savedJournalFloor(meta);
  if (floor === undefined && (await hadRaftState(directory)))
    throw raftStateLostError(directory.path);
  await directory.checkCleanShutdown(floor);
}
