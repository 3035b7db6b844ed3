/** Transaction operations. They validate and authorize a request, then call the ID's coordinator. */

import { topicNamed } from '../../../proto/metadata/image.ts';
import { isSystemTopic, transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { anonymousTransactionPrefix } from '../../../proto/model/coordination/transactional-id.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, type Failure } from '../../../proto/model/failure.ts';
import { type PartitionRef, producerId } from '../../../proto/model/ids.ts';
import { producerEpoch } from '../../../proto/model/offset.ts';
import { isTransactional } from '../../../proto/records/control-batch.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import { requireLoaded, waitForLatestMetadata } from '../../cluster/metadata-source.ts';
import type { GroupCoordinators } from '../../coordinator/group/group-coordinators.ts';
import { compilePattern } from '../../coordinator/group/patterns.ts';
import type { CoordinatorAddress } from '../../coordinator/runtime/coordinator-runtime.ts';
import {
  decidedTransactions,
  isEnding,
  type Participant,
  type ProducerIdentity,
  type TransactionListing,
  type TransactionRef,
  type TransactionState,
  toListing,
} from '../../coordinator/transaction/core/transaction-state.ts';
import type { EndRequest, InitRequest } from '../../coordinator/transaction/core/transitions.ts';
import type { TransactionClaim } from '../../coordinator/transaction/participant-guard.ts';
import {
  participantPartition,
  partitionParticipant,
} from '../../coordinator/transaction/participant-host.ts';
import {
  type TransactionCoordinator,
  transactionalIdError,
} from '../../coordinator/transaction/transaction-coordinator.ts';
import type {
  TransactionCoordinators,
  TransactionPage,
  TransactionPageRequest,
} from '../../coordinator/transaction/transaction-coordinators.ts';
import type { Operation } from '../../security/authorizer.ts';
import type { ProducerDescription } from '../../storage/core/producer-state.ts';
import { type ApiDependencies, checkClientName, checkGroupName } from '../admission.ts';
import { lookUpTopic } from '../hosted-partitions.ts';
import type { AppendCheck } from '../produce/append-gate.ts';
import type { AppendCandidate } from '../produce/batch-appender.ts';
import { refuseIfClosed } from '../produce/closed-topics.ts';
import { nextTurn, type RequestContext } from '../request.ts';

export interface TransactionApiOptions extends ApiDependencies {
  readonly transactions: TransactionCoordinators;
  readonly groupCoordinators: GroupCoordinators;
}

/** A request of a TV1 producer, whose connection is all that orders its transactions. */
export interface OnConnection {
  /** When the connection was accepted, on the scale of `clock.now()`. */
  readonly connectedMs: number;
}

export interface TransactionDetails extends TransactionListing {
  readonly partitions: readonly Pick<PartitionRef, 'topic' | 'partition'>[];
  readonly groups: readonly string[];
}

export interface TransactionFilter {
  /** A regular expression that must match the whole ID. */
  readonly pattern?: string | undefined;
  /** Selects only transactions that have been unfinished for longer than this. */
  readonly minDurationMs?: number | undefined;
  /** Leaves out the idle IDs, of which there can be millions. */
  readonly isUnfinishedOnly?: boolean;
}

export class TransactionApi {
  readonly #options: TransactionApiOptions;
  /** A listing of all IDs can take a hundred megabytes, so only one is built at a time. */
  readonly #fullListings = new Semaphore(1);

  constructor(options: TransactionApiOptions) {
    this.#options = options;
  }

  async findCoordinator(
    context: RequestContext,
    transactionalId: string,
  ): Promise<CoordinatorAddress> {
    authorizeTransaction(this.#options, context, 'describe', transactionalId);
    return this.#options.transactions.runtime.find(transactionalId, context.listener);
  }

  /** Fences earlier producers of the ID, and aborts their open transaction. */
  async init(
    context: RequestContext,
    transactionalId: string,
    request: Omit<InitRequest, 'owner'>,
  ): Promise<ProducerIdentity> {
    const coordinator = this.#coordinatorOf(context, 'write', transactionalId);
    const { maxTimeoutMs } = this.#options.transactions;
    checkClientName('producer instance', request.instanceId, 0);
    if (request.timeoutMs < 1 || request.timeoutMs > maxTimeoutMs)
      throw transactionalIdError(
        transactionalId,
        'INVALID_TRANSACTION_TIMEOUT',
        `the timeout is ${request.timeoutMs} ms; expected 1 to ${maxTimeoutMs} (the brokers' transaction-max-timeout-ms)`,
      );
    return coordinator.init(transactionalId, { ...request, owner: context.principal.name });
  }

  /** Adds all partitions to a TV1 transaction or, if any has a failure in the result, none. */
  async addPartitions(
    context: RequestContext,
    request: TransactionRef & OnConnection,
    partitions: readonly PartitionRef[],
  ): Promise<(Failure | undefined)[]> {
    const coordinator = this.#coordinatorOf(context, 'write', request.transactionalId);
    const found = partitions.map((ref) => this.#toParticipant(context, ref));
    if (found.every((each) => 'key' in each)) await this.#add(coordinator, request, found);
    return found.map((each) => ('key' in each ? undefined : each));
  }

  /** Lets a TV1 transaction commit offsets of a group. */
  async addGroup(
    context: RequestContext,
    request: TransactionRef & OnConnection,
    group: string,
  ): Promise<void> {
    const coordinator = this.#coordinatorOf(context, 'write', request.transactionalId);
    checkGroupName(group);
    this.#options.admission.authorize(context, 'read', { kind: 'group', name: group });
    // Creates `__groups` if needed, because a participant that is not in the metadata gets no marker.
    await this.#options.groupCoordinators.find(group);
    await this.#add(coordinator, request, [{ kind: 'group', key: group }]);
  }

  /** Commits or aborts. After STALE_CONNECTION, the listener must close the connection. */
  async end(
    context: RequestContext,
    request: TransactionRef & EndRequest & Partial<OnConnection>,
  ): Promise<ProducerIdentity> {
    const { transactionalId, bumpsEpoch, connectedMs } = request;
    const coordinator = this.#coordinatorOf(context, 'write', transactionalId);
    if (!bumpsEpoch && connectedMs !== undefined)
      coordinator.checkConnection(transactionalId, connectedMs);
    return coordinator.end(transactionalId, request);
  }

  /** Aborts transaction `number` of the ID, as its timeout would. */
  async abort(context: RequestContext, transactionalId: string, number: number): Promise<void> {
    const coordinator = this.#coordinatorOf(context, 'write', transactionalId);
    await this.#options.admission.audited(
      context,
      'abortTransaction',
      { transactionalId, number },
      () => coordinator.abort(transactionalId, number),
    );
  }

  /** Omits the topics and groups that the principal may not describe. */
  async describe(context: RequestContext, transactionalId: string): Promise<TransactionDetails> {
    const { admission, metadata } = this.#options;
    const state = await this.#coordinatorOf(context, 'describe', transactionalId).read(
      transactionalId,
    );
    if (state === undefined)
      throw transactionalIdError(
        transactionalId,
        'UNKNOWN_TRANSACTIONAL_ID',
        'it was never used, or has expired',
      );
    // A decided transaction also waits for the markers of the one before it.
    const participants = isEnding(state)
      ? decidedTransactions(state).flatMap((each) => each.participants)
      : state.participants;
    const keysOf = (kind: Participant['kind']) => [
      ...new Set(participants.filter((each) => each.kind === kind).map(({ key }) => key)),
    ];
    const partitions = keysOf('partition')
      .map(participantPartition)
      .flatMap(({ topicId, partition }) => {
        const topic = metadata.image.topics.get(topicId)?.name;
        return topic !== undefined &&
          admission.allows(context, 'describe', { kind: 'topic', name: topic })
          ? { topic, partition }
          : [];
      });
    const groups = keysOf('group').filter((name) =>
      admission.allows(context, 'describe', { kind: 'group', name }),
    );
    return { ...toListing(transactionalId, state), partitions, groups };
  }

  /** Lists the IDs of one partition that the principal may describe, wherever it is coordinated. */
  async list(context: RequestContext, request: TransactionPageRequest): Promise<TransactionPage> {
    // The topic is created on first use, which may have been a moment ago.
    if (topicNamed(this.#options.metadata.image, transactionsTopic) === undefined)
      await waitForLatestMetadata(this.#options, context);
    const page = await this.#options.transactions.list(request);
    const transactions = page.transactions.filter(({ transactionalId }) =>
      this.#maySee(context, transactionalId),
    );
    const last = page.transactions.at(-1);
    // The client continues after the last ID that it has seen, so an empty page must be the last.
    if (transactions.length > 0 || !page.hasMore || last === undefined)
      return { ...page, transactions };
    context.signal.throwIfAborted();
    return this.list(context, { ...request, after: last.transactionalId });
  }

  /**
   * Visits the IDs that this broker coordinates and the principal may describe. They may be shown
   * once this resolves.
   */
  async listLocal(
    context: RequestContext,
    { pattern, minDurationMs, isUnfinishedOnly = false }: TransactionFilter,
    onListed: (listing: TransactionListing) => void,
  ): Promise<void> {
    const { transactions, clock } = this.#options;
    const compiled = pattern === undefined ? undefined : compilePattern(pattern);
    if (compiled?.kind === 'invalid')
      throw new HighwaterError(
        'INVALID_REGULAR_EXPRESSION',
        `invalid transactional ID pattern: ${compiled.reason}`,
      );
    const selection = {
      after: '',
      isUnfinishedOnly: isUnfinishedOnly || minDurationMs !== undefined,
    };
    const isOldEnough = ({ startedAtMs }: TransactionState): boolean =>
      minDurationMs === undefined || clock.wall() - startedAtMs > minDurationMs;
    const visit = (id: string, read: () => TransactionState | undefined): boolean => {
      const state = this.#maySee(context, id) && compiled?.matches(id) !== false && read();
      if (state && isOldEnough(state)) onListed(toListing(id, state));
      return true;
    };
    const pace = () => (context.lane.mustYield() ? nextTurn(context) : undefined);
    const list = async (): Promise<void> => {
      for (const coordinator of transactions.runtime.all())
        await coordinator.list(selection, visit, pace);
    };
    return selection.isUnfinishedOnly ? list() : this.#fullListings.run(list, context.signal);
  }

  /** Describes the producers that a partition's replica on this broker remembers. */
  describeProducers(
    context: RequestContext,
    ref: PartitionRef,
  ): readonly ProducerDescription[] | Failure {
    const found = this.#options.admission.findPartition(context, 'read', ref);
    if (found.kind === 'failed') return found.failure;
    return (
      found.replica.log.producers.current?.describe() ??
      createFailure('LEADER_NOT_AVAILABLE', {
        message: 'the replica is still loading its producer state',
      })
    );
  }

  /** The `AppendCheck` that lets a transactional batch into a partition only within its transaction. */
  checkAppend(candidate: AppendCandidate): ReturnType<AppendCheck> {
    const { hosted, header, acks } = candidate;
    if (!isTransactional(header)) return undefined;
    const claim = this.#claimOf(candidate);
    if (acks !== 'all')
      return createFailure('INVALID_REQUEST', {
        message: `a transactional write has acks=${acks}; expected acks=all`,
      });
    const { guard } = this.#options.transactions;
    const participant = partitionParticipant(hosted.replica);
    return guard.admits(participant, claim)
      ? undefined
      : guard.verify(participant, claim).then(() => undefined);
  }

  /** The `AckCheck` that holds an acknowledgement until the coordinator has recorded the partition. */
  async checkAck(candidate: AppendCandidate): Promise<void> {
    const participant = partitionParticipant(candidate.hosted.replica);
    return this.#options.transactions.guard.confirm(participant, this.#claimOf(candidate));
  }

  /** Throws unless the batch names a transactional ID that its principal may use. */
  #claimOf({ write, header, principal }: AppendCandidate): TransactionClaim {
    const { transactionalId, verifyOnly } = write;
    if (transactionalId === undefined)
      throw new HighwaterError(
        'INVALID_RECORD',
        'a transactional batch must be sent with its transactional ID',
      );
    authorizeTransaction(this.#options, { principal }, 'write', transactionalId);
    return {
      transactionalId,
      verifyOnly,
      producerId: producerId(header.producerId),
      producerEpoch: producerEpoch(header.producerEpoch),
    };
  }

  /**
   * Principals share the ACL for generated IDs, so only secrecy keeps them from ending each other's
   * transactions. Listing such an ID therefore also takes the right to describe `*`.
   */
  #maySee(context: RequestContext, transactionalId: string): boolean {
    const mayDescribe = (name: string): boolean =>
      this.#options.admission.allows(context, 'describe', { kind: 'transactional-id', name });
    return (
      mayDescribe(transactionalId) &&
      (!transactionalId.startsWith(anonymousTransactionPrefix) || mayDescribe('*'))
    );
  }

  async #add(
    coordinator: TransactionCoordinator,
    request: TransactionRef & OnConnection,
    participants: readonly Participant[],
  ): Promise<void> {
    const { revision } = this.#options.metadata.image;
    coordinator.observeConnection(request.transactionalId, request.connectedMs);
    await coordinator.enlist(request.transactionalId, {
      ...request,
      participants,
      addsParticipant: true,
      revision,
    });
  }

  #toParticipant(context: RequestContext, ref: PartitionRef): Participant | Failure {
    const { admission, metadata } = this.#options;
    const denial = admission.denial(context, 'write', { kind: 'topic', name: ref.topic });
    if (denial !== undefined) return denial;
    // A marker would be a foreign record in a coordinator's log.
    if (isSystemTopic(ref.topic))
      return createFailure('INVALID_TOPIC', { message: `topic "${ref.topic}" is internal` });
    const topic = lookUpTopic(metadata.image, ref);
    if (topic === undefined) return createFailure('UNKNOWN_TOPIC');
    if (!topic.partitions.has(ref.partition)) return createFailure('UNKNOWN_PARTITION');
    return (
      refuseIfClosed(topic.name, topic.settings.guardLock) ??
      partitionParticipant({ topicId: topic.topicId, partition: ref.partition })
    );
  }

  #coordinatorOf(
    context: RequestContext,
    operation: Operation,
    transactionalId: string,
  ): TransactionCoordinator {
    authorizeTransaction(this.#options, context, operation, transactionalId);
    return this.#options.transactions.runtime.of(transactionalId);
  }
}

/** Throws unless the ID is valid, the principal may use it and the cluster supports transactions. */
export function authorizeTransaction(
  { admission, metadata }: Pick<TransactionApiOptions, 'admission' | 'metadata'>,
  context: Pick<RequestContext, 'principal'>,
  operation: Operation,
  transactionalId: string,
): void {
  checkClientName('transactional ID', transactionalId, 1);
  admission.authorize(context, operation, { kind: 'transactional-id', name: transactionalId });
  requireLoaded(metadata.image);
}
