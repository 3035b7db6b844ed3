/**
 * The gate that every request passes, whatever its protocol: authentication, authorization, quotas,
 * the node-wide memory limits and request metrics. A broker has one, shared by all listeners.
 */

import { createHash } from 'node:crypto';
import {
  operationsByResourceType,
  principalPrefix,
  type ResourceType,
  validatePrincipal,
} from '../../proto/model/access/acls.ts';
import type { RouteOwner } from '../../proto/model/access/users.ts';
import { LatencyHistogram } from '../../proto/model/cluster/latency-buckets.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { createFailure, type Failure, failureToError } from '../../proto/model/failure.ts';
import type { PartitionRef, TopicRef } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { attributeActivity } from '../../proto/runtime/activity.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { type BudgetAccount, MemoryBudget } from '../../proto/runtime/memory-budget.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import type { ControllerGateway } from '../cluster/controller-gateway.ts';
import type { MetadataSource } from '../cluster/metadata-source.ts';
import type { StatePools } from '../cluster/state-pools.ts';
import type { AccessControl } from '../security/access-control.ts';
import type { Credentials, Principal } from '../security/authenticator.ts';
import type { Authorizer, Operation, Resource } from '../security/authorizer.ts';
import { type HostedPartitions, noTopicId } from './hosted-partitions.ts';
import { Quotas } from './quotas.ts';
import type { RequestContext } from './request.ts';
import { type TrafficStats } from './traffic.ts';

export interface AdmissionOptions {
  readonly access: AccessControl;
  readonly metadata: MetadataSource;
  readonly partitions: HostedPartitions;
  readonly clock: Clock;
  readonly traffic: TrafficStats;
  readonly statePools: StatePools;
  /** Overrides the defaults in `limits`. */
  readonly limits?: Partial<AdmissionLimits> | undefined;
}

/** What an API needs to admit a request, and to read or change the cluster's metadata for it. */
export interface ApiDependencies {
  readonly admission: Admission;
  readonly metadata: MetadataSource;
  readonly controller: ControllerGateway;
  readonly clock: Clock;
}

export interface AdmissionLimits {
  readonly pendingWritesPauseThreshold: number;
  readonly maxPendingWrites: number;
  readonly maxUnsentReadBytes: number;
}

/** What a listener knows about a new request or stream. */
export interface IncomingRequest
  extends Pick<RequestContext, 'connection' | 'listener' | 'signal' | 'lane'> {
  readonly credentials: Credentials;
  /** Aborts when the connection closes. Without it, the connection does not count towards a quota. */
  readonly connectionClosed?: AbortSignal | undefined;
  /** Whether it is of a kind that an operator needs to check the cluster or to raise a limit. */
  readonly isAdministrative?: boolean;
  readonly timeoutMs: number;
}

type Caller = Pick<RequestContext, 'principal'>;

type Client = Pick<RequestContext, 'connection' | 'principal'>;

const sessionEnded =
  "the client's credentials expired or changed during the request; sign in again";

const brokerPrincipal: Principal = {
  name: 'broker',
  host: '',
  roles: [],
  isSuperUser: true,
  isExemptFromQuotas: true,
};

/** The context of a broker's own work, or of a request that another broker has authorized. */
export function brokerContext(
  clock: Clock,
  caller: Pick<RequestContext, 'connection' | 'deadlineMs' | 'signal'>,
): RequestContext {
  return { principal: brokerPrincipal, ...caller, lane: schedulerOf(clock).background };
}

export class Admission {
  readonly traffic: TrafficStats;
  readonly statePools: StatePools;
  readonly quotas: Quotas;
  /**
   * Bytes read for consumers and not yet sent. Views of the tail cache are not counted, because the
   * log owns that memory however many consumers receive it.
   */
  readonly unsentReads: MemoryBudget;
  /** Bytes of metadata updates that clients have not read. */
  readonly unsentMetadata = new MemoryBudget();
  readonly #pendingWrites: MemoryBudget;
  readonly #pauseThreshold: number;
  readonly #access: AccessControl;
  readonly #authorizer: Authorizer;
  readonly #metadata: MetadataSource;
  readonly #partitions: HostedPartitions;
  readonly #clock: Clock;

  constructor(options: AdmissionOptions) {
    const effective = { ...limits, ...options.limits };
    this.#access = options.access;
    this.#authorizer = options.access.authorizer;
    this.#metadata = options.metadata;
    this.#partitions = options.partitions;

    this.#clock = options.clock;
    this.#pendingWrites = new MemoryBudget(effective.maxPendingWrites);
    this.#pauseThreshold = effective.pendingWritesPauseThreshold;
    this.unsentReads = new MemoryBudget(effective.maxUnsentReadBytes);
    this.traffic = options.traffic;
    this.statePools = options.statePools;
    this.quotas = new Quotas(options);
    this.traffic.trackUnsentReads(this.unsentReads);
  }

  /** Authenticates a request and creates its context. Throws like `identify`. */
  admit(request: IncomingRequest): RequestContext {
    const { connection, timeoutMs, signal, lane } = request;
    const principal = this.identify(request);
    attributeActivity(principal.name);
    return {
      principal,
      connection,
      listener: request.listener,
      deadlineMs: this.#clock.now() + timeoutMs,
      signal,
      lane,
    };
  }

  /** Throws UNAUTHENTICATED, or OVERLOADED if the connection exceeds its principal's quota. */
  identify({
    credentials,
    connection,
    connectionClosed,
    isAdministrative = false,
  }: Pick<
    IncomingRequest,
    'credentials' | 'connection' | 'connectionClosed' | 'isAdministrative'
  >): Principal {
    const principal = this.#access.authenticate(credentials, connection, connectionClosed);
    if (connectionClosed !== undefined)
      this.quotas.admitConnection(
        principal,
        connectionClosed,
        isAdministrative && this.mayAlterQuotas(principal),
      );
    return principal;
  }

  /** No quota holds up the administrative requests of such a principal, so that it can repair one. */
  mayAlterQuotas(principal: Principal): boolean {
    return this.#authorizer.allows(principal, 'alter-configs', { kind: 'cluster' });
  }

  /** The principal that requests with these credentials would have, if any. */
  tryIdentify(credentials: Credentials, connection: string): Principal | undefined {
    try {
      return this.#access.authenticate(credentials, connection);
    } catch {
      return undefined;
    }
  }

  /** The callers that a stored principal stands for, with their current roles. */
  resolve(owner: RouteOwner): Caller[] {
    return this.#access.resolve(owner).map((principal) => ({ principal }));
  }

  /** Admits a unary request, runs `handle`, and records the latency under `method`. */
  serve<Response>(
    method: string,
    request: IncomingRequest,
    handle: (context: RequestContext) => Promise<Response>,
  ): Promise<Response> {
    const startMs = this.#clock.now();
    return this.#measure(method, startMs, handle(this.admit(request)));
  }

  /** Like `serve`, for one of many requests on an admitted stream. */
  serveOnStream<Response>(
    method: string,
    stream: RequestContext,
    handle: (context: RequestContext) => Promise<Response>,
  ): Promise<Response> {
    const startMs = this.#clock.now();
    const deadlineMs = Math.min(stream.deadlineMs, startMs + limits.maxRpcUnaryTimeoutMs);
    return this.#measure(method, startMs, handle({ ...stream, deadlineMs }));
  }

  #measure<Response>(
    method: string,
    startMs: number,
    response: Promise<Response>,
  ): Promise<Response> {
    const known = this.traffic.requestMs.get(method);
    const histogram = known ?? new LatencyHistogram();
    if (known === undefined) this.traffic.requestMs.set(method, histogram);
    const record = (): void => histogram.observe(this.#clock.now() - startMs);
    response.then(record, record);
    return response;
  }

  /**
   * Throws PERMISSION_DENIED unless the client may perform the operation. The error's
   * `resourceType` detail selects the Kafka error code.
   */
  authorize(caller: Caller, operation: Operation, resource: Resource): void {
    const denial = this.denial(caller, operation, resource);
    if (denial !== undefined) throw failureToError(denial);
  }

  /** Like `authorize`, for all present and future topics. The error suggests `alternative`. */
  authorizeAllTopics({ principal }: Caller, operation: Operation, alternative: string): void {
    if (this.#authorizer.allowsAll(principal, operation, 'topic')) return;
    const { code, message, details } = this.#authorizer.deny(principal, operation, {
      kind: 'topic',
      name: '*',
    });
    throw new HighwaterError(code, `${message}; alternatively, ${alternative}`, { details });
  }

  /** Like `authorize`, but returns the failure. For requests with a result per resource. */
  denial(caller: Caller, operation: Operation, resource: Resource): Failure | undefined {
    if (this.allows(caller, operation, resource)) return undefined;
    const denial = this.#authorizer.deny(caller.principal, operation, resource);
    return createFailure(denial.code, denial);
  }

  /**
   * Like `denial`, for a topic given by name or ID. It never reveals the name behind an ID. An
   * unknown ID passes, so that the caller reports it as unknown.
   */
  topicDenial(caller: Caller, operation: Operation, ref: TopicRef): Failure | undefined {
    const name =
      ref.topicId === noTopicId ? ref.topic : this.#metadata.image.topics.get(ref.topicId)?.name;
    return name === undefined ? undefined : this.#topicDenial(caller, operation, ref, name);
  }

  /** Like `HostedPartitions.find`, but an unauthorized client learns nothing about the topic. */
  findPartition(
    caller: Caller,
    operation: Operation,
    ref: PartitionRef,
  ): ReturnType<HostedPartitions['find']> {
    const found = this.#partitions.find(ref);
    const failure =
      found.kind === 'hosted'
        ? this.#topicDenial(caller, operation, ref, found.topic.name)
        : this.topicDenial(caller, operation, ref);
    return failure === undefined ? found : { kind: 'failed', failure };
  }

  /** Whether a response may mention the topic. */
  maySeeTopic(caller: Caller, name: string): boolean {
    return this.allows(caller, 'describe', { kind: 'topic', name });
  }

  maySeeEvent(
    { principal }: Caller,
    event: { readonly kind: string; readonly subject: string },
  ): boolean {
    return this.#authorizer.maySeeEvent(principal, event);
  }

  /** Runs an authorized administrative change, and records it in the audit log. */
  audited<Result>(
    { principal }: Caller,
    action: string,
    request: object,
    apply: () => Promise<Result>,
  ): Promise<Result> {
    return this.#access.audit.change(principal, action, request, apply);
  }

  /** A check for filtering lists, where a refusal is not an error and is not audited. */
  allows({ principal }: Caller, operation: Operation, resource: Resource): boolean {
    return this.#authorizer.allows(principal, operation, resource);
  }

  /** Whether the client may perform the operation on at least one resource of this type. */
  allowsAny({ principal }: Caller, operation: Operation, type: ResourceType): boolean {
    return this.#authorizer.allowsAny(principal, operation, type);
  }

  /** Whether the client may perform the operation on every resource of this type. */
  allowsAll({ principal }: Caller, operation: Operation, type: ResourceType): boolean {
    return this.#authorizer.allowsAll(principal, operation, type);
  }

  /** Every operation that the client may perform on the resource. */
  authorizedOperations(caller: Caller, resource: Resource): Operation[] {
    return operationsByResourceType[resource.kind].filter((operation) =>
      this.allows(caller, operation, resource),
    );
  }

  /**
   * Calls `cancel` if the credentials stop being valid. A listener must then end the request that they
   * admitted, however long it meant to wait (rule sessions-end-with-credentials). Returns a function that
   * unsubscribes, or undefined if they are valid for good.
   */
  watchCredentials(
    credentials: Credentials,
    cancel: (error: HighwaterError) => void,
  ): (() => void) | undefined {
    // Not UNAUTHENTICATED, because the request may have taken effect, and the client may have newer ones.
    return this.#access.watchCredentials(credentials, () =>
      cancel(new HighwaterError('CONNECTION_LOST', sessionEnded)),
    );
  }

  /** Refuses a write whose credentials ended while it waited. Unlike other work, a write outlives its request. */
  sessionDenial({ principal }: Caller): Failure | undefined {
    if (this.#access.isSignedIn(principal)) return undefined;
    return createFailure('CONNECTION_LOST', { message: sessionEnded, outcome: 'not-written' });
  }

  /**
   * Like `watchCredentials`, but also calls `close` when the client may have lost a right. Streams need
   * this. A unary request that waits checks its rights again afterwards.
   */
  watchPermissions(
    { principal }: Caller,
    credentials: Credentials,
    close: (error: HighwaterError) => void,
  ): () => void {
    // Not UNAUTHENTICATED, which a producer takes to mean that nothing on the stream was written.
    return this.#access.watch(principal, credentials, () =>
      close(new HighwaterError('CONNECTION_LOST', "the client's permissions changed; reconnect")),
    );
  }

  /** Calls `listener` when the client may have gained a right, and returns a function that unsubscribes. */
  watchGrants({ principal }: Caller, listener: () => void): () => void {
    return this.#authorizer.watch(principal, 'granted', listener);
  }

  /**
   * The principal to charge for what a request creates. A restore names the original owner, which
   * takes the same permission as changing quotas.
   */
  ownerOf(caller: Caller, { owner }: { readonly owner?: string | undefined }): string {
    if (owner === undefined) return caller.principal.name;
    this.authorize(caller, 'alter-configs', { kind: 'cluster' });
    const problem = validatePrincipal(principalPrefix + owner);
    if (problem !== undefined) throw new HighwaterError('INVALID_REQUEST', problem);
    return owner;
  }

  openPendingWrites(client: Client): PendingWrites {
    return new PendingWrites(this.#pendingWrites, client, this.#pauseThreshold);
  }

  #topicDenial(
    caller: Caller,
    operation: Operation,
    { topicId }: TopicRef,
    name: string,
  ): Failure | undefined {
    const resource = { kind: 'topic', name } as const;
    if (this.allows(caller, operation, resource)) return undefined;
    const knowsName = topicId === noTopicId || this.maySeeTopic(caller, name);
    const denial = this.#authorizer.deny(
      caller.principal,
      operation,
      resource,
      knowsName ? undefined : topicId,
    );
    return createFailure(denial.code, denial);
  }
}

/**
 * Counts one call's batches that await acknowledgement. The log owns their bytes, but each pins
 * about 2 KB more until it completes, even after its client has gone (rule waiting-writes).
 *
 * Only a connection with more than its fair share is paused or rejected, so one client cannot lock
 * out the others. Rejection covers what pausing cannot stop: unary requests and new streams.
 */
export class PendingWrites {
  readonly #budget: MemoryBudget;
  readonly #account: BudgetAccount;
  readonly #pauseThreshold: number;

  constructor(budget: MemoryBudget, { connection, principal }: Client, pauseThreshold: number) {
    this.#budget = budget;
    this.#account = budget.open(connection, principal);
    this.#pauseThreshold = pauseThreshold;
  }

  add(count: number): void {
    this.#account.charge(count);
  }

  complete(count: number): void {
    this.#account.release(count);
  }

  /** Whether the writes that were just added must be rejected. */
  get shouldReject(): boolean {
    return this.#budget.used > this.#budget.limit && this.#exceedsFairShare();
  }

  /** Never true without pending writes, because only their completion resumes a paused stream. */
  get shouldPause(): boolean {
    return (
      this.#account.used > 0 && this.#budget.used > this.#pauseThreshold && this.#exceedsFairShare()
    );
  }

  #exceedsFairShare(): boolean {
    return this.#account.connectionUsed > this.#pauseThreshold * this.#account.fairShare;
  }
}

/**
 * Charges a request to `budget`. Throws OVERLOADED if the budget has no room or the connection already
 * uses half of it. The last request admitted may exceed the limit.
 */
export function reserveShare(
  budget: MemoryBudget,
  { connection, principal }: Client,
  bytes: number,
  activity: string,
): BudgetAccount {
  const account = budget.open(connection, principal);
  if (!account.hasRoom || account.connectionUsed >= budget.limit / 2)
    throw new HighwaterError(
      'OVERLOADED',
      `${budget.used} bytes are already ${activity} (limit ${budget.limit}, or half of that per connection); retry later`,
    );
  account.charge(bytes);
  return account;
}

/**
 * Rejects a client-chosen name that is too long, or that could manipulate a terminal if printed.
 */
export function checkClientName(
  label: string,
  name: string,
  minBytes: 0 | 1,
  details: Record<string, string> = {},
): void {
  const bytes = Buffer.byteLength(name);
  if (bytes < minBytes || bytes > limits.maxClientIdBytes) {
    const message = `the ${label} has ${bytes} bytes; expected ${minBytes} to ${limits.maxClientIdBytes}`;
    throw new HighwaterError('INVALID_REQUEST', message, { details });
  }
  const index = name.search(/\p{Cc}/u);
  if (index < 0) return;
  const message = `the ${label} contains the control character ${JSON.stringify(name[index])} at index ${index}`;
  throw new HighwaterError('INVALID_REQUEST', message, { details });
}

/**
 * Replaces a client's request ID with one that only this principal can produce, for this kind of
 * request (rule request-ids-are-private). Otherwise a principal could suppress another's change by using
 * its ID first, or read its response by repeating the ID.
 */
export function scopeRequestId<Request extends { readonly requestId?: string | undefined }>(
  { principal }: Caller,
  kind: string,
  request: Request,
): Request {
  if (!request.requestId) return request;
  checkClientName('request ID', request.requestId, 0);
  const scope = [principal.name, principal.isSuperUser === true, kind, request.requestId];
  const requestId = createHash('sha256').update(JSON.stringify(scope)).digest('base64url');
  return { ...request, requestId };
}

/** Checks the name of a group or queue. The error says so, because Kafka has a code for this case. */
export function checkGroupName(name: string, label = 'group name'): void {
  checkClientName(label, name, 1, { resourceType: 'group' });
}
