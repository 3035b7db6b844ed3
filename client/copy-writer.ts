/** Writes records and group offsets that come from another log, for a restore or a mirror. Not public API. */

import { adminService } from '../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import type { TopicIdPartition } from '../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../proto/model/offset.ts';
import { guardLockFor, type MirrorPhase } from '../proto/model/settings/topic-state.ts';
import { withoutEpochs } from './consumer/offset-committer.ts';
import type { ClientContext } from './context/client-context.ts';
import { GroupCoordinatorClient } from './context/group-coordinator-client.ts';
import { addressOf, leaderOf } from './metadata/cluster-view.ts';

export interface NamedPartition extends TopicIdPartition {
  readonly topic: string;
}

export interface CopiedOffset extends TopicIdPartition {
  readonly offset: Offset;
  /** Replaces `offset`, if a Kafka client committed a negative one. */
  readonly negativeOffset?: number | undefined;
  /** 0 if the epochs of this log differ from those of the original. */
  readonly leaderEpoch: LeaderEpoch;
  readonly metadata: string;
  /** The principal to charge, instead of the caller. */
  readonly owner?: string | undefined;
}

interface Limits {
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
}

/** This many fit in one request even with the longest metadata. */
const offsetsPerCommit = 500;

/** Every call retries across leader changes. With `phase`, it fails unless the topic is a mirror in that phase. */
export class CopyWriter {
  readonly #context: ClientContext;
  readonly #limits: Limits;

  constructor(context: ClientContext, limits: Limits) {
    this.#context = context;
    this.#limits = limits;
  }

  /** The cluster that owns this cluster's bucket. Undefined if it has none. */
  async bucketOwner(): Promise<string | undefined> {
    try {
      return (
        await this.#context.calls.call(adminService.describeBackup, { topic: '' }, this.#limits)
      ).owner;
    } catch (caught) {
      if (HighwaterError.from(caught).code === 'INVALID_CONFIG') return undefined;
      throw caught;
    }
  }

  async append(target: NamedPartition, batches: Buffer): Promise<void> {
    await this.#context.calls.call(
      adminService.restoreRecords,
      { ...target, batches },
      this.#limits,
      () => this.#leaderAddress(target),
    );
  }

  async deleteRecords(
    target: NamedPartition,
    beforeOffset: Offset,
    phase?: MirrorPhase,
  ): Promise<void> {
    const topicGuard = phase && guardLockFor({ kind: 'mirroring', phase });
    const request = { ...target, beforeOffset, topicGuard };
    await this.#context.calls.call(adminService.deleteRecords, request, this.#limits, () =>
      this.#leaderAddress(target),
    );
  }

  /** Resolves to false if the group has members, which makes it refuse the offsets. */
  async commitOffsets(
    group: string,
    copies: readonly CopiedOffset[],
    phase?: MirrorPhase,
  ): Promise<boolean> {
    const { signal, timeoutMs } = this.#limits;
    const rest = copies.map(
      ({ topicId, partition, offset, negativeOffset, leaderEpoch, metadata }) => ({
        topicId,
        topic: '',
        partition,
        position: { offset, leaderEpoch },
        negativeOffset,
        metadata: leaderEpoch === 0 ? withoutEpochs(metadata) : metadata,
      }),
    );
    const topicGuard = phase && guardLockFor({ kind: 'mirroring', phase });
    const sender = { group, memberId: '', generation: 0, owner: copies[0]?.owner, topicGuard };
    const coordinator = new GroupCoordinatorClient(this.#context, group, signal);
    try {
      while (rest.length > 0) {
        const [offsets, requestId] = [
          rest.splice(0, offsetsPerCommit),
          this.#context.calls.requestId(),
        ];
        const errors = await coordinator.commit({ ...sender, offsets, requestId }, timeoutMs);
        const error = errors.find((entry) => entry !== undefined);
        if (error?.code === 'GROUP_NOT_EMPTY') return false;
        if (error !== undefined) throw error;
      }
      return true;
    } finally {
      coordinator.close();
    }
  }

  #leaderAddress({ topic, topicId, partition }: NamedPartition): string {
    const { view } = this.#context.metadata;
    const leader = leaderOf(view, topicId, partition);
    if (leader !== undefined) return addressOf(leader.broker);
    if (!view.topicsById.has(topicId)) throw topicGone(topic);
    throw new HighwaterError('LEADER_NOT_AVAILABLE', `${topic}/${partition} has no leader`);
  }
}

export function topicGone(name: string): HighwaterError {
  return new HighwaterError(
    'UNKNOWN_TOPIC',
    `topic "${name}" was deleted while it was being copied`,
  );
}
