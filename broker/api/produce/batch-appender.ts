/** The last stages of a write: passes its batch to the replica, and turns the outcome into a result. */

import { createFailure, errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import { isTransactional } from '../../../proto/records/control-batch.ts';
import type { ProduceResult } from '../../replication/core/effects.ts';
import type { BatchWrite } from '../../replication/partition.ts';
import type { Principal } from '../../security/authenticator.ts';
import {
  checkLeaderEpoch,
  type HostedPartition,
  type HostedPartitions,
} from '../hosted-partitions.ts';
import type { TrafficStats } from '../traffic.ts';
import type { PendingResponse } from './pending-response.ts';
import type { PartitionWrite } from './produce-request.ts';
import type { Verdict } from './sequence-check.ts';

/** A validated write on its way to the log. */
export interface AppendCandidate extends BatchWrite {
  readonly principal: Principal;
  readonly hosted: HostedPartition;
  readonly write: PartitionWrite;
  readonly header: BatchHeader;
  /** Renewed after every wait. */
  verdict: Verdict;
  /** The request buffer that the batch retains while it waits. */
  readonly payload: Buffer;
  /** The write's position in its request. */
  readonly index: number;
  readonly response: PendingResponse;
}

/**
 * Runs in the tick in which a transactional batch is appended or found to be a duplicate. The batch
 * replicates meanwhile, and is acknowledged only if the check succeeds too.
 */
export type AckCheck = (candidate: AppendCandidate) => Promise<void>;

export class BatchAppender {
  readonly #partitions: HostedPartitions;
  readonly #traffic: TrafficStats;
  readonly #ackCheck: AckCheck;

  constructor(partitions: HostedPartitions, traffic: TrafficStats, ackCheck: AckCheck) {
    this.#partitions = partitions;
    this.#traffic = traffic;
    this.#ackCheck = ackCheck;
  }

  append(candidate: AppendCandidate): void {
    const { hosted, write, batch, header } = candidate;
    const { replica, topic } = hosted;
    // The epoch may have changed while the batch waited.
    const failure = checkLeaderEpoch(this.#partitions, write, replica);
    if (failure !== undefined) return this.reject(candidate, failure);
    const endBefore = replica.logEndOffset;
    if (isTransactional(header)) this.#produceAndCheck(candidate);
    else replica.produce(candidate, this.#acknowledger(candidate));
    // The result cannot tell whether the log grew: a duplicate can time out just like a new batch.
    if (replica.logEndOffset > endBefore)
      this.#traffic.recordProduce(topic.topicId, batch.length, header.recordCount);
  }

  reject({ hosted, write, index, response }: AppendCandidate, failure: Failure): void {
    response.complete(index, {
      topicId: hosted.topic.topicId,
      partition: write.partition,
      failure,
    });
  }

  #produceAndCheck(candidate: AppendCandidate): void {
    const acknowledge = this.#acknowledger(candidate);
    candidate.hosted.replica.produce(candidate, (result) => {
      if (result.kind === 'failed') return acknowledge(result);
      // A duplicate can get here before the check has started.
      queueMicrotask(() => void checked.then((failure) => acknowledge(result, failure)));
    });
    const checked = this.#ackCheck(candidate).then(() => undefined, errorToFailure);
  }

  /** Returns the callback that completes the write. It is made here so that it cannot retain the batch. */
  #acknowledger({
    hosted: { topic, replica },
    write: { partition, expectedOffset },
    header: { maxTimestamp },
    index,
    response,
  }: AppendCandidate): (result: ProduceResult, refusal?: Failure) => void {
    const { topicId } = topic;
    const { usesLogAppendTime } = topic.settings;
    return (result, refusal) => {
      if (refusal !== undefined) {
        const failure = { ...refusal, maybeWritten: true };
        return response.complete(index, { topicId, partition, failure });
      }
      if (result.kind !== 'failed') {
        const { receipt } = result;
        const { logStartOffset } = replica.reader;
        const logAppendTime = usesLogAppendTime && !receipt.isDuplicate ? maxTimestamp : undefined;
        const written = { topicId, partition, receipt, logStartOffset, logAppendTime };
        return response.complete(index, written);
      }
      const { code, outcome } = result;
      const details = this.#partitions.leaderHint({ topicId, topic: '', partition });
      const { logEndOffset } = replica;
      // The loser of a conditional append needs the log end offset to catch up and retry.
      const mismatch = code === 'OFFSET_MISMATCH' && {
        message: `the log was expected to end at offset ${expectedOffset}, but ends at ${logEndOffset}`,
        details: { ...details, logEndOffset },
      };
      const failure = createFailure(code, { outcome, details, ...mismatch });
      response.complete(index, { topicId, partition, failure });
    };
  }
}
