/** Sends the client API's requests to whichever controller is active, over the peer link. */

import type { ReportHangingTransactionRequest } from '../../proto/generated/highwater/peer/v1/control.ts';
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { queueService } from '../../proto/generated/highwater/v1/queue.ts';
import { controlMethods, type PeerMethod } from '../../proto/link/methods.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, TopicPartition } from '../../proto/model/ids.ts';
import type { BrokerEpoch, Revision } from '../../proto/model/offset.ts';
import { type Clock, responseDeadline } from '../../proto/runtime/clock.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { retry, timeoutUntil } from '../../proto/runtime/retry.ts';
import type { UnaryMethod } from '../../proto/runtime/rpc.ts';
import type {
  AdminChange,
  AdminChangeKind,
  AdminChangeResult,
  ControllerGateway,
  ControllerWait,
  DroppedRecordsReport,
  EventCursor,
  EventQuery,
  VoterLiveness,
} from './controller-gateway.ts';
import { type ControllerLinks, isTransient } from './controller-links.ts';
import { EventJournalReader, type EventJournalSource } from './event-journal-reader.ts';
import { type MetadataSource, waitToRetry } from './metadata-source.ts';

export interface ControllerClientOptions {
  readonly nodeId: NodeId;
  readonly links: Pick<ControllerLinks, 'call'>;
  readonly metadata: Pick<MetadataSource, 'activeController' | 'isClosed' | 'term' | 'watch'>;
  readonly brokerEpoch: () => BrokerEpoch | undefined;
  readonly clock: Clock;
  readonly random: Random;
}

/** Allows three round trips: one for the request, one for the commit in progress and one for its own commit. */
const attemptTimeoutMs = 5_000;
/** Allows for the controller's one-second long poll, plus one round trip. */
const eventPageTimeoutMs = 2_000;
const backoff = { minMs: 50, maxMs: 50 };
/** The error of an attempt that was not sent. It is shared, because thousands may wait for an election. */
const noController = new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no controller is active');

/** Forwarded changes are encoded as the messages of the public admin service. */
const changeMethods: {
  readonly [Kind in AdminChangeKind]: UnaryMethod<AdminChange<Kind>, AdminChangeResult<Kind>>;
} = { ...adminService, ...queueService };

export class ControllerClient implements ControllerGateway {
  readonly #options: ControllerClientOptions;

  constructor(options: ControllerClientOptions) {
    this.#options = options;
  }

  async change<Kind extends AdminChangeKind>(
    kind: Kind,
    request: AdminChange<Kind>,
    wait: ControllerWait,
  ): Promise<AdminChangeResult<Kind>> {
    const method = changeMethods[kind];
    const requestId = request.requestId === '' ? this.#options.random.uuid() : request.requestId;
    const message = {
      path: method.path,
      request: Buffer.concat(method.request.encode({ ...request, requestId })),
    };
    const { response } = await this.#callWithRetries(controlMethods.forward, message, wait);
    return method.response.decode(response);
  }

  /** Creates a coordinator's topic. The controller picks the replication factor, up to three. */
  createInternalTopic(
    topic: Pick<AdminChange<'createTopic'>, 'name' | 'partitions' | 'config'>,
  ): Promise<unknown> {
    const defaults = { requestId: '', replicationFactor: 0, assignment: [], validateOnly: false };
    const deadlineMs = this.#options.clock.now() + 2 * attemptTimeoutMs;
    return this.change('createTopic', { ...topic, ...defaults }, { deadlineMs });
  }

  async committedRevision(wait: ControllerWait): Promise<Revision> {
    const request = { withVoters: false };
    return (await this.#callWithRetries(controlMethods.readCommitted, request, wait)).revision;
  }

  voterLiveness(wait: ControllerWait): Promise<VoterLiveness> {
    return this.#callWithRetries(controlMethods.readCommitted, { withVoters: true }, wait);
  }

  async allocateProducerIds(): Promise<{ readonly first: number; readonly count: number }> {
    const { nodeId, links, metadata } = this.#options;
    const active = metadata.activeController;
    const brokerEpoch = this.#options.brokerEpoch();
    if (active === undefined || brokerEpoch === undefined)
      throw new HighwaterError(
        'CONTROLLER_NOT_AVAILABLE',
        'cannot allocate a producer ID: this broker has no contact with an active controller',
      );
    try {
      return await links.call(
        active,
        controlMethods.allocateProducerIds,
        { nodeId, brokerEpoch },
        attemptTimeoutMs,
      );
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (error.code !== 'UNKNOWN_BROKER' && error.code !== 'STALE_BROKER_EPOCH') throw error;
      // This broker was removed or replaced. A producer would treat these two codes as fatal.
      throw new HighwaterError('BROKER_FENCED', `${error.message}; try another broker`, {
        cause: error,
      });
    }
  }

  reportHangingTransaction(report: Omit<ReportHangingTransactionRequest, 'nodeId'>): void {
    this.#report(controlMethods.reportHangingTransaction, {
      ...report,
      nodeId: this.#options.nodeId,
    });
  }

  reportDroppedRecords(report: DroppedRecordsReport): void {
    this.#report(controlMethods.reportDroppedRecords, { ...report, nodeId: this.#options.nodeId });
  }

  reportLostState(partition: TopicPartition): void {
    this.#report(controlMethods.reportLostState, { ...partition, nodeId: this.#options.nodeId });
  }

  /** Adds an event to the journal if a controller can be reached. The broker's log has it either way. */
  #report<Request, Response>(method: PeerMethod<Request, Response>, request: Request): void {
    const { links, metadata } = this.#options;
    if (metadata.activeController === undefined) return;
    links.call(metadata.activeController, method, request, attemptTimeoutMs).catch(() => undefined);
  }

  readEvents(query: EventQuery): EventCursor {
    const { links, metadata } = this.#options;
    const source: EventJournalSource = {
      activeController: () => metadata.activeController,
      term: () => metadata.term,
      read: (node, request) =>
        links.call(node, controlMethods.readEvents, request, eventPageTimeoutMs),
    };
    return new EventJournalReader(source, query, query.fromSequence);
  }

  /**
   * Retries an idempotent request until a controller accepts or rejects it. It stops on abort: a
   * cancelled request counts against no limit, and could be applied long after its client moved on.
   */
  async #callWithRetries<Request, Response>(
    method: PeerMethod<Request, Response>,
    request: Request,
    wait: ControllerWait,
  ): Promise<Response> {
    const { clock, links, metadata } = this.#options;
    const deadlineMs = responseDeadline(wait, clock);
    let active: NodeId | undefined;
    const attempt = (): Promise<Response> => {
      active = metadata.activeController;
      if (active === undefined || metadata.isClosed || clock.now() >= deadlineMs)
        throw noController;
      return links.call(active, method, request, timeoutUntil(clock, deadlineMs, attemptTimeoutMs));
    };
    const hasMoved = () => (metadata.activeController ?? active) !== active;
    wait.signal?.throwIfAborted();
    try {
      return await retry(attempt, {
        clock,
        deadlineMs,
        backoff,
        isRetriable: isUndecided,
        isConclusive: () => true,
        wait: (delayMs) => waitToRetry(this.#options, hasMoved, delayMs, wait.signal),
      });
    } catch (caught) {
      const cause = HighwaterError.from(caught);
      if (!isUndecided(cause)) throw cause;
      wait.signal?.throwIfAborted();
      throw new HighwaterError(
        cause.mayHaveBeenApplied ? 'OUTCOME_UNKNOWN' : 'CONTROLLER_NOT_AVAILABLE',
        metadata.isClosed
          ? 'this broker is shutting down'
          : 'no active controller responded in time',
        { cause },
      );
    }
  }
}

/**
 * Whether a request still needs a controller's decision. Overload ends a request only if no attempt
 * may have been applied, because it says nothing about the earlier ones.
 */
function isUndecided(error: HighwaterError): boolean {
  return isTransient(error) || (error.code === 'OVERLOADED' && error.mayHaveBeenApplied);
}
