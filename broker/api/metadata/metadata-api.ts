/** Serves cluster metadata to clients, as a snapshot or as a stream of changes. */

import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { spansQuorumRecovery } from '../../../proto/metadata/quorum-recovery.ts';
import type { StateAccount } from '../../../proto/metadata/state-pool.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { totalTextBytes } from '../../../proto/model/limits/client-state.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { type Revision, revision } from '../../../proto/model/offset.ts';
import { responseDeadline } from '../../../proto/runtime/clock.ts';
import type { BudgetAccount } from '../../../proto/runtime/memory-budget.ts';
import { oncePerTick } from '../../../proto/runtime/tick.ts';
import {
  brokerShuttingDown,
  type MetadataSource,
  waitForLatestMetadata,
  waitForRevision,
} from '../../cluster/metadata-source.ts';
import type { Admission, ApiDependencies } from '../admission.ts';
import {
  type ClientStream,
  nextTurn,
  type RequestContext,
  type StreamSession,
} from '../request.ts';
import {
  type BrokerStatus,
  deltaUpdate,
  estimateUpdateBytes,
  type MetadataUpdate,
  snapshotUpdate,
  splitUpdate,
  type TopicFilter,
} from './metadata-update.ts';

export interface MetadataQuery {
  /** Undefined selects all topics. */
  readonly topics: readonly string[] | undefined;
  /** Waits until this broker has reached the revision. */
  readonly minRevision: Revision;
  /** Waits until this broker has everything that the controllers committed before the request. */
  readonly linearizable: boolean;
  /** Rejects a query that names a topic which the client may not describe, instead of omitting it. */
  readonly failIfDenied?: boolean | undefined;
}

export interface MetadataSubscription {
  /** Undefined selects all topics. */
  readonly topics: readonly string[] | undefined;
  /** The revision that the client already has, from any broker. */
  readonly revision: Revision;
  /** Whether the client can reassemble an update that is split across messages. */
  readonly acceptsChunks: boolean;
}

/** The heap of one entry in a topic filter, without its name. */
const filterEntryBytes = 32;

export class MetadataApi {
  readonly #options: ApiDependencies;

  constructor(options: ApiDependencies) {
    this.#options = options;
  }

  /** The cluster's finalized feature level. Clients may learn it before they authenticate. */
  get featureLevel(): number {
    return this.#options.metadata.image.featureLevel;
  }

  async get(context: RequestContext, query: MetadataQuery): Promise<MetadataUpdate> {
    const { admission, metadata, clock } = this.#options;
    // The common case does not await, so that its work is charged to the request's lane.
    if (query.linearizable || query.minRevision > metadata.image.revision) {
      const deadlineMs = responseDeadline(context, clock);
      if (query.linearizable) await waitForLatestMetadata(this.#options, context);
      await waitForRevision(this.#options, query.minRevision, deadlineMs, context.signal);
      // One revision wakes many requests, and each response visits every partition.
      // A client that timed out has retried, and serving the old attempt would delay the new one.
      await nextTurn(context);
    }
    if (query.failIfDenied === true)
      for (const name of query.topics ?? [])
        admission.authorize(context, 'describe', { kind: 'topic', name });
    return snapshotUpdate(
      metadata.image,
      visibleTopics(admission, context, query.topics && new Set(query.topics)),
      brokerStatus(metadata),
      context.listener,
    );
  }

  /** Opens a stream of updates. Each request on it replaces the subscription. */
  openSession(
    context: RequestContext,
    stream: ClientStream<MetadataUpdate>,
  ): StreamSession<MetadataSubscription> {
    return new MetadataSession(context, stream, this.#options);
  }
}

/**
 * Resumes from the client's revision if that image is still cached, and starts with a snapshot
 * otherwise. A slow client gets fewer updates but misses nothing: each covers all since the last.
 */
class MetadataSession implements StreamSession<MetadataSubscription> {
  readonly #stream: ClientStream<MetadataUpdate>;
  readonly #metadata: MetadataSource;
  readonly #filterBytes: StateAccount;
  readonly #unsent: BudgetAccount;
  readonly #unwatch: () => void;
  readonly #sendSoon: () => void;
  readonly #unwatchGrants: () => void;
  readonly #admission: Admission;
  readonly #context: RequestContext;
  #filter: TopicNames;
  /** The image that the next delta starts from. Undefined if the client needs a snapshot. */
  #baseImage: MetadataImage | undefined;
  #clientRevision = revision(0);
  #sentStatus: BrokerStatus | undefined;
  #isSubscribed = false;
  #acceptsChunks = false;
  #canSend = true;

  constructor(
    context: RequestContext,
    stream: ClientStream<MetadataUpdate>,
    { admission, metadata }: ApiDependencies,
  ) {
    this.#stream = stream;
    this.#metadata = metadata;
    this.#filterBytes = admission.statePools.openSession(context.principal);
    this.#unsent = admission.unsentMetadata.open(context.connection);
    this.#sendSoon = oncePerTick(context.lane, () => this.#sendUpdate());
    this.#unwatch = metadata.watch(() => this.#schedule());
    this.#admission = admission;
    this.#context = context;
    // A delta would miss the topics that became visible. A revocation ends the stream instead.
    this.#unwatchGrants = admission.watchGrants(context, () => {
      this.#baseImage = undefined;
    });
  }

  onRequest(request: MetadataSubscription): void {
    const { topics = [] } = request;
    this.#filterBytes.reserve(totalTextBytes(topics) + topics.length * filterEntryBytes);
    const filter = request.topics && new Set(request.topics);
    // The client's revision says nothing about topics that it has not been sent yet, which
    // includes those that its rights hid from it on an earlier stream.
    const hasAllTopics = this.#isSubscribed
      ? this.#baseImage !== undefined && isSubset(filter, this.#filter)
      : this.#context.principal.isSuperUser === true;
    const clientImage = hasAllTopics ? this.#metadata.imageAt(request.revision) : undefined;
    // An update may have crossed this request, and the client will apply it. A delta from the older
    // revision would not remove topics that the crossing update added and that are gone by now.
    const hasCrossed =
      clientImage !== undefined && clientImage.revision < (this.#baseImage?.revision ?? 0);
    if (!hasCrossed) this.#baseImage = clientImage;
    this.#filter = filter;
    this.#acceptsChunks = request.acceptsChunks;
    this.#clientRevision = request.revision;
    this.#sentStatus = undefined;
    this.#isSubscribed = true;
    this.#schedule();
  }

  onEnd(): void {
    // A client that subscribes and half-closes keeps receiving updates.
  }

  onDrain(): void {
    this.#canSend = true;
    this.#schedule();
  }

  onClose(): void {
    this.#unwatch();
    this.#unwatchGrants();
    this.#filterBytes.close();
    this.#unsent.close();
    this.#isSubscribed = false;
    this.#stream.end();
  }

  #schedule(): void {
    if (this.#isSubscribed && this.#canSend) this.#sendSoon();
  }

  #sendUpdate(): void {
    // A client that stayed through the shutdown grace period would not learn of the new leaders.
    if (this.#metadata.isClosed) return this.#stream.cancel(brokerShuttingDown());
    const { image } = this.#metadata;
    const status = brokerStatus(this.#metadata);
    const base = this.#baseImage;
    const isClientAhead = this.#clientRevision > image.revision;
    const isStatusSent =
      status.stale === this.#sentStatus?.stale && status.controller === this.#sentStatus.controller;
    if (!this.#isSubscribed || (isStatusSent && (image === base || isClientAhead))) return;
    if (this.#unsent.connectionUsed >= limits.maxConnectionUpdateBytes) return this.#throttle();
    const filter = visibleTopics(this.#admission, this.#context, this.#filter);
    // A delta cannot remove partitions from a topic, as recovery from a lost quorum may.
    const update =
      base === undefined || spansQuorumRecovery(base, image)
        ? snapshotUpdate(image, filter, status, this.#context.listener)
        : deltaUpdate(base, image, filter, status, this.#context.listener);
    // A client that is ahead ignores this image, so it cannot be the base of a delta. That delta
    // would miss topics that the client knows and that were deleted in between.
    this.#baseImage = isClientAhead ? undefined : image;
    this.#sentStatus = status;
    for (const chunk of this.#acceptsChunks ? splitUpdate(update) : [update]) this.#send(chunk);
  }

  /**
   * Handles a connection with too much unread metadata. A stream with queued updates waits for
   * them, since cancelling would not free them. Any other has nothing to wake it, so it is
   * cancelled.
   */
  #throttle(): void {
    this.#canSend = false;
    if (this.#unsent.used > 0) return;
    const message = `this connection has ${this.#unsent.connectionUsed} bytes of unread metadata updates; expected less than ${limits.maxConnectionUpdateBytes}`;
    this.#stream.cancel(new HighwaterError('OVERLOADED', message));
  }

  #send(update: MetadataUpdate): void {
    const bytes = estimateUpdateBytes(update);
    this.#unsent.charge(bytes);
    this.#canSend = this.#stream.send(update, () => {
      this.#unsent.release(bytes);
      if (this.#unsent.used === 0 && !this.#canSend) this.onDrain();
    });
  }
}

function brokerStatus(metadata: MetadataSource): BrokerStatus {
  return { stale: metadata.isStale, controller: metadata.activeController };
}

/** The topics that a client asked for. Undefined selects all. */
type TopicNames = ReadonlySet<string> | undefined;

function visibleTopics(
  admission: Admission,
  context: RequestContext,
  names: TopicNames,
): TopicFilter {
  return (name) => (names?.has(name) ?? true) && admission.maySeeTopic(context, name);
}

function isSubset(subset: TopicNames, superset: TopicNames): boolean {
  if (superset === undefined) return true;
  return subset !== undefined && subset.isSubsetOf(superset);
}
