/**
 * Metadata for clients: the present state, or a stream of every change. A linearizable read first asks
 * the active controller how far was committed, and waits for that here. A stream is resumed by its
 * revision, at any broker; where the image of that is not kept a snapshot begins it. A client that reads
 * slowly is told less often, never less: the next update covers everything since the last.
 */
import {
  type GetMetadataRequest,
  type MetadataUpdate,
  metadataService,
  type WatchMetadataRequest,
} from '../../proto/generated/highwater/v1/metadata.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { spansQuorumRecovery } from '../../proto/metadata/quorum-recovery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import { revision } from '../../proto/model/offset.ts';
import { ConnectionLoad, type LoadShare } from '../../proto/rpc/connection-load.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type {
  RpcCallContext,
  RpcRegistry,
  RpcStream,
  RpcStreamHandlers,
} from '../../proto/runtime/rpc.ts';
import { oncePerTick, yieldToEventLoop } from '../../proto/runtime/time-slicing.ts';
import type { Authorizer } from '../security/authorizer.ts';
import type { ActiveController } from './active-controller.ts';
import { awaitCommitted, awaitRevision } from './await-revision.ts';
import { bytesOf, partsOf } from './metadata-parts.ts';
import { brokerStops, type MetadataSource } from './metadata-source.ts';
import { deltaUpdate, snapshotUpdate, type TopicFilter } from './metadata-view.ts';

export interface MetadataServiceOptions {
  readonly source: MetadataSource;
  readonly authorizer: Authorizer;
  readonly clock: Clock;
  readonly controller: ActiveController;
}

/** Registers `GetMetadata` and `WatchMetadata`. */
export function registerMetadata(registry: RpcRegistry, options: MetadataServiceOptions): void {
  const { authorizer } = options;
  registry.unary(metadataService.getMetadata, async (request, context) => {
    authorizer.authorize(authorizer.authenticate(context), 'read', { kind: 'cluster' });
    // Without an await where none is needed: the time of the answer then counts towards the callers' turn.
    const isAtHand = !request.linearizable && request.minRevision <= options.source.image.revision;
    if (!isAtHand) await reached(options, request, context);
    return snapshotUpdate(options.source.image, filterOf(request.topics), factsOf(options.source));
  });
  const names = new ConnectionLoad();
  const unsent = new ConnectionLoad();
  registry.stream(metadataService.watchMetadata, (stream, context) => {
    authorizer.authorize(authorizer.authenticate(context), 'read', { kind: 'cluster' });
    const loads = { names: names.shareOf(context.remote), unsent: unsent.shareOf(context.remote) };
    return new MetadataStream(stream, options, loads, context).handlers;
  });
}

function filterOf(topics: readonly string[]): TopicFilter {
  return topics.length === 0 ? undefined : new Set(topics);
}

/** What a name in a filter takes beside its letters, roughly. */
const nameBytes = 64;

/** Counts the names that a stream keeps; throws, which ends it, where its connection keeps too many (row F31). */
function holdNames(load: LoadShare, topics: readonly string[]): void {
  load.set(topics.reduce((sum, name) => sum + nameBytes + name.length, 0));
  const most = limits.maxRpcConnectionRequestBytes;
  if (load.total() <= most) return;
  const text = `the topics that this connection watches take ${load.total()} bytes; expected at most ${most}`;
  throw new HighwaterError('OVERLOADED', text);
}

function isWithin(some: TopicFilter, all: TopicFilter): boolean {
  if (all === undefined) return true;
  return some !== undefined && [...some].every((name) => all.has(name));
}

function factsOf(source: MetadataSource): {
  readonly isStale: boolean;
  readonly controller: NodeId | undefined;
} {
  return { isStale: source.isStale, controller: source.activeController };
}

/** Waits for the revision that was asked for, as long as the caller does. */
async function reached(
  options: MetadataServiceOptions,
  request: GetMetadataRequest,
  context: RpcCallContext,
): Promise<void> {
  const { deadlineMs, signal } = context;
  const giveUpMs = options.clock.now() + deadlineMs * 0.9;
  if (request.linearizable) await awaitCommitted(options, deadlineMs, signal);
  await awaitRevision(options, request.minRevision, giveUpMs, signal);
  // It arrives for all who wait at once, and each answer goes through every partition.
  await yieldToEventLoop(context);
  // Who has given up asks again: an answer for each try would keep the next one waiting as well.
  signal.throwIfAborted();
}

/** A stream's shares of what its connection holds. */
type Loads = Readonly<Record<'names' | 'unsent', LoadShare>>;

class MetadataStream {
  readonly #stream: RpcStream<MetadataUpdate>;
  readonly #options: MetadataServiceOptions;
  readonly #loads: Loads;
  readonly #stop: () => void;
  #wanted: TopicFilter;
  /** What the client was told last; undefined before it has asked, or while its revision is not reached. */
  #told: MetadataImage | undefined;
  /** What the client holds, of whichever broker. */
  #held = revision(0);
  #toldFacts: string = '';
  #isAsked = false;
  #takesParts = false;
  #hasRoom = true;
  #unsentBytes = 0;
  readonly #tellSoon: () => void;

  constructor(
    stream: RpcStream<MetadataUpdate>,
    options: MetadataServiceOptions,
    loads: Loads,
    turns: Pick<RpcCallContext, 'soon'>,
  ) {
    this.#stream = stream;
    this.#loads = loads;
    this.#options = options;
    this.#tellSoon = oncePerTick(turns, () => this.#tell());
    this.#stop = options.source.watch(() => this.#schedule());
  }

  readonly handlers: RpcStreamHandlers<WatchMetadataRequest> = {
    onMessage: (request) => this.#ask(request),
    // Who asks once and sends no more is told of every change all the same.
    onEnd: () => undefined,
    onDrain: () => this.#goOn(),
    onClose: () => {
      this.#stop();
      this.#loads.names.set(0);
      this.#loads.unsent.set(0);
      this.#isAsked = false;
      this.#stream.end();
    },
  };

  #ask(request: WatchMetadataRequest): void {
    const { source } = this.#options;
    holdNames(this.#loads.names, request.topics);
    const wanted = filterOf(request.topics);
    // Of topics that were not wanted before, or are not told yet, the client holds nothing of any revision.
    const holdsAll = this.#told !== undefined && isWithin(wanted, this.#wanted);
    this.#wanted = wanted;
    this.#takesParts = request.takesParts;
    const held = this.#isAsked && !holdsAll ? undefined : source.imageAt(request.revision);
    // The client takes an update that has crossed its question. Changes told on top of what it held before would not
    // name what that one brought and is gone since.
    const isCrossed = held !== undefined && held.revision < (this.#told?.revision ?? 0);
    if (!isCrossed) this.#told = held;
    this.#held = request.revision;
    this.#toldFacts = '';
    this.#isAsked = true;
    this.#schedule();
  }

  /** One update for everything that a turn brought. */
  #schedule(): void {
    if (this.#isAsked && this.#hasRoom) this.#tellSoon();
  }

  #goOn(): void {
    this.#hasRoom = true;
    this.#schedule();
  }

  #tell(): void {
    const { source } = this.#options;
    // Its callers are given time to finish. One that waited here would miss who leads in its place.
    if (source.isOver) return this.#stream.cancel(brokerStops());
    const { image } = source;
    const facts = factsOf(source);
    const factsText = JSON.stringify(facts);
    if (!this.#isAsked || (image === this.#told && factsText === this.#toldFacts)) return;
    if (this.#held > image.revision && factsText === this.#toldFacts) return;
    if (this.#loads.unsent.total() >= limits.maxConnectionUpdateBytes) return this.#holdBack();
    // No change can say that partitions are gone from a topic, as those are that a lost quorum had added.
    const update =
      this.#told === undefined || spansQuorumRecovery(this.#told, image)
        ? snapshotUpdate(image, this.#wanted, facts)
        : deltaUpdate(this.#told, image, this.#wanted, facts);
    // A client that holds a later revision takes nothing of an earlier one. Later changes told on top of
    // that would not name what came and went in between, and the client may hold it.
    this.#told = this.#held > image.revision ? undefined : image;
    this.#toldFacts = factsText;
    for (const part of this.#takesParts ? partsOf(update) : [update]) this.#send(part);
  }

  /**
   * Its connection has too much unread (row F31). Ended, a stream would keep what it has not sent, behind its status:
   * so that one waits for its reader. One that has nothing unsent has nothing of its own to wait for.
   */
  #holdBack(): void {
    this.#hasRoom = false;
    if (this.#unsentBytes > 0) return;
    const text = `the metadata that this connection has not read takes ${this.#loads.unsent.total()} bytes; expected less than ${limits.maxConnectionUpdateBytes}`;
    this.#stream.cancel(new HighwaterError('OVERLOADED', text));
  }

  #send(part: MetadataUpdate): void {
    const bytes = bytesOf(part);
    this.#countUnsent(bytes);
    this.#hasRoom = this.#stream.send(part, () => this.#countUnsent(-bytes));
  }

  #countUnsent(bytes: number): void {
    if (!this.#isAsked) return;
    this.#unsentBytes += bytes;
    this.#loads.unsent.set(this.#unsentBytes);
    if (this.#unsentBytes === 0 && !this.#hasRoom) this.#goOn();
  }
}
