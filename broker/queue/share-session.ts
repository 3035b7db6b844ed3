/** A partition leader's exclusive access to the stored state of one share partition. */

import {
  type ListSharesResponse,
  type OpenShareRequest,
  ShareBlockValue,
  type WriteShareRequest,
} from '../../proto/generated/highwater/queue/v1/records.ts';
import { brokerMethods, type PeerMethod } from '../../proto/link/methods.ts';
import { topicNamed } from '../../proto/metadata/image.ts';
import { queuesTopic } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { encodeStored } from '../../proto/model/primitives/stored.ts';
import type { BrokerCalls } from '../cluster/broker-calls.ts';
import type { MetadataSource } from '../cluster/metadata-source.ts';
import { type BlockRules, type ScanRules, toBlockRules } from './core/scan-rules.ts';
import type { StoredBlock } from './core/share-partition.ts';
import {
  type RestoredBlocks,
  type ShareId,
  type SharePosition,
  shareKey,
  takePage,
} from './core/share-store.ts';

/** The timeout of calls between brokers about a queue. Long enough for a failover. */
export const queueCallTimeoutMs = 5_000;

/** Only writes may run concurrently. Every call fails with QUEUE_STATE_FENCED once a newer session begins. */
export class ShareSession {
  readonly #calls: BrokerCalls;
  readonly #queueId: string;
  readonly #signal: AbortSignal;
  readonly #rules: BlockRules;
  readonly #identity: { readonly share: string; session: string };
  #sequence = 0;
  /** Resolves once every write so far is committed. */
  #written = Promise.resolve();
  #isFull = false;

  /** Every block that the session writes must follow `rules`. */
  constructor(calls: BrokerCalls, id: ShareId, rules: ScanRules, signal: AbortSignal) {
    this.#rules = toBlockRules(rules);
    this.#calls = calls;
    this.#queueId = id.queueId;
    this.#signal = signal;
    this.#identity = { share: shareKey(id), session: '' };
  }

  /** Whether the queue's owner had no room at the coordinator after the last write. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /**
   * Fences earlier sessions, and returns the stored position. The request's own is for a queue that has
   * none. If neither has one, no session begins.
   */
  async open(request: Omit<OpenShareRequest, 'share'>): Promise<SharePosition | undefined> {
    const { session, position } = await this.#call(brokerMethods.openShare, {
      ...this.#identity,
      ...request,
    });
    this.#identity.session = session;
    return position;
  }

  /** Yields the stored blocks in ascending order. */
  async *blocks(): AsyncGenerator<StoredBlock & BlockRules> {
    for (let fromBlock = 0; ;) {
      const { blocks } = await this.#call(brokerMethods.readShare, {
        ...this.#identity,
        fromBlock,
      });
      if (blocks.length === 0) return;
      for (const { block, value } of blocks) {
        yield { block, ...ShareBlockValue.decode(value) };
        fromBlock = block + 1;
      }
    }
  }

  /**
   * Commits a change, in pages. The position goes in the last page, because it declares every unlisted
   * record below it finished. Retries continue through an outage of the coordinator, so that workers keep
   * their records. Writes resolve in order.
   */
  write(changed: readonly StoredBlock[], position: SharePosition): Promise<void> {
    const rest = changed.map(({ block, runs }) => ({
      block,
      // An empty value deletes the block.
      value: encodeStored(ShareBlockValue, runs.length === 0 ? { runs } : { runs, ...this.#rules }),
    }));
    const firstSequence = this.#sequence + 1;
    do {
      const blocks = takePage(rest);
      const request = {
        ...this.#identity,
        sequence: ++this.#sequence,
        blocks,
        position: rest.length === 0 ? position : undefined,
      };
      this.#written = this.#writePage(request, this.#written, request.sequence === firstSequence);
    } while (rest.length > 0);
    return this.#written;
  }

  /** Ends the session, and starts again at `position`. Without one, deletes the state. */
  async replace(position: SharePosition | undefined, restored: RestoredBlocks): Promise<void> {
    await this.#call(brokerMethods.replaceShare, { ...restored, ...this.#identity, position });
  }

  /**
   * Sends a page, possibly before the previous one is committed. If it arrives first, the coordinator
   * refuses it as if the session were fenced (rule share-writes-stay-in-order). A failure of that early
   * attempt is therefore ignored, and the page is sent again after the previous one.
   */
  async #writePage(
    request: WriteShareRequest,
    previous: Promise<void>,
    mayOverlap: boolean,
  ): Promise<void> {
    const send = async () => this.#call(brokerMethods.writeShare, request);
    let [response] = await Promise.all([
      mayOverlap ? send().catch(() => undefined) : Promise.resolve(undefined),
      previous,
    ]);
    while (response === undefined)
      response = await send().catch((caught: unknown) => {
        if (this.#signal.aborted || !HighwaterError.from(caught).retriable) throw caught;
        return undefined;
      });
    this.#isFull = response.isFull;
  }

  #call<Request, Response>(
    method: PeerMethod<Request, Response>,
    request: NoInfer<Request>,
  ): Promise<Response> {
    const signal = this.#signal;
    signal.throwIfAborted();
    return this.#calls.toCoordinator(queuesTopic, this.#queueId, method, request, {
      timeoutMs: queueCallTimeoutMs,
      signal,
    });
  }
}

/** Asks a queue's coordinator for the share partitions that have a stored position. */
export async function listShares(
  { calls, metadata }: { readonly calls: BrokerCalls; readonly metadata: MetadataSource },
  queueId: string,
): Promise<ListSharesResponse['shares']> {
  if (topicNamed(metadata.image, queuesTopic) === undefined) return [];
  const { shares } = await calls.toCoordinator(
    queuesTopic,
    queueId,
    brokerMethods.listShares,
    { queueId },
    { timeoutMs: queueCallTimeoutMs },
  );
  return shares;
}
