/**
 * Follows the pushed metadata of the cluster through one broker at a time.
 *
 * The stream is resumed by revision and moves to another broker when it breaks, when the broker says
 * that it is stale, and when the broker does not answer: a client that is in trouble asks again on the
 * stream (`suspect`), and an answer is due within a second, later after failures and on a slow link. While nobody
 * is in trouble nothing is sent. Invariant: the view never goes back, whichever broker it comes from (rule B6.9).
 */
import {
  type MetadataUpdate,
  metadataService,
  type WatchMetadataRequest,
} from '../../proto/generated/highwater/v1/metadata.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import type { RpcChannel, RpcStream } from '../../proto/runtime/rpc.ts';
import { drawBackoff } from '../connection/backoff.ts';
import type { BrokerChannels, ClientMachine } from '../connection/broker-channels.ts';
import { isDenial } from '../connection/failure.ts';
import { ended } from '../connection/waiting.ts';
import { AnswerPatience } from './answer-patience.ts';
import { BrokerRotation } from './broker-rotation.ts';
import { applyUpdate, type ClusterView, emptyView } from './cluster-view.ts';
import { StaleMoves } from './stale-moves.ts';

const backoff = { minMs: 20, maxMs: 1_000 };

export interface MetadataWatchOptions {
  readonly machine: ClientMachine;
  readonly channels: BrokerChannels;
  /** Addresses to begin with. */
  readonly brokers: readonly string[];
}

interface OpenStream {
  readonly address: string;
  readonly channel: RpcChannel;
  stream: RpcStream<WatchMetadataRequest> | undefined;
  /** Of an update whose last message has not come. */
  readonly parts: MetadataUpdate[];
}

export class MetadataWatch {
  readonly #options: MetadataWatchOptions;
  readonly #rotation: BrokerRotation;
  readonly #listeners = new Set<() => void>();
  #view: ClusterView = emptyView;
  #open: OpenStream | undefined;
  #answerTimer: Timer | undefined;
  #retryTimer: Timer | undefined;
  #failures = 0;
  readonly #patience = new AnswerPatience();
  readonly #staleMoves = new StaleMoves();
  #lastError: HighwaterError | undefined;
  #lastHeard: string | undefined;
  /** The broker that was tried last, if it has refused the credentials. */
  #refusedBy: string | undefined;
  /** What each broker has said that refused them, before any has answered. */
  readonly #firstDenials = new Map<string, HighwaterError>();
  #isClosed = false;

  constructor(options: MetadataWatchOptions) {
    this.#options = options;
    const { random } = options.machine;
    this.#rotation = new BrokerRotation(
      options.brokers,
      random.below(Math.max(1, options.brokers.length)),
    );
    this.#connect();
  }

  /** The latest that is known. */
  get view(): ClusterView {
    return this.#view;
  }

  /** Whether a broker that was not asked yet may know much more than the view. */
  get isSearching(): boolean {
    return this.#staleMoves.isSearching;
  }

  /** Why the last attempt to follow a broker failed. */
  get lastError(): HighwaterError | undefined {
    return this.#lastError;
  }

  /** The last error, once every known broker was tried in vain; until one answers. */
  get outage(): HighwaterError | undefined {
    return this.#failures >= this.#rotation.addresses.length ? this.#lastError : undefined;
  }

  /** A broker that has refused the credentials before any answered, and whether all have. */
  get firstDenial(): { address: string; error: HighwaterError; isOfAll: boolean } | undefined {
    const isOfAll = this.#firstDenials.size >= this.#rotation.addresses.length;
    const [first] = this.#firstDenials;
    return first && { address: first[0], error: first[1], isOfAll };
  }

  /** The address of the last broker that has told what it knows, be that nothing. */
  get lastHeard(): string | undefined {
    return this.#lastHeard;
  }

  /** A broker that answered lately: the one that is followed, or one that will tell a call too why it is refused. */
  get address(): string | undefined {
    return this.#open?.address ?? this.#refusedBy;
  }

  /** Where to go after a broker failed, for calls that any broker can answer. */
  otherThan(address: string): string {
    return this.#rotation.after(address);
  }

  /** Calls back after each update, and each of the first denials. Returns how to stop that. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Waits until the predicate holds for the view; false if the deadline came first. */
  reached(
    predicate: (view: ClusterView) => boolean,
    deadlineMs: number,
    signal?: AbortSignal,
  ): Promise<boolean> {
    if (predicate(this.#view)) return Promise.resolve(true);
    const { clock } = this.#options.machine;
    return ended({ clock, deadlineMs, signal }, (end) =>
      this.onChange(() => {
        if (predicate(this.#view) || this.#isClosed) end();
      }),
    ).then((isEnded) => isEnded && predicate(this.#view));
  }

  /** Something did not fit what the view says: makes sure that the followed broker is alive. */
  suspect(): void {
    if (this.#open?.stream === undefined || this.#answerTimer !== undefined) return;
    this.#ask(this.#open);
  }

  /** Follows nobody any more. */
  close(): void {
    this.#isClosed = true;
    this.#answerTimer?.cancel();
    this.#retryTimer?.cancel();
    this.#open?.stream?.cancel();
    this.#open = undefined;
    for (const listener of [...this.#listeners]) listener();
    this.#listeners.clear();
  }

  #connect(): void {
    if (this.#isClosed) return;
    const address = this.#rotation.next();
    this.#staleMoves.tried(address);
    const channel = this.#options.channels.to(address, 'control');
    const open: OpenStream = { address, channel, stream: undefined, parts: [] };
    this.#open = open;
    open.stream = channel.stream(
      metadataService.watchMetadata,
      {
        onMessage: (part) => this.#onPart(open, part),
        onClose: (error) => this.#onClose(open, error),
      },
      { headers: this.#options.channels.headers },
    );
    this.#ask(open);
  }

  #ask(open: OpenStream): void {
    open.stream?.send({ revision: this.#view.revision, topics: [], takesParts: true });
    this.#awaitAnswer(open);
  }

  /** Without one the broker is left, and the calls on its channel fail: on a slow link, those that raised the doubt. */
  #awaitAnswer(open: OpenStream): void {
    const { clock } = this.#options.machine;
    this.#answerTimer?.cancel();
    this.#answerTimer = clock.after(this.#patience.asked(clock.now(), this.#failures), () => {
      this.#answerTimer = undefined;
      this.#leave(open, new HighwaterError('CONNECTION_LOST', `${open.address} does not answer`));
    });
  }

  #onPart(open: OpenStream, part: MetadataUpdate): void {
    if (this.#open !== open) return;
    open.parts.push(part);
    if (part.isContinued) return this.#awaitAnswer(open);
    const parts = open.parts.splice(0);
    this.#onUpdate(open, {
      ...part,
      topics: parts.flatMap(({ topics }) => topics),
      deletedTopics: parts.flatMap(({ deletedTopics }) => deletedTopics),
    });
  }

  #onUpdate(open: OpenStream, update: MetadataUpdate): void {
    if (this.#answerTimer !== undefined) this.#patience.answered(this.#options.machine.clock.now());
    this.#answerTimer?.cancel();
    this.#answerTimer = undefined;
    const known = this.#view.clusterId;
    if (known !== '' && update.clusterId !== '' && update.clusterId !== known) {
      this.#leave(
        open,
        new HighwaterError(
          'CLUSTER_MISMATCH',
          `${open.address} belongs to cluster ${update.clusterId}`,
          { facts: { expected: known, found: update.clusterId } },
        ),
      );
      return;
    }
    this.#failures = 0;
    this.#lastHeard = open.address;
    const { view: before, isSearching } = this;
    this.#view = applyUpdate(before, update);
    this.#options.channels.expect(this.#view);
    if (this.#view.brokers !== before.brokers) this.#learnBrokers();
    this.#staleMoves.heard(update.stale, this.#rotation.addresses, this.#view.brokers.size > 0);
    if (this.#view !== before || isSearching)
      for (const listener of [...this.#listeners]) listener();
    if (update.stale) this.#leaveStale(open);
  }

  /**
   * Channels to where no broker is any more go when an address comes, so they never add up. Not at once: a broker
   * that was removed may still owe the answer that says so.
   */
  #learnBrokers(): void {
    const known = new Set(this.#rotation.addresses);
    this.#rotation.learn(this.#view.brokers.values());
    const { addresses } = this.#rotation;
    if (addresses.some((address) => !known.has(address)))
      this.#options.channels.keepOnly(addresses);
  }

  #leaveStale(open: OpenStream): void {
    if (this.#open !== open) return;
    const stayMs = this.#staleMoves.stayMs(this.#options.machine.clock.now());
    // It has no news, and says only once that it is stale.
    if (stayMs > 0) return this.#later(stayMs, () => this.suspect());
    this.#open = undefined;
    open.stream?.cancel();
    // It has named no others, but its address may stand for several: a new connection may lead to another.
    if (this.#view.brokers.size === 0) this.#options.channels.drop(open.channel);
    this.#connect();
  }

  #later(waitMs: number, retry: () => void): void {
    this.#retryTimer?.cancel();
    this.#retryTimer = this.#options.machine.clock.after(waitMs, retry);
  }

  #leave(open: OpenStream, error: HighwaterError): void {
    if (this.#open !== open) return;
    this.#options.channels.drop(open.channel);
    this.#onClose(open, error);
  }

  #onClose(open: OpenStream, error: HighwaterError | undefined): void {
    if (this.#open !== open || this.#isClosed) return;
    this.#open = undefined;
    this.#answerTimer?.cancel();
    this.#answerTimer = undefined;
    this.#lastError = error;
    const isRefused = error !== undefined && isDenial(error);
    this.#refusedBy = isRefused ? open.address : undefined;
    this.#failures++;
    // Every broker is tried once before any pause: the first that lives answers at once.
    const rounds = Math.floor(this.#failures / this.#rotation.addresses.length);
    const waitMs = rounds === 0 ? 0 : drawBackoff(this.#options.machine.random, rounds, backoff);
    this.#later(waitMs, () => this.#connect());
    if (!isRefused || this.#lastHeard !== undefined) return;
    this.#firstDenials.set(open.address, error);
    for (const listener of [...this.#listeners]) listener();
  }
}
