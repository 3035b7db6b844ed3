/**
 * Proves that a replica was still the leader when a linearizable read arrived (rule broker-leases). Without
 * this, a deposed leader that has not noticed yet could serve stale data.
 *
 * 1. After the read arrives, ask the controller quorum for its committed revision.
 * 2. Check that the metadata at that revision still names this replica and epoch. Then no newer
 *    leader had acknowledged anything.
 * 3. Wait until the high watermark reaches the epoch's start, which covers what earlier leaders
 *    acknowledged, and the log end offset as of the read, because `semi-sync` and `leader` writes
 *    are acknowledged above the high watermark.
 * 4. For a committed read, wait until the last stable offset gets there too. A commit is
 *    acknowledged before its markers are written, so any open transaction may be committed.
 *
 * All reads that arrive during one controller round trip share the next. A cancelled proof is
 * dropped at once, because a round trip can take seconds and no limit counts cancelled requests.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { LeaderEpoch, Offset, Revision } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import type { ControllerGateway } from '../../cluster/controller-gateway.ts';
import { type MetadataSource, waitForRevision } from '../../cluster/metadata-source.ts';
import type { Partition } from '../../replication/partition.ts';

export interface LeadershipProverOptions {
  readonly nodeId: NodeId;
  readonly metadata: MetadataSource;
  readonly controller: Pick<ControllerGateway, 'committedRevision'>;
  readonly clock: Clock;
}

export type ProvedReplica = Pick<
  Partition,
  'topicId' | 'partition' | 'leadership' | 'logEndOffset' | 'reader'
>;

export interface PendingProof {
  /** Resolves when a linearizable read can be served. */
  readonly done: Promise<void>;
  /** Rejects `done` with CANCELLED, unless it has settled. */
  readonly cancel: () => void;
}

interface ProofRequest {
  readonly replica: ProvedReplica;
  readonly readUncommitted: boolean;
  /** The log end offset and leader epoch when the request arrived. */
  readonly logEnd: Offset;
  readonly leaderEpoch: LeaderEpoch | undefined;
  readonly deadlineMs: number;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
  isCancelled: boolean;
  /** Interrupts the wait for the high watermark. */
  wake?: () => void;
}

/** Long enough for a failover of the controller. A proof itself takes two round trips. */
const proofTimeoutMs = 5_000;

/** Shared, because one request may cancel thousands of proofs and stack traces are expensive. */
const cancelled = new HighwaterError('CANCELLED', 'the linearizable read was cancelled');

export class LeadershipProver {
  readonly #options: LeadershipProverOptions;
  #lastRoundTrip: Promise<unknown> = Promise.resolve();
  /** The requests that will share the next round trip. */
  #nextBatch: Set<ProofRequest> | undefined;

  constructor(options: LeadershipProverOptions) {
    this.#options = options;
  }

  prove(
    replica: ProvedReplica,
    { readUncommitted = false }: { readonly readUncommitted?: boolean | undefined } = {},
  ): PendingProof {
    const batch = (this.#nextBatch ??= this.#scheduleBatch());
    let request: ProofRequest;
    const done = new Promise<void>((resolve, reject) => {
      request = {
        replica,
        readUncommitted,
        logEnd: replica.logEndOffset,
        leaderEpoch: replica.leadership?.epoch,
        deadlineMs: this.#newDeadline(),
        resolve,
        reject,
        isCancelled: false,
      };
      batch.add(request);
    });
    const cancel = (): void => {
      batch.delete(request);
      request.isCancelled = true;
      request.wake?.();
      request.reject(cancelled);
    };
    return { done, cancel };
  }

  #scheduleBatch(): Set<ProofRequest> {
    const batch = new Set<ProofRequest>();
    const committed = this.#lastRoundTrip.then(() => {
      this.#nextBatch = undefined;
      return this.#options.controller.committedRevision({ deadlineMs: this.#newDeadline() });
    });
    this.#lastRoundTrip = committed.catch(() => undefined);
    void this.#completeBatch(batch, committed);
    return batch;
  }

  async #completeBatch(batch: Set<ProofRequest>, committed: Promise<Revision>): Promise<void> {
    try {
      await waitForRevision(this.#options, await committed, this.#newDeadline());
      for (const request of batch) this.#verify(request).then(request.resolve, request.reject);
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
    batch.clear();
  }

  async #verify(request: ProofRequest): Promise<void> {
    const { nodeId, metadata, clock } = this.#options;
    const { replica, deadlineMs } = request;
    const { leadership } = replica;
    const committed = metadata.image.topics.get(replica.topicId)?.partitions.get(replica.partition);
    if (committed?.leader !== nodeId || committed.leaderEpoch !== leadership?.epoch)
      throw notLeader();
    // After a re-election, everything acknowledged before the request is below the new epoch's
    // start.
    const required =
      leadership.epoch === request.leaderEpoch ? request.logEnd : leadership.epochStart;
    const isSettled = (): boolean => {
      if (request.isCancelled) throw cancelled;
      // A deposed replica still has a high watermark, but it no longer covers all acknowledged
      // writes.
      if (replica.leadership !== leadership) throw notLeader();
      if (!request.readUncommitted && replica.reader.lastStableOffset < required) return false;
      return replica.reader.latestOffset !== undefined && replica.reader.latestOffset >= required;
    };
    const subscribe = (wake: () => void): (() => void) => {
      request.wake = wake;
      return replica.reader.onceChanged(wake);
    };
    if (await waitUntil(isSettled, { clock, deadlineMs, subscribe })) return;
    const message =
      (replica.reader.latestOffset ?? -1) < required
        ? `the high watermark did not reach offset ${required} within ${proofTimeoutMs} ms; a follower may be down or lagging`
        : `the transaction at offset ${replica.reader.lastStableOffset} did not end within ${proofTimeoutMs} ms`;
    throw new HighwaterError('NOT_CAUGHT_UP', message);
  }

  #newDeadline(): number {
    return this.#options.clock.now() + proofTimeoutMs;
  }
}

function notLeader(): HighwaterError {
  return new HighwaterError('NOT_LEADER', 'this broker is no longer the leader of the partition');
}
