/**
 * Receiving and acknowledging the records of queues. Both need the right to read the queue, as a
 * group, and the topic. As in Kafka, a leader does not check that the worker is a member.
 */

import type { QueueImage } from '../../../proto/metadata/image.ts';
import {
  type Acknowledgement,
  maxReasonLength,
  maxStackLength,
  type RefusedRange,
} from '../../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import {
  createFailure,
  errorToFailure,
  type Failure,
  failureToError,
} from '../../../proto/model/failure.ts';
import { partitionKey, type TopicIdPartition } from '../../../proto/model/ids.ts';
import { totalLength } from '../../../proto/model/primitives/buffer-retention.ts';
import { responseDeadline } from '../../../proto/runtime/clock.ts';
import type { Random } from '../../../proto/runtime/random.ts';
import type { TransactionRef } from '../../coordinator/transaction/core/transaction-state.ts';
import type { TransactionCoordinators } from '../../coordinator/transaction/transaction-coordinators.ts';
import { type Acknowledger, neededOf } from '../../queue/core/share-partition.ts';
import { shareKey } from '../../queue/core/share-store.ts';
import { ShareLeader } from '../../queue/share-leader.ts';
import type { ShareLeaders } from '../../queue/share-leaders.ts';
import { type ApiDependencies, checkClientName } from '../admission.ts';
import { maxFetchWaitMs } from '../fetch/delayed-fetch.ts';
import { bareResultBytes, type RequestContext, serveItems } from '../request.ts';
import { authorizeTransaction } from '../transaction/transaction-api.ts';
import {
  DelayedReceive,
  failedReceive,
  type ReceivedPartition,
  type ReceiveLimits,
} from './delayed-receive.ts';
import { authorizeQueue, findQueue } from './queue-metadata.ts';

export interface QueueWorker {
  readonly queue: string;
  readonly memberId: string;
}

export interface ReceiveRequest extends QueueWorker, ReceiveLimits {
  readonly partitions: readonly TopicIdPartition[];
  /** Earlier deliveries whose response the worker never got. */
  readonly lost?: readonly (TopicIdPartition & { readonly deliveries: readonly number[] })[];
}

export interface ReceiveResult {
  /** Only the partitions with records or a failure. */
  readonly partitions: readonly ReceivedPartition[];
  readonly lockMs: number;
  readonly maxAttempts: number;
  readonly suitsPrefetch: boolean;
  readonly hasSuspects: boolean;
}

interface PartitionAcknowledgements extends TopicIdPartition {
  readonly acknowledgements: readonly Acknowledgement[];
}

export interface AcknowledgeRequest extends QueueWorker, Acknowledger {
  readonly partitions: readonly PartitionAcknowledgements[];
  readonly transaction?: TransactionRef | undefined;
}

export interface AcknowledgedPartition {
  readonly failure?: Failure;
  readonly refused: readonly RefusedRange[];
}

interface DeliveryApiOptions extends ApiDependencies {
  readonly random: Random;
  readonly transactions: TransactionCoordinators;
  readonly shareLeaders: ShareLeaders;
}

const maxReceivedRecords = 20_000;
/** Leaves space in the response for the acquired ranges. */
const maxReceivedBytes = 3 * 1024 * 1024;
/** Each offset costs a lookup, whether or not the worker holds it. */
const maxAcknowledgedOffsets = 200_000;
/** The ranges of one partition are applied in a single tick, so that they can be atomic. */
const maxAcknowledgedRanges = 25_000;

export class DeliveryApi {
  readonly #options: DeliveryApiOptions;
  readonly #receives = new Map<DelayedReceive, QueueWorker>();

  constructor(options: DeliveryApiOptions) {
    this.#options = options;
  }

  /** Long-polls for records and acquires them. */
  async receive(context: RequestContext, request: ReceiveRequest): Promise<ReceiveResult> {
    const { admission, clock } = this.#options;
    const { principal } = context;
    const queue =
      this.#authorize(request, context) ?? (await findQueue(this.#options, context, request.queue));
    const confirmUndo = this.#undoLostDeliveries(queue, request, context);
    const quota = admission.quotas.fetch;
    const deadlineMs = Math.min(
      clock.now() + Math.min(request.maxWaitMs, maxFetchWaitMs),
      responseDeadline(context, clock),
    );
    const isWithinQuota =
      quota.delayMs(principal) === 0 ||
      (await quota.wait(context, bareResultBytes * request.partitions.length, deadlineMs));
    const limited = {
      ...request,
      maxRecords: Math.min(request.maxRecords, maxReceivedRecords),
      maxBytes: Math.max(
        1,
        Math.min(request.maxBytes, maxReceivedBytes, quota.perSecond(principal)),
      ),
      prefetch: Math.max(0, Math.min(request.maxRecords, maxReceivedRecords) - neededOf(request)),
      waitMs: deadlineMs - clock.now(),
    };
    const { partitions: received, hasSuspects } =
      isWithinQuota && limited.maxRecords > 0
        ? await admission.statePools.whileWaiting(principal, request.partitions.length, () =>
            this.#receive(queue, limited, context),
          )
        : { partitions: [], hasSuspects: false };
    const partitions = confirmUndo === undefined ? received : await confirmUndo(received);
    for (const { batches } of partitions) quota.charge(principal, totalLength(batches));
    const { lockMs, attempts, rate } = (
      this.#options.metadata.image.queues.get(queue.name) ?? queue
    ).settings;
    return { partitions, lockMs, maxAttempts: attempts, suitsPrefetch: !rate, hasSuspects };
  }

  /**
   * Resolves once the result is replicated, with one entry per partition. Outside a transaction it takes
   * effect synchronously, so a receive that starts in the same tick shares its state write. Only a
   * request with thousands of partitions takes several turns.
   */
  async acknowledge(
    context: RequestContext,
    request: AcknowledgeRequest,
  ): Promise<{ readonly partitions: AcknowledgedPartition[]; readonly lockMs: number }> {
    const known = this.#authorize(request, context);
    const { transaction } = request;
    if (transaction !== undefined)
      authorizeTransaction(this.#options, context, 'write', transaction.transactionalId);
    checkOffsetTotal(request);
    const queue = known ?? (await findQueue(this.#options, context, request.queue));
    const partitions = await serveItems(context, request.partitions, async (partition) => {
      const leader = this.#open(queue, partition, context);
      if (!(leader instanceof ShareLeader)) return { failure: leader, refused: [] };
      return this.#acknowledge(leader, request, partition.acknowledgements).catch(
        (caught: unknown) => ({ failure: errorToFailure(caught), refused: [] }),
      );
    });
    return { partitions, lockMs: queue.settings.lockMs };
  }

  /** Ends a worker's waiting receives, and releases everything that it holds on this broker. */
  releaseWorker(context: RequestContext, worker: QueueWorker): void {
    const queue = this.#authorize(worker, context);
    for (const [receive, { queue: name, memberId }] of this.#receives)
      if (name === worker.queue && memberId === worker.memberId) receive.cancel();
    for (const leader of this.#options.shareLeaders.all())
      if (leader.id.queueId === queue?.queueId && leader.share !== undefined)
        leader.update((share) => share.releaseWorker(worker.memberId));
  }

  async #receive(
    queue: QueueImage,
    request: ReceiveRequest,
    context: RequestContext,
  ): Promise<Pick<ReceiveResult, 'partitions' | 'hasSuspects'>> {
    const { admission, random } = this.#options;
    const failed: ReceivedPartition[] = [];
    const opened = new Set<ShareLeader>();
    for (const partition of request.partitions) {
      const leader = this.#open(queue, partition, context);
      if (leader instanceof ShareLeader) opened.add(leader);
      else failed.push(failedReceive(partition, leader));
    }
    // A random first partition keeps a busy one from starving the rest.
    const leaders = [...opened];
    const rotated = leaders.splice(random.below(Math.max(1, leaders.length))).concat(leaders);
    const receive = new DelayedReceive(
      rotated,
      failed.length > 0 ? { ...request, maxWaitMs: 0 } : request,
      context,
      this.#options,
    );
    this.#receives.set(receive, request);
    try {
      // The rights may have been revoked during the wait.
      const denialOf = ({ ref }: ShareLeader) =>
        admission.denial(context, 'read', { kind: 'group', name: queue.name }) ??
        admission.topicDenial(context, 'read', ref);
      const partitions = [...(await receive.run(denialOf)), ...failed];
      return { partitions, hasSuspects: rotated.some(({ share }) => share?.counts.suspects) };
    } finally {
      this.#receives.delete(receive);
    }
  }

  /**
   * Frees the records of lost deliveries. The worker forgets a loss unless its partition fails, so the
   * returned function adds a failure wherever the result is not stored (rule lost-deliveries-are-reported).
   */
  #undoLostDeliveries(
    queue: QueueImage,
    { memberId, partitions, lost = [] }: ReceiveRequest,
    context: RequestContext,
  ): ((received: readonly ReceivedPartition[]) => Promise<ReceivedPartition[]>) | undefined {
    if (lost.length === 0) return undefined;
    const byPartition = new Map(lost.map((each) => [keyOf(each), each.deliveries]));
    const outcomes = new Map<TopicIdPartition, Promise<Failure | undefined>>();
    for (const partition of partitions) {
      const deliveries = byPartition.get(keyOf(partition));
      if (deliveries === undefined) continue;
      byPartition.delete(keyOf(partition));
      const leader = this.#open(queue, partition, context);
      // The response waits for a state write, as any delivery does, but not for a load.
      outcomes.set(
        partition,
        Promise.resolve(leader instanceof ShareLeader ? stillLoading(queue) : leader),
      );
      if (!(leader instanceof ShareLeader)) continue;
      const undo = async (): Promise<undefined> => {
        leader.update((share) => share.undoDeliveries(memberId, deliveries));
        await leader.commit();
      };
      const explain = (caught: unknown) => this.#options.shareLeaders.explain(leader, caught);
      const start = () => void outcomes.set(partition, undo().catch(explain));
      if (leader.share !== undefined) start();
      else leader.loaded().then(start, () => undefined);
    }
    return async (received) => {
      const answered = new Set(received.map(keyOf));
      const all = [...received];
      for (const [partition, outcome] of outcomes) {
        const failure = answered.has(keyOf(partition)) ? undefined : await outcome;
        if (failure !== undefined) all.push(failedReceive(partition, failure));
      }
      return all;
    };
  }

  async #acknowledge(
    leader: ShareLeader,
    sender: AcknowledgeRequest,
    sent: readonly Acknowledgement[],
  ): Promise<AcknowledgedPartition> {
    const { shareLeaders, transactions } = this.#options;
    const { transaction } = sender;
    const acknowledgements = validateAcknowledgements(sent, transaction !== undefined);
    if (leader.share === undefined)
      await leader.loaded().catch((caught: unknown) => {
        throw failureToError(shareLeaders.explain(leader, caught));
      });
    if (transaction !== undefined) {
      const participant = { kind: 'queue', key: shareKey(leader.id) } as const;
      // The last check and the change are in one tick, so no marker can come between them.
      while (!transactions.guard.admits(participant, transaction))
        await transactions.guard.verify(participant, transaction);
    }
    try {
      const refused = leader.update((share) => share.acknowledge(sender, acknowledgements));
      await leader.commit();
      return { refused };
    } catch (caught) {
      return {
        failure: { ...shareLeaders.explain(leader, caught), maybeWritten: true },
        refused: [],
      };
    }
  }

  /** Returns the queue, if this broker knows it. */
  #authorize({ queue, memberId }: QueueWorker, context: RequestContext): QueueImage | undefined {
    authorizeQueue(this.#options, context, 'read', queue);
    checkClientName('member ID', memberId, 1);
    return this.#options.metadata.image.queues.get(queue);
  }

  #open(
    queue: QueueImage,
    partition: TopicIdPartition,
    context: RequestContext,
  ): ShareLeader | Failure {
    const { admission, shareLeaders } = this.#options;
    return (
      admission.topicDenial(context, 'read', { topicId: partition.topicId, topic: '' }) ??
      shareLeaders.open(queue, partition)
    );
  }
}

function keyOf({ topicId, partition }: TopicIdPartition): string {
  return partitionKey(topicId, partition);
}

function stillLoading({ name }: QueueImage): Failure {
  return createFailure('LEADER_NOT_AVAILABLE', {
    message: `queue "${name}" is still loading its state on this partition`,
  });
}

function checkOffsetTotal({ partitions }: AcknowledgeRequest): void {
  const ranges = partitions.flatMap(({ acknowledgements }) => acknowledgements);
  if (ranges.length > maxAcknowledgedRanges)
    throw new HighwaterError(
      'INVALID_REQUEST',
      `the request has ${ranges.length} acknowledgements; the limit is ${maxAcknowledgedRanges}, so split it`,
    );
  const total = ranges.reduce(
    (sum, { firstOffset, lastOffset }) => sum + Math.max(0, lastOffset - firstOffset) + 1,
    0,
  );
  if (total > maxAcknowledgedOffsets)
    throw new HighwaterError(
      'INVALID_REQUEST',
      `the request acknowledges ${total} offsets; the limit is ${maxAcknowledgedOffsets}`,
    );
}

/**
 * Rejects ranges that overlap or descend, and anything but `accept` in a transaction. Long reasons
 * and stacks are truncated.
 */
function validateAcknowledgements(
  acknowledgements: readonly Acknowledgement[],
  isTransactional: boolean,
): Acknowledgement[] {
  return acknowledgements.map((ack, index) => {
    const { firstOffset, lastOffset, type, reason = '', stack = '' } = ack;
    if (lastOffset < firstOffset || firstOffset <= (acknowledgements[index - 1]?.lastOffset ?? -1))
      throw new HighwaterError(
        'INVALID_REQUEST',
        `offsets ${firstOffset} to ${lastOffset} are out of order; acknowledgements must ascend without overlap`,
      );
    if (isTransactional && type !== 'accept')
      throw new HighwaterError(
        'INVALID_REQUEST',
        `a transaction can only accept records, not ${type} them`,
      );
    return reason.length <= maxReasonLength && stack.length <= maxStackLength
      ? ack
      : {
          ...ack,
          reason: truncate(reason, maxReasonLength),
          stack: truncate(stack, maxStackLength),
        };
  });
}

/** Copies the start of a text, because a substring retains its whole source. */
function truncate(text: string, length: number): string {
  return Buffer.from(text.slice(0, length)).toString();
}
