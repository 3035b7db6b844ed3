/** A broker's part in the backup, as its API and its shutdown see it. */

import type {
  BackupStatus,
  CreateRecoveryPointResponse,
  DescribeBackupResponse,
} from '../../proto/generated/highwater/v1/admin.ts';
import { brokerMethods } from '../../proto/link/methods.ts';
import { describeBlocker } from '../../proto/model/cluster/backup-status.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import type { BackupService, PointRequest } from '../api/admin/backup-api.ts';
import { ObjectStoreError, toRemoteError } from '../tiering/object-store/object-store.ts';
import {
  BackupCoordinator,
  type BackupCoordinatorOptions,
  backupCoordinatorOf,
} from './backup-coordinator.ts';
import { setHold } from './core/catalog.ts';
import { isBackedUp } from './core/metadata-copy.ts';
import { LeaderBackups, type LeaderBackupsOptions, noBucket } from './leader-backups.ts';
import type { Ownership } from './ownership.ts';

type BrokerBackupsOptions = LeaderBackupsOptions &
  Omit<BackupCoordinatorOptions, 'ownership' | 'signal'>;

/** The time that a response may take after the coordinator has stopped waiting: one round trip. */
const responseMs = 500;

export class BrokerBackups implements BackupService {
  readonly leaders: LeaderBackups;
  readonly #options: BrokerBackupsOptions;
  readonly #closed = new AbortController();
  readonly #coordinator: BackupCoordinator | undefined;

  constructor(options: BrokerBackupsOptions) {
    const { ownership, calls } = options;
    this.#options = options;
    this.#coordinator =
      ownership && new BackupCoordinator({ ...options, ownership, signal: this.#closed.signal });
    this.leaders = new LeaderBackups(options);
    calls.handle(brokerMethods.requestPoint, async (request) =>
      this.#require().coordinator.request(request),
    );
  }

  get status(): BackupStatus | undefined {
    return this.#coordinator?.status;
  }

  async markBucket(): Promise<void> {
    try {
      await this.#require().ownership.markBucket();
    } catch (error) {
      if (!(error instanceof ObjectStoreError)) throw error;
      const code = error.kind === 'unavailable' ? 'REMOTE_STORAGE_UNAVAILABLE' : 'INVALID_CONFIG';
      throw new HighwaterError(code, `remote storage is not ready: ${error.message}`);
    }
  }

  async describe(topicId: TopicId | undefined): Promise<DescribeBackupResponse> {
    const { ownership, coordinator } = this.#require();
    try {
      const catalog = await ownership.open();
      const newest = topicId && (await coordinator.readNewest(catalog));
      const partitions = [...(newest?.ranges.values() ?? [])]
        .filter((range) => range.topicId === topicId)
        .map(({ partition, endOffset, copy }) => ({ partition, endOffset, isTiered: copy === '' }));
      return { owner: catalog.owner, points: catalog.points, partitions };
    } catch (error) {
      throw toRemoteError(error);
    }
  }

  async hold(sequence: number, isReleased: boolean): Promise<void> {
    const { ownership } = this.#require();
    const changed = ownership.change((catalog) => {
      const isListed = catalog.points.some((point) => point.sequence === sequence);
      // A retry finds that a released point has expired.
      if (isListed || (isReleased && sequence > 0 && sequence < catalog.horizon))
        return setHold(catalog, sequence, isReleased ? undefined : 'an operator');
      throw new HighwaterError(
        'INVALID_REQUEST',
        `there is no recovery point ${sequence}; run "highwater backup list" to see which there are`,
      );
    });
    await changed.catch((error: unknown) => Promise.reject(toRemoteError(error)));
  }

  async requestPoint({
    timeoutMs,
    ...request
  }: PointRequest): Promise<CreateRecoveryPointResponse> {
    const { calls, metadata } = this.#options;
    this.#require();
    return calls.toBroker(
      () => backupCoordinatorOf(metadata.image),
      brokerMethods.requestPoint,
      { ...request, maxWaitMs: Math.floor(Math.max(timeoutMs / 2, timeoutMs - responseMs)) },
      { timeoutMs, signal: this.#closed.signal },
    );
  }

  async saveTail(topicId: TopicId | undefined, timeoutMs: number): Promise<void> {
    const { metadata, ownership, logger } = this.#options;
    const topics = metadata.image.topics
      .values()
      .filter((topic) => topicId === undefined || topic.topicId === topicId);
    if (ownership === undefined || metadata.isStale || !topics.some(isBackedUp)) return;
    const { catalog } = ownership;
    if (catalog !== undefined && catalog.owner !== ownership.clusterId) return;
    const reason = await this.requestPoint({
      topicId,
      timeoutMs,
      waitedMs: 0,
      isRoutine: true,
    }).then(
      ({ point, blocker }) => (point === undefined ? describeBlocker(blocker) : undefined),
      (caught: unknown) => HighwaterError.from(caught).message,
    );
    if (reason !== undefined)
      logger.warn(
        'backup-tail-missing',
        `No recovery point was made in time, so the backup may lack the last changes: ${reason}`,
        { topic: topicId && topics[0]?.name, timeoutMs },
      );
  }

  close(): void {
    this.#closed.abort();
  }

  #require(): { readonly ownership: Ownership; readonly coordinator: BackupCoordinator } {
    const { ownership, nodeId } = this.#options;
    const coordinator = this.#coordinator;
    if (ownership === undefined || coordinator === undefined) throw noBucket(nodeId);
    return { ownership, coordinator };
  }
}
