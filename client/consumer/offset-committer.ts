/**
 * Commits a member's offsets. One request is in flight at a time, and commits made meanwhile are
 * combined into the next. A partition's offset never decreases, except after a seek.
 *
 * Invariant: a commit carries a generation from the session in which the partition was owned, so
 * the coordinator rejects it once the partition has another owner (rule commits-are-fenced). If the partition was
 * reassigned to this same member, the coordinator would accept a stale commit, so the client first
 * checks it against the group's current offset.
 */
import type { TransactionRef } from '../../proto/generated/highwater/v1/common.ts';
import type { OffsetCommit } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionKey, partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import { leaderEpoch, type Offset } from '../../proto/model/offset.ts';
import {
  fetchCommittedOffsets,
  type GroupCoordinatorClient,
} from '../context/group-coordinator-client.ts';
import type { Transaction } from '../producer/transaction.ts';
import type { EpochStart, ReadEpochs } from '../reader/core/read-epochs.ts';
import type { HandledUpTo } from './core/offset-tracker.ts';
import type { OwnedPartition } from './owned-partition.ts';

interface PendingCommit {
  readonly owned: OwnedPartition;
  /** The partition's seek ID when the commit was requested. */
  readonly seekId: symbol;
  readonly epochs: ReadEpochs;
  upTo: HandledUpTo;
  /** The records handled beyond `upTo`, encoded. */
  finished: string;
  readonly waiters: { resolve(): void; reject(error: HighwaterError): void }[];
}

interface MemberIdentity {
  readonly group: string;
  readonly memberId: string;
  readonly generation: number;
}

/** Includes retries across coordinator changes. */
const commitTimeoutMs = 30_000;

export class OffsetCommitter {
  readonly #coordinator: GroupCoordinatorClient;
  readonly #identity: () => MemberIdentity;
  /** Keyed by seek ID, so that commits from before and after a seek stay separate and in order. */
  #pending = new Map<symbol, PendingCommit>();
  /** The number of unfinished commits per partition. */
  readonly #unfinished = new Map<string, number>();
  /** Numbers the requests, so that a delayed attempt cannot overwrite a later commit. */
  #sequence = 0;
  readonly #staged = new WeakMap<Transaction, Map<symbol, PendingCommit>>();
  #isRunning = false;
  #currentRequest: Promise<void> = Promise.resolve();

  constructor(coordinator: GroupCoordinatorClient, identity: () => MemberIdentity) {
    this.#coordinator = coordinator;
    this.#identity = identity;
  }

  get hasPendingCommits(): boolean {
    return this.#unfinished.size > 0;
  }

  /** Resolves once the coordinator has replicated the commit to every in-sync replica. */
  commit(owned: OwnedPartition, upTo: HandledUpTo): Promise<void> {
    const { seekId, epochs } = owned;
    const known = this.#pending.get(seekId);
    const finished = owned.finishedFrom(upTo.offset);
    if (known === undefined && owned.hasCommitted(upTo.offset, finished)) return Promise.resolve();
    if (known === undefined) this.#count(owned, 1);
    return new Promise((resolve, reject) => {
      const pending = known ?? { owned, seekId, epochs, upTo, finished, waiters: [] };
      if (upTo.offset > pending.upTo.offset) pending.upTo = upTo;
      if (upTo.offset === pending.upTo.offset) pending.finished = finished;
      pending.waiters.push({ resolve, reject });
      this.#pending.set(seekId, pending);
      if (!this.#isRunning) void this.#run();
    });
  }

  /** Adds an offset to a transaction, which sends all of them together just before it commits. */
  stage(
    transaction: Transaction,
    owned: OwnedPartition,
    upTo: HandledUpTo,
    { seekId, epochs }: Pick<OwnedPartition, 'seekId' | 'epochs'> = owned,
  ): void {
    const commits = this.#staged.get(transaction) ?? this.#join(transaction);
    const known = commits.get(seekId);
    if (known === undefined)
      commits.set(seekId, { owned, seekId, epochs, upTo, finished: '', waiters: [] });
    else if (upTo.offset > known.upTo.offset) known.upTo = upTo;
  }

  /** Commits the partition's start position, so that a later owner starts there too. */
  commitStart(owned: OwnedPartition): Promise<void> {
    const { offset, epoch } = owned.next;
    return this.commit(owned, { offset, leaderEpoch: epoch ?? leaderEpoch(0) });
  }

  /** Resolves once the partition has no unfinished commit, including from an earlier ownership. */
  async flush(key: string): Promise<void> {
    while (this.#unfinished.has(key)) {
      await Promise.resolve();
      await this.#currentRequest;
    }
  }

  /** Fails the unsent commits. The request in flight continues, including its retries. */
  endSession(): void {
    const waiting = [...this.#pending.values()];
    this.#pending = new Map();
    for (const commit of waiting) {
      this.#count(commit.owned, -1);
      rejectCommit(
        commit,
        new HighwaterError('STALE_GENERATION', "the consumer's group session has ended"),
      );
    }
  }

  #join(transaction: Transaction): Map<symbol, PendingCommit> {
    const commits = new Map<symbol, PendingCommit>();
    this.#staged.set(transaction, commits);
    transaction.stage({
      send: (ref) => this.#sendStaged([...commits.values()], ref),
      onCommitted: () => commits.forEach(resolveCommit),
    });
    return commits;
  }

  /**
   * Each offset is sent with the generation that assigned its partition, so the coordinator rejects it
   * if the partition has changed hands since, even if it came back to this member.
   */
  async #sendStaged(commits: readonly PendingCommit[], transaction: TransactionRef): Promise<void> {
    for (const commit of commits) commit.finished = commit.owned.finishedFrom(commit.upTo.offset);
    const sequence = ++this.#sequence;
    const generations = new Set(commits.map(({ owned }) => owned.generation));
    await Promise.all(
      Array.from(generations, async (generation) => {
        const batch = commits.filter(({ owned }) => owned.generation === generation);
        const request = {
          ...this.#identity(),
          generation,
          offsets: batch.map(toOffsetCommit),
          sequence,
          transaction,
        };
        const errors = await this.#coordinator.commit(request, commitTimeoutMs);
        for (const [index, { owned }] of batch.entries()) {
          const error = errors[index];
          if (error !== undefined) throw commitError(owned, error);
          // The coordinator does not notice if this member dropped and reopened the partition in one
          // generation. From now on that is safe, because reopening waits for the pending offset.
          if (owned.isReleased)
            throw commitError(
              owned,
              new HighwaterError(
                'STALE_GENERATION',
                'the partition was released during the transaction',
              ),
            );
        }
      }),
    );
  }

  #count({ key }: OwnedPartition, change: 1 | -1): void {
    const count = (this.#unfinished.get(key) ?? 0) + change;
    if (count === 0) this.#unfinished.delete(key);
    else this.#unfinished.set(key, count);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    // Let the caller add the commits of other partitions first.
    await Promise.resolve();
    while (this.#pending.size > 0) {
      const pending = [...this.#pending.values()];
      this.#pending = new Map();
      const batch: PendingCommit[] = [];
      for (const commit of pending) {
        // The previous request may already have covered this commit.
        if (isCommitted(commit)) resolveCommit(commit);
        else batch.push(commit);
      }
      if (batch.length > 0) this.#currentRequest = this.#send(batch);
      await this.#currentRequest;
      for (const { owned } of pending) this.#count(owned, -1);
    }
    this.#isRunning = false;
  }

  async #send(pending: readonly PendingCommit[]): Promise<void> {
    let batch = pending;
    try {
      const identity = this.#identity();
      if (batch.some(({ owned }) => owned.isReassigned))
        batch = await this.#rejectStale(batch, identity);
      if (batch.length === 0) return;
      const offsets = batch.map(toOffsetCommit);
      const request = { ...identity, offsets, sequence: ++this.#sequence };
      const errors = await this.#coordinator.commit(request, commitTimeoutMs);
      batch.forEach((pending, index) => {
        const error = errors[index];
        if (error === undefined) resolveCommit(pending);
        else rejectCommit(pending, error);
      });
    } catch (caught) {
      const error = HighwaterError.from(caught);
      for (const commit of batch) rejectCommit(commit, error);
    }
  }

  /** Fails commits that would rewind the group or undo a reset, and returns the others. */
  async #rejectStale(
    batch: readonly PendingCommit[],
    identity: { readonly group: string; readonly generation: number },
  ): Promise<readonly PendingCommit[]> {
    const reassigned = batch.filter(({ owned }) => owned.isReassigned);
    const partitions = reassigned.map(({ owned: { topic, partition } }) => ({
      ...topic,
      partition,
    }));
    const commits = await fetchCommittedOffsets(this.#coordinator, identity, partitions);
    const found = new Map(
      commits.map((commit) => [
        partitionKey(commit.topicId, commit.partition),
        commit.position?.offset,
      ]),
    );
    const stale = new Set(
      reassigned.filter((commit) => !continuesGroupOffset(commit, found.get(commit.owned.key))),
    );
    const error = new HighwaterError(
      'STALE_GENERATION',
      "the group's offset was changed by another member or by a reset",
    );
    for (const commit of stale) rejectCommit(commit, error);
    return batch.filter((commit) => !stale.has(commit));
  }
}

/** False if another member has committed further, or the group was reset or deleted. */
function continuesGroupOffset({ owned, upTo }: PendingCommit, found: Offset | undefined): boolean {
  const { committed } = owned;
  if (committed === undefined || found === undefined) return committed === found;
  return found >= committed && found <= upTo.offset;
}

function toOffsetCommit({ owned, epochs, upTo, finished }: PendingCommit): OffsetCommit {
  return {
    topicId: owned.topic.topicId,
    topic: '',
    partition: partitionNumber(owned.partition),
    position: upTo,
    metadata: formatCommitMetadata(
      owned.initialPartitionCount,
      epochs.below(upTo.offset),
      finished,
    ),
  };
}

function isCommitted({ owned, seekId, upTo, finished }: PendingCommit): boolean {
  return owned.seekId === seekId && owned.hasCommitted(upTo.offset, finished);
}

function resolveCommit({ owned, seekId, upTo, finished, waiters }: PendingCommit): void {
  owned.recordCommit(seekId, upTo.offset, finished);
  for (const waiter of waiters) waiter.resolve();
}

function rejectCommit({ owned, waiters }: PendingCommit, error: HighwaterError): void {
  const wrapped = commitError(owned, error);
  for (const waiter of waiters) waiter.reject(wrapped);
}

function commitError(owned: OwnedPartition, error: HighwaterError): HighwaterError {
  const { topic, partition } = owned.topicPartition;
  return new HighwaterError(error.code, `cannot commit ${topic}/${partition}: ${error.message}`, {
    cause: error,
    details: { ...error.details, topic, partition },
    outcome: error.outcome,
  });
}

const metadataPattern =
  /^began with (\d+) partitions(?:; read epoch (\d{1,15}) from (\d{1,15}))?(?:; finished (.+))?$/;

/**
 * Formats the metadata stored with each commit. It is plain text because operators see it.
 *
 * - The topic's partition count when the group began reading it distinguishes two kinds of
 *   uncommitted partition. One that was added later is read from its beginning; one whose owner
 *   died before committing starts at `from`. This count never grows, whichever member commits.
 * - The start of the last epoch read is where the next owner resumes if that epoch is lost.
 * - The finished records are those handled beyond the offset, which the next owner skips.
 */
export function formatCommitMetadata(
  initialPartitionCount: number,
  epochStart?: EpochStart,
  finished = '',
): string {
  const parts = [`began with ${initialPartitionCount} partitions`];
  if (epochStart !== undefined)
    parts.push(`read epoch ${epochStart.epoch} from ${epochStart.from}`);
  if (finished !== '') parts.push(`finished ${finished}`);
  return parts.join('; ');
}

/** Drops the parts of commit metadata that refer to leader epochs. That of other clients is unchanged. */
export function withoutEpochs(metadata: string): string {
  const count = metadataPattern.exec(metadata)?.[1];
  return count === undefined ? metadata : formatCommitMetadata(Number(count));
}

/** The metadata's finished records, still encoded. */
export function parseFinished(metadata: string): string {
  return metadataPattern.exec(metadata)?.[4] ?? '';
}

/** Undefined if nothing was read before the commit, or if another client wrote the metadata. */
export function parseEpochStart(metadata: string): EpochStart | undefined {
  const [, , epoch, from] = metadataPattern.exec(metadata) ?? [];
  return epoch === undefined ? undefined : { epoch: Number(epoch), from: Number(from) };
}

/** The lowest initial partition count per topic. Metadata in other formats is ignored. */
export function parseInitialPartitionCounts(
  commits: readonly { readonly topicId: TopicId; readonly metadata: string }[],
): ReadonlyMap<TopicId, number> {
  const counts = new Map<TopicId, number>();
  for (const { topicId, metadata } of commits) {
    const count = metadataPattern.exec(metadata)?.[1];
    if (count === undefined) continue;
    counts.set(topicId, Math.min(counts.get(topicId) ?? Number.POSITIVE_INFINITY, Number(count)));
  }
  return counts;
}
