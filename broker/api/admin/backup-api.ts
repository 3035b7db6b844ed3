/** Authorizes requests about the backup. `broker/backup` does the work. */

import { topicNamed } from '../../../proto/metadata/image.ts';
import type {
  BackupBlocker,
  BackupStatus,
  CreateRecoveryPointResponse,
  DescribeBackupResponse,
  HoldRecoveryPointRequest,
} from '../../../proto/model/cluster/backup-status.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import { type Clock, responseDeadline } from '../../../proto/runtime/clock.ts';
import { type MetadataSource, requireLoaded } from '../../cluster/metadata-source.ts';
import type { Admission } from '../admission.ts';
import type { RequestContext } from '../request.ts';

export interface PointRequest {
  /** How long ago the caller first asked. Any point that began since then will do. */
  readonly waitedMs: number;
  readonly timeoutMs: number;
  /** A topic whose records are stored even if something else delays the point. */
  readonly topicId?: TopicId | undefined;
  /** False if an operator has asked. That point shares no page with earlier ones, and is kept longer. */
  readonly isRoutine: boolean;
}

/** Without a bucket, the methods that need one fail with INVALID_CONFIG. */
export interface BackupService {
  /** Undefined without a bucket. */
  readonly status: BackupStatus | undefined;
  /** Makes this broker's bucket the one that all brokers must use. */
  markBucket(): Promise<void>;
  describe(topicId: TopicId | undefined): Promise<DescribeBackupResponse>;
  requestPoint(request: PointRequest): Promise<CreateRecoveryPointResponse>;
  hold(sequence: number, isReleased: boolean): Promise<void>;
  /** Waits for a recovery point before one topic, or this broker, goes away. Only logs a failure. */
  saveTail(topicId: TopicId | undefined, timeoutMs: number): Promise<void>;
}

interface BackupApiOptions {
  readonly admission: Admission;
  readonly metadata: MetadataSource;
  readonly clock: Clock;
  readonly backups: BackupService;
}

/** A response comes at least this often, to say what delays the point. */
const maxWaitMs = 3_000;

export class BackupApi {
  readonly #options: BackupApiOptions;

  constructor(options: BackupApiOptions) {
    this.#options = options;
  }

  async describe(context: RequestContext, name: string): Promise<DescribeBackupResponse> {
    const { admission, metadata, backups } = this.#options;
    admission.authorize(context, 'describe', { kind: 'cluster' });
    requireLoaded(metadata.image);
    const topic = topicNamed(metadata.image, name);
    const isVisible = topic !== undefined && admission.maySeeTopic(context, name);
    return backups.describe(isVisible ? topic.topicId : undefined);
  }

  async createPoint(
    context: RequestContext,
    waitedMs: number,
  ): Promise<CreateRecoveryPointResponse> {
    const { admission, metadata, backups, clock } = this.#options;
    admission.authorize(context, 'alter', { kind: 'cluster' });
    requireLoaded(metadata.image);
    const timeoutMs = Math.min(maxWaitMs, responseDeadline(context, clock) - clock.now());
    const { point, blocker } = await backups.requestPoint({
      waitedMs,
      isRoutine: false,
      timeoutMs: Math.max(1, timeoutMs),
    });
    return { point, blocker: visibleBlocker(admission, context, blocker) };
  }

  async hold(context: RequestContext, request: HoldRecoveryPointRequest): Promise<void> {
    const { admission, metadata, backups } = this.#options;
    admission.authorize(context, 'alter', { kind: 'cluster' });
    requireLoaded(metadata.image);
    await admission.audited(context, 'holdRecoveryPoint', request, () =>
      backups.hold(request.sequence, request.release),
    );
  }
}

/** Hides a blocker's partition from a client that may not see its topic. */
export function visibleBlocker(
  admission: Admission,
  context: RequestContext,
  blocker: BackupBlocker | undefined,
): BackupBlocker | undefined {
  if (!blocker?.topic || admission.maySeeTopic(context, blocker.topic)) return blocker;
  return { topic: '', partition: 0, reason: 'a topic that you may not describe delays it' };
}
