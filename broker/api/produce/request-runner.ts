/**
 * Takes the writes of one produce request, in order, through the stages that `produce-api.ts` lists. That
 * is synchronous unless a write has to wait. The rest of the request then follows in the `ValidationQueue`.
 */

import { errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { RetentionDebt } from '../../../proto/model/primitives/buffer-retention.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { Lane } from '../../../proto/runtime/scheduler.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import type { Inspection } from '../../storage/compression/inspection.ts';
import type { Admission, PendingWrites } from '../admission.ts';
import {
  checkLeaderEpoch,
  type HostedPartition,
  type HostedPartitions,
  internalTopicFailure,
} from '../hosted-partitions.ts';
import { authorizeLock } from '../lock/guard-verifier.ts';
import type { RequestContext } from '../request.ts';
import type { AppendGate } from './append-gate.ts';
import type { BatchValidator, Obstacle } from './batch-validator.ts';
import type { PendingResponse } from './pending-response.ts';
import { highwaterPolicy } from './produce-policy.ts';
import type { PartitionWrite, ProduceRequest } from './produce-request.ts';
import { estimateRequestBytes } from './produce-session.ts';
import { checkSequence, isBusy } from './sequence-check.ts';
import type { ValidationQueue } from './validation-queue.ts';

/** What all requests share. */
export interface ProduceStages {
  readonly clock: Clock;
  readonly admission: Admission;
  readonly partitions: HostedPartitions;
  readonly inspector: BatchInspector;
  readonly validator: BatchValidator;
  readonly queue: ValidationQueue;
  readonly gate: AppendGate;
  /**
   * A batch is appended as a view that retains its whole request, but the tail cache counts only the
   * batch. After a request that was mostly padding, rejections or duplicates, later batches are copied.
   */
  readonly retention: RetentionDebt;
}

/** What a pending write may keep. The full context would retain the connection via its signal. */
export interface Writer extends Pick<RequestContext, 'principal' | 'connection'> {
  readonly pending: PendingWrites;
}

type Pause = Obstacle | { readonly kind: 'turn' };

const maxTimeoutMs = 120_000;
/**
 * A request that exceeds one of these continues in a later turn. A smaller one never yields, because all
 * later requests of its connection would have to queue behind it.
 *
 * The time is well below a tick's budget, because storing and replicating the writes costs several times
 * as much, on the followers too. A log's first write is also several times slower than its later ones.
 */
const turn = { writes: 1024, bytes: 4 * 1024 * 1024, ms: 10 };
const writesPerClockCheck = 64;
const noPayload = Buffer.alloc(0);

export class RequestRunner {
  readonly #stages: ProduceStages;
  readonly #writer: Writer;
  readonly #request: ProduceRequest;
  readonly #response: PendingResponse;
  readonly #deadlineMs: number;
  readonly #shouldCopy: boolean;
  #isOverloaded: boolean;
  /** Set if the client's session has ended during a wait. */
  #denial: Failure | undefined;
  /** The index of the first write that has been neither passed on nor rejected. */
  #index = 0;
  /** The worker's result for that write. */
  #inspection: Inspection | undefined;
  /** The bytes of the payload that logs have kept so far. */
  #appendedBytes = 0;

  constructor(
    stages: ProduceStages,
    writer: Writer,
    request: ProduceRequest,
    response: PendingResponse,
  ) {
    this.#stages = stages;
    this.#writer = writer;
    this.#request = request;
    this.#response = response;
    this.#deadlineMs = response.startMs + Math.min(request.timeoutMs, maxTimeoutMs);
    this.#shouldCopy = stages.retention.shouldCopy;
    // A write with `acks=none` never waits, and its producer would not retry it.
    this.#isOverloaded = request.acks !== 'none' && writer.pending.shouldReject;
  }

  run(): void {
    if (this.#stages.queue.isWaiting(this.#writer.connection)) return this.#defer(undefined);
    const pause = this.#runTurn();
    if (pause !== undefined) this.#defer(pause);
  }

  /** Passes on or rejects writes in order. Stops at one that has to wait, and returns the reason. */
  #runTurn(): Pause | undefined {
    const { partitions, payload = noPayload } = this.#request;
    const { clock, retention } = this.#stages;
    // The simulator has no large requests, so it ends the turns of small ones.
    const isPreempted = partitions.length > 1 && clock.preempt?.() !== undefined;
    const endMs = partitions.length > writesPerClockCheck ? clock.now() + turn.ms : Infinity;
    for (let writes = 0, bytes = 0; ; writes++, this.#index++) {
      const write = partitions[this.#index];
      if (write === undefined) break;
      const isTurnOver =
        writes === (isPreempted ? 1 : turn.writes) ||
        bytes >= turn.bytes ||
        (writes > 0 && writes % writesPerClockCheck === 0 && clock.now() >= endMs);
      if (isTurnOver && !this.#isOverloaded) return { kind: 'turn' };
      if (Buffer.isBuffer(write.data)) bytes += write.data.length;
      const obstacle = this.#runWrite(write);
      if (obstacle !== undefined) return obstacle;
      this.#inspection = undefined;
    }
    retention.record(payload, this.#appendedBytes, this.#shouldCopy);
    return undefined;
  }

  #runWrite(write: PartitionWrite): Obstacle | undefined {
    const { admission, partitions } = this.#stages;
    if (this.#denial !== undefined) return this.#reject(write, this.#denial);
    try {
      const found = admission.findPartition(this.#writer, 'write', write);
      if (found.kind === 'failed') return this.#reject(write, found.failure);
      if (write.guard !== undefined)
        authorizeLock(admission, this.#writer, 'write', write.guard.name);
      const failure =
        internalTopicFailure(found.topic.name) ??
        checkLeaderEpoch(partitions, write, found.replica);
      return failure === undefined
        ? this.#validateAndSubmit(write, found)
        : this.#reject(write, failure, found);
    } catch (caught) {
      return this.#reject(write, errorToFailure(caught));
    }
  }

  #validateAndSubmit(write: PartitionWrite, hosted: HostedPartition): Obstacle | undefined {
    const { policy = highwaterPolicy, acks, payload = noPayload } = this.#request;
    const result = this.#stages.validator.validate(write, hosted, {
      policy,
      sequenced: this.#response.sequenced?.[this.#index],
      isOverloaded: this.#isOverloaded,
      shouldCopy: this.#shouldCopy,
      inspection: this.#inspection,
    });
    if (result.kind === 'rejected') return this.#reject(write, result.failure, hosted);
    if (result.kind !== 'valid') return result;
    const endBefore = hosted.replica.logEndOffset;
    this.#stages.gate.submit({
      principal: this.#writer.principal,
      hosted,
      write,
      batch: result.batch,
      header: result.header,
      verdict: result.verdict,
      payload,
      acks: policy.acksFor(acks, hosted.topic.settings),
      deadlineMs: this.#deadlineMs,
      expectedOffset: write.expectedOffset,
      index: this.#index,
      response: this.#response,
    });
    if (hosted.replica.logEndOffset > endBefore && Buffer.isBuffer(write.data))
      this.#appendedBytes += result.batch.length;
    return undefined;
  }

  #reject(write: PartitionWrite, failure: Failure, hosted?: HostedPartition): undefined {
    const { topicId } = hosted?.topic ?? write;
    this.#response.complete(this.#index, { topicId, partition: write.partition, failure });
  }

  /** Finishes the request asynchronously. After each wait, the write passes every check again. */
  #defer(firstPause: Pause | undefined): void {
    const { admission, clock, queue } = this.#stages;
    const giveUpMs = clock.now() + limits.maxValidationWaitMs;
    const finish = async (lane: Lane): Promise<void> => {
      let pause = firstPause;
      do {
        if (clock.now() >= giveUpMs) this.#isOverloaded = true;
        else if (pause?.kind === 'turn') await lane.yield();
        else if (pause !== undefined) await this.#waitFor(pause, giveUpMs);
        this.#denial = admission.sessionDenial(this.#writer);
        pause = this.#runTurn();
      } while (pause !== undefined);
    };
    const { connection, principal } = this.#writer;
    if (queue.tryAdd(connection, estimateRequestBytes(this.#request), finish, principal)) return;
    this.#isOverloaded = true;
    this.#runTurn();
  }

  async #waitFor(obstacle: Obstacle, giveUpMs: number): Promise<void> {
    const { inspector, clock } = this.#stages;
    if (obstacle.kind === 'inspection') {
      this.#inspection = await inspector.inspectInWorker(obstacle.job, this.#writer.principal.name);
      return;
    }
    const { replica, header } = obstacle;
    const isFree = await waitUntil(() => !isBusy(replica, header, checkSequence(replica, header)), {
      clock,
      deadlineMs: Math.min(this.#deadlineMs, giveUpMs),
      pollMs: (elapsedMs) => 1 + elapsedMs / 8,
    });
    this.#isOverloaded = !isFree;
  }
}
