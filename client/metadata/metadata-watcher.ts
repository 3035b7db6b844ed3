/**
 * Keeps the cached metadata current by streaming updates from one broker at a time.
 *
 * The watcher switches brokers, resuming by revision, when the stream breaks, the broker reports
 * that it is stale, or a request times out. It sends nothing while all is well: components call
 * `requestUpdate` when they see a problem, which also checks that the broker is alive.
 *
 * While no broker has room for its stream, it polls after each refusal. An operator can then still
 * connect, and raise the limit (rule administration-has-room).
 *
 * Invariant: the view never goes backwards, whichever broker it comes from (rule client-epochs-never-decrease).
 */
import {
  type Broker,
  type MetadataUpdate,
  metadataService,
  type WatchMetadataRequest,
} from '../../proto/generated/highwater/v1/metadata.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { revision } from '../../proto/model/offset.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import type { RpcChannel, RpcStream } from '../../proto/runtime/rpc.ts';
import type { ClientRuntime, ConnectionPool } from '../connection/connection-pool.ts';
import { withDistance } from '../connection/distance.ts';
import { watchArrivals } from '../connection/liveness.ts';
import { isDenial } from '../errors.ts';
import { waitForCallback } from '../waiting.ts';
import { addressOf, applyUpdate, type ClusterView, emptyView } from './cluster-view.ts';

const backoff = { minMs: 20, maxMs: 1_000 };

interface MetadataWatcherOptions {
  readonly runtime: ClientRuntime;
  readonly channels: ConnectionPool;
  /** Bootstrap addresses. */
  readonly brokers: readonly string[];
  /** Called after each failed attempt, with the time since the first of them. */
  readonly onFailing?: (error: HighwaterError | undefined, forMs: number) => void;
}

interface Subscription {
  readonly address: string;
  readonly channel: RpcChannel;
  stream: RpcStream<WatchMetadataRequest> | undefined;
  /** The messages received so far of an update that spans several. */
  readonly fragments: MetadataUpdate[];
}

export class MetadataWatcher {
  readonly #options: MetadataWatcherOptions;
  readonly #rotation: BrokerRotation;
  readonly #listeners = new Set<() => void>();
  #view: ClusterView = emptyView;
  #subscription: Subscription | undefined;
  #responseTimer: Timer | undefined;
  #retryTimer: Timer | undefined;
  #failures = 0;
  #firstFailureMs = 0;
  readonly #responseTimeout = new ResponseTimeout();
  readonly #stalePolicy = new StaleBrokerPolicy();
  #lastError: HighwaterError | undefined;
  #lastResponder: string | undefined;
  /** The broker tried last, if it rejected the credentials or had no room for the stream. */
  #refusedBy: string | undefined;
  /** Denials by address, collected until any broker sends metadata. */
  readonly #firstDenials = new Map<string, HighwaterError>();
  #isClosed = false;

  constructor(options: MetadataWatcherOptions) {
    this.#options = options;
    this.#rotation = new BrokerRotation(
      options.brokers,
      options.runtime.random.below(Math.max(1, options.brokers.length)),
    );
    this.#connect();
  }

  get view(): ClusterView {
    return this.#view;
  }

  /** True while the view may be stale and untried brokers remain. */
  get isSearching(): boolean {
    return this.#stalePolicy.isSearching;
  }

  /** Why the last stream ended. */
  get lastError(): HighwaterError | undefined {
    return this.#lastError;
  }

  /** The last error, from when every known broker has failed until one responds. */
  get outage(): HighwaterError | undefined {
    return this.#failures >= this.#rotation.addresses.length ? this.#lastError : undefined;
  }

  /** The first denial received before any metadata, and whether every broker denied the client. */
  get firstDenial(): { address: string; error: HighwaterError; isUnanimous: boolean } | undefined {
    const isUnanimous = this.#firstDenials.size >= this.#rotation.addresses.length;
    const [first] = this.#firstDenials;
    return first && { address: first[0], error: first[1], isUnanimous };
  }

  /** The address of the last broker that sent an update, even an empty one. */
  get lastResponder(): string | undefined {
    return this.#lastResponder;
  }

  /**
   * The best address for a request that any broker can serve: the watched broker, or else one that
   * refused the stream, and will either serve the request or give it the same clear error.
   */
  get address(): string | undefined {
    return this.#subscription?.address ?? this.#refusedBy;
  }

  /** The broker to try after `address` has failed. */
  nextAddress(address: string): string {
    return this.#rotation.after(address);
  }

  /**
   * Calls `listener` after each update, each initial denial and on close. Returns an unsubscribe
   * function.
   */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Waits until the predicate holds for the view; false if the deadline came first. */
  waitFor(
    predicate: (view: ClusterView) => boolean,
    deadlineMs: number,
    signal?: AbortSignal,
  ): Promise<boolean> {
    if (predicate(this.#view)) return Promise.resolve(true);
    const { clock } = this.#options.runtime;
    return waitForCallback({ clock, deadlineMs, signal }, (end) =>
      this.onChange(() => {
        if (predicate(this.#view) || this.#isClosed) end();
      }),
    ).then((isEnded) => isEnded && predicate(this.#view));
  }

  /** Polls the watched broker because the view seems outdated. Switches brokers on a timeout. */
  requestUpdate(): void {
    if (this.#subscription?.stream === undefined || this.#responseTimer !== undefined) return;
    this.#sendRequest(this.#subscription);
  }

  close(): void {
    this.#isClosed = true;
    this.#responseTimer?.cancel();
    this.#retryTimer?.cancel();
    this.#subscription?.stream?.cancel();
    this.#subscription = undefined;
    for (const listener of [...this.#listeners]) listener();
    this.#listeners.clear();
  }

  #connect(): void {
    if (this.#isClosed) return;
    const address = this.#rotation.next();
    this.#stalePolicy.recordAttempt(address);
    const channel = this.#options.channels.channel(address, 'control');
    const subscription: Subscription = { address, channel, stream: undefined, fragments: [] };
    this.#subscription = subscription;
    subscription.stream = channel.stream(
      metadataService.watchMetadata,
      {
        onMessage: (fragment) => this.#onFragment(subscription, fragment),
        onClose: (error) => {
          const isLastBroker = this.#failures + 1 >= this.#rotation.addresses.length;
          if (error?.code === 'OVERLOADED' && isLastBroker) void this.#poll(subscription, error);
          else this.#onClose(subscription, error);
        },
      },
      { headers: this.#options.channels.headers },
    );
    this.#sendRequest(subscription);
  }

  /** Fetches a snapshot from a broker that has refused the stream, unless the view is current. */
  async #poll(subscription: Subscription, refusal: HighwaterError): Promise<void> {
    if (this.#subscription !== subscription) return;
    const { runtime, channels } = this.#options;
    subscription.stream = undefined;
    this.#responseTimer?.cancel();
    const timeoutMs = withDistance(runtime, baseTimeoutMs * maxTimeoutFactor, subscription.address);
    const get = (topics: string[]) =>
      channels
        .call(
          subscription.address,
          metadataService.getMetadata,
          { topics, minRevision: revision(0), linearizable: false },
          { timeoutMs },
        )
        .catch(() => undefined);
    // Asking for one name gives the revision, without the cost of a snapshot.
    const isBehind = ((await get(['-']))?.revision ?? 0) > this.#view.revision;
    const snapshot = isBehind ? await get([]) : undefined;
    if (this.#subscription !== subscription) return;
    if (snapshot !== undefined && !this.#leaveIfOtherCluster(subscription, snapshot))
      this.#apply(subscription, snapshot);
    this.#onClose(subscription, refusal);
  }

  #sendRequest(subscription: Subscription): void {
    subscription.stream?.send({ revision: this.#view.revision, topics: [], acceptsChunks: true });
    this.#startResponseTimer(subscription);
  }

  /**
   * A timeout drops the channel and fails its other calls too, so the timeout adapts to slow links.
   * It also starts again while a handshake or other data is arriving.
   */
  #startResponseTimer(subscription: Subscription, extensions = 0): void {
    const { runtime } = this.#options;
    const { address, channel } = subscription;
    const nearbyMs = this.#responseTimeout.start(runtime.clock.now(), this.#failures);
    const timeoutMs = withDistance(runtime, nearbyMs, address);
    const hasData = watchArrivals(channel, timeoutMs);
    this.#responseTimer?.cancel();
    this.#responseTimer = runtime.clock.after(timeoutMs, () => {
      if (hasData() && extensions < maxExtensions)
        return this.#startResponseTimer(subscription, extensions + 1);
      this.#responseTimer = undefined;
      const message = `broker ${address} did not respond to a metadata request`;
      this.#disconnect(subscription, new HighwaterError('CONNECTION_LOST', message));
    });
  }

  #onFragment(subscription: Subscription, fragment: MetadataUpdate): void {
    if (this.#subscription !== subscription) return;
    subscription.fragments.push(fragment);
    if (fragment.isContinued) return this.#startResponseTimer(subscription);
    const fragments = subscription.fragments.splice(0);
    this.#onUpdate(subscription, {
      ...fragment,
      topics: fragments.flatMap(({ topics }) => topics),
      deletedTopics: fragments.flatMap(({ deletedTopics }) => deletedTopics),
    });
  }

  #onUpdate(subscription: Subscription, update: MetadataUpdate): void {
    if (this.#responseTimer !== undefined)
      this.#responseTimeout.recordResponse(this.#options.runtime.clock.now());
    this.#responseTimer?.cancel();
    this.#responseTimer = undefined;
    if (this.#leaveIfOtherCluster(subscription, update)) return;
    this.#failures = 0;
    this.#apply(subscription, update);
    if (update.stale) this.#onStaleBroker(subscription);
  }

  #leaveIfOtherCluster(subscription: Subscription, { clusterId }: MetadataUpdate): boolean {
    const known = this.#view.clusterId;
    if (known === '' || clusterId === '' || clusterId === known) return false;
    this.#disconnect(
      subscription,
      new HighwaterError(
        'CLUSTER_MISMATCH',
        `broker ${subscription.address} belongs to cluster ${clusterId}, but this client is connected to cluster ${known}`,
        { details: { expected: known, found: clusterId } },
      ),
    );
    return true;
  }

  #apply(subscription: Subscription, update: MetadataUpdate): void {
    this.#lastResponder = subscription.address;
    const { view: before, isSearching } = this;
    this.#view = applyUpdate(before, update);
    this.#options.channels.setCluster(this.#view);
    if (this.#view.brokers !== before.brokers) this.#updateBrokers();
    this.#stalePolicy.recordUpdate(
      update.stale,
      this.#rotation.addresses,
      this.#view.brokers.size > 0,
    );
    if (this.#view !== before || isSearching)
      for (const listener of [...this.#listeners]) listener();
  }

  /**
   * Closes channels to former brokers when a new address appears, so they cannot accumulate.
   * Closing them on removal could lose the response to the request that removed the broker.
   */
  #updateBrokers(): void {
    const known = new Set(this.#rotation.addresses);
    this.#rotation.update(this.#view.brokers.values());
    const { addresses } = this.#rotation;
    if (addresses.some((address) => !known.has(address)))
      this.#options.channels.keepOnly(addresses);
  }

  #onStaleBroker(subscription: Subscription): void {
    if (this.#subscription !== subscription) return;
    const stayMs = this.#stalePolicy.stayMs(this.#options.runtime.clock.now());
    // A stale broker reports that only once and has no updates to push, so poll it.
    if (stayMs > 0) return this.#scheduleRetry(stayMs, () => this.requestUpdate());
    this.#subscription = undefined;
    subscription.stream?.cancel();
    // No other broker is known, but the address may resolve to several, so reconnect.
    if (this.#view.brokers.size === 0) this.#options.channels.drop(subscription.channel);
    this.#connect();
  }

  #scheduleRetry(waitMs: number, retry: () => void): void {
    this.#retryTimer?.cancel();
    this.#retryTimer = this.#options.runtime.clock.after(waitMs, retry);
  }

  #disconnect(subscription: Subscription, error: HighwaterError): void {
    if (this.#subscription !== subscription) return;
    this.#options.channels.drop(subscription.channel);
    this.#onClose(subscription, error);
  }

  #onClose(subscription: Subscription, error: HighwaterError | undefined): void {
    if (this.#subscription !== subscription || this.#isClosed) return;
    this.#subscription = undefined;
    this.#responseTimer?.cancel();
    this.#responseTimer = undefined;
    this.#lastError = error;
    const isDenied = error !== undefined && isDenial(error);
    this.#refusedBy = isDenied || error?.code === 'OVERLOADED' ? subscription.address : undefined;
    const nowMs = this.#options.runtime.clock.now();
    if (this.#failures++ === 0) this.#firstFailureMs = nowMs;
    this.#options.onFailing?.(error, nowMs - this.#firstFailureMs);
    // Try every broker once before backing off.
    const rounds = Math.floor(this.#failures / this.#rotation.addresses.length);
    const waitMs = rounds === 0 ? 0 : backoffDelayMs(this.#options.runtime.random, rounds, backoff);
    this.#scheduleRetry(waitMs, () => this.#connect());
    if (!isDenied || this.#lastResponder !== undefined) return;
    this.#firstDenials.set(subscription.address, error);
    for (const listener of [...this.#listeners]) listener();
  }
}

/**
 * Cycles through live brokers, then bootstrap addresses, then fenced brokers. Avoids returning the
 * same address twice in a row.
 */
class BrokerRotation {
  readonly #bootstrap: readonly string[];
  #addresses: readonly string[];
  #index: number;
  #last: string | undefined;

  constructor(bootstrap: readonly string[], start: number) {
    invariant(bootstrap.length > 0, 'a client knows at least one address');
    this.#bootstrap = bootstrap;
    this.#addresses = [...new Set(bootstrap)];
    this.#index = start % this.#addresses.length;
  }

  get addresses(): readonly string[] {
    return this.#addresses;
  }

  next(): string {
    // The list may have grown or been reordered since the last call.
    if (this.#addresses[this.#index] === this.#last) this.#index++;
    const address = this.#addresses[this.#index % this.#addresses.length];
    this.#index = (this.#index + 1) % this.#addresses.length;
    invariant(address !== undefined, 'the address list is not empty');
    this.#last = address;
    return address;
  }

  /** Returns the address after the given one, without advancing the rotation. */
  after(address: string): string {
    const index = this.#addresses.indexOf(address);
    return this.#addresses[(index + 1) % this.#addresses.length] ?? address;
  }

  update(brokers: Iterable<Broker>): void {
    const known = [...brokers].filter((broker) => broker.port > 0);
    const live = known.filter((broker) => !broker.fenced).map(addressOf);
    const fenced = known.filter((broker) => broker.fenced).map(addressOf);
    this.#addresses = [...new Set([...live, ...this.#bootstrap, ...fenced])];
    this.#index %= this.#addresses.length;
  }
}

/** Has room for the two round trips until the first bytes of a handshake arrive. */
const baseTimeoutMs = 1_000;
/** Behind a proxy, the other calls on a connection may be served by other brokers. */
const maxExtensions = 20;
/**
 * Failures stretch the timeout up to this factor: a handshake and a snapshot are slow from far
 * away.
 */
const maxTimeoutFactor = 8;
/**
 * Slow responses are forgotten after this, so that one outage does not delay every later failover.
 */
const slowResponseTtlMs = 30_000;

/** The adaptive timeout for requests on the metadata stream. */
class ResponseTimeout {
  #lastRequest = { atMs: 0, timeoutMs: 0 };
  /** The timeout that each recent slow response calls for. Each entry expires independently. */
  #slowResponses: { readonly timeoutMs: number; readonly untilMs: number }[] = [];

  /** Records a request and returns its timeout. */
  start(atMs: number, failures: number): number {
    this.#slowResponses = this.#slowResponses.filter(({ untilMs }) => atMs < untilMs);
    const wantedMs = Math.max(
      baseTimeoutMs * (1 + failures),
      ...this.#slowResponses.map(({ timeoutMs }) => timeoutMs),
    );
    this.#lastRequest = { atMs, timeoutMs: Math.min(wantedMs, baseTimeoutMs * maxTimeoutFactor) };
    return this.#lastRequest.timeoutMs;
  }

  /** A fast response never lowers the timeout: it may be an update that was already in flight. */
  recordResponse(nowMs: number): void {
    const tookMs = nowMs - this.#lastRequest.atMs;
    // The timer is overdue too, so this process was stalled. That says nothing about the link.
    if (tookMs > this.#lastRequest.timeoutMs) return;
    const timeoutMs = 2 * tookMs;
    if (timeoutMs > baseTimeoutMs)
      this.#slowResponses.push({ timeoutMs, untilMs: nowMs + slowResponseTtlMs });
  }
}

/** Minimum time between switches outside a search, because every broker may be stale. */
const minSwitchIntervalMs = 1_000;
/** How long a connected client stays with a stale broker when it is too soon to switch. */
const stalePollIntervalMs = 5_000;

/**
 * Decides when to leave a broker that reports its metadata as stale.
 *
 * A new client cannot tell how old that metadata is, so it searches without delay until it finds an
 * up-to-date broker or has tried them all. If none knows the cluster, it waits and searches again.
 */
class StaleBrokerPolicy {
  /** Addresses tried in this search. Empty between searches; undefined after the last. */
  #tried: Set<string> | undefined = new Set();
  #switchedMs = Number.NEGATIVE_INFINITY;

  get isSearching(): boolean {
    return this.#tried !== undefined;
  }

  recordAttempt(address: string): void {
    this.#tried?.add(address);
  }

  /** `addresses` lists all brokers known after this update. */
  recordUpdate(isStale: boolean, addresses: readonly string[], knowsCluster: boolean): void {
    if (isStale && !addresses.every((address) => this.#tried?.has(address))) return;
    this.#tried = knowsCluster ? undefined : new Set();
  }

  /** How long to wait before polling the stale broker again. 0 means switch now, and records it. */
  stayMs(nowMs: number): number {
    const isTooSoon =
      (this.#tried?.size ?? 0) === 0 && nowMs - this.#switchedMs < minSwitchIntervalMs;
    if (isTooSoon) return this.isSearching ? minSwitchIntervalMs : stalePollIntervalMs;
    this.#switchedMs = nowMs;
    return 0;
  }
}
