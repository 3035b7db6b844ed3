/**
 * A broker's fetch sessions. A connection has at most one, which ends with it, so no client can use
 * another's and no two requests use one at once. Clients treat a session that they cannot find as
 * evicted, and send a full request.
 *
 * The cache's budget covers a session between requests. During one, it is charged as a waiting fetch
 * and cannot be evicted, so that busy consumers do not keep evicting each other.
 */

import { maxRequestElements } from '../../../proto/kafka/envelope.ts';
import { fetchApi } from '../../../proto/kafka/messages/records.ts';
import type { RequestOf } from '../../../proto/kafka/schema.ts';
import { listenForAbort } from '../../../proto/runtime/abort.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { ReadSet } from '../../api/fetch/read-set.ts';
import type { TrafficStats } from '../../api/traffic.ts';
import {
  FetchSession,
  fetchEpochs,
  type SessionError,
  type SessionPartition,
  successorOf,
} from './core/fetch-session.ts';
import { SessionCache } from './core/session-cache.ts';
import type { KafkaContext, KafkaPeer } from './router.ts';

const firstVersionWithTopicIds = 13;

interface OpenSession {
  readonly peer: KafkaPeer;
  readonly owner: string;
  readonly state: FetchSession;
  readonly reads: ReadSet<SessionPartition>;
  /** The fields of the last request that affect the result of every partition. */
  isolationLevel: number;
  rackId: string;
}

/** One request's view of its fetch session. */
export interface SessionTurn {
  readonly sessionId: number;
  readonly reads: ReadSet<SessionPartition>;
  readonly listed: readonly SessionPartition[];
}

export class FetchSessions {
  readonly #api: BrokerApi;
  readonly #cache: SessionCache<OpenSession>;
  /** Each connection's cached session. An entry without a session records that a close listener is set. */
  readonly #byPeer = new WeakMap<KafkaPeer, OpenSession | undefined>();
  #lastId = 0;

  constructor(api: BrokerApi, budgetBytes: number) {
    this.#api = api;
    this.#cache = new SessionCache(budgetBytes);
  }

  /** Applies a request to its connection's session, and serves it. A failure ends the session. */
  async serve<Response>(
    context: KafkaContext,
    request: RequestOf<typeof fetchApi>,
    respond: (turn: SessionTurn) => Promise<Response>,
  ): Promise<Response | SessionError> {
    const usesTopicIds = context.version >= firstVersionWithTopicIds;
    const known = this.#byPeer.get(context.peer);
    const state = known?.state ?? new FetchSession();
    const error = state.check(request, usesTopicIds);
    if (error !== undefined) return error;
    const session = known ?? this.#open(context, state);
    this.#take(session);
    const { reads } = session;
    try {
      if (request.sessionEpoch === fetchEpochs.open) this.#lastId = successorOf(this.#lastId);
      const { listed, moved, removed } = state.apply(request, usesTopicIds, this.#lastId);
      for (const entry of moved) reads.add(entry);
      for (const entry of removed) reads.delete(entry);
      if (request.isolationLevel !== session.isolationLevel || request.rackId !== session.rackId)
        reads.makeAllDue();
      session.isolationLevel = request.isolationLevel;
      session.rackId = request.rackId;
      const response = await respond({ sessionId: state.id, reads, listed });
      context.signal.throwIfAborted();
      this.#keep(session);
      return response;
    } catch (caught) {
      this.#close(session);
      throw caught;
    }
  }

  /** Ends the connection's session, unless a request is using it. */
  end(peer: KafkaPeer): void {
    const session = this.#byPeer.get(peer);
    if (session === undefined) return;
    this.#take(session);
    this.#close(session);
  }

  get #stats(): TrafficStats['fetchSessions'] {
    return this.#api.admission.traffic.fetchSessions;
  }

  #open({ peer, principal }: KafkaContext, state: FetchSession): OpenSession {
    if (!this.#byPeer.has(peer)) listenForAbort(peer.closed, () => this.end(peer));
    const reads = this.#api.fetch.createReadSet<SessionPartition>();
    const session = { peer, owner: principal.name, state, reads, isolationLevel: 0, rackId: '' };
    this.#stats.open.add(state);
    return session;
  }

  #take(session: OpenSession): void {
    this.#byPeer.set(session.peer, undefined);
    this.#cache.delete(session);
    this.#stats.cachedBytes = this.#cache.bytes;
  }

  #keep(session: OpenSession): void {
    const { peer, state } = session;
    // Incremental requests could otherwise grow a session beyond the partition limit of one request.
    if (state.size > maxRequestElements(fetchApi, this.#api.routing.partitionCount))
      return this.#evict(session);
    this.#byPeer.set(peer, session);
    for (const evicted of this.#cache.add(session, state.bytes)) this.#evict(evicted);
    this.#stats.cachedBytes = this.#cache.bytes;
  }

  #evict(session: OpenSession): void {
    this.#stats.evictions++;
    this.#take(session);
    this.#close(session);
  }

  #close({ state, reads }: OpenSession): void {
    reads.close();
    this.#stats.open.delete(state);
  }
}
