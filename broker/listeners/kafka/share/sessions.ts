/**
 * Share sessions (KIP-932). A session remembers which partitions a member fetches from this broker,
 * and its epoch numbers the member's requests. Any connection may use it, but it ends with the one
 * that opened it.
 */

import type { StateAccount } from '../../../../proto/metadata/state-pool.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import {
  type PartitionKey,
  partitionKey,
  type TopicIdPartition,
} from '../../../../proto/model/ids.ts';
import type { QueueWorker } from '../../../api/queue/delivery-api.ts';
import { type KafkaError, kafkaError } from '../errors.ts';
import type { KafkaPeer } from '../router.ts';

/** Epochs with a special meaning. The others count up from 1. */
export const sessionEpochs = { open: 0, close: -1 } as const;

const maxEpoch = 2 ** 31 - 1;
/** Estimates of heap use. */
const sessionBytes = 2048;
const partitionBytes = 256;

type Owner = Pick<KafkaPeer, 'closed'>;

interface Session {
  readonly partitions: Map<PartitionKey, TopicIdPartition>;
  readonly account: StateAccount;
  /** The keys of all sessions of the same connection. */
  readonly siblings: Set<string>;
  readonly onLost: () => void;
  nextEpoch: number;
}

/** One request's effect on its session. */
export interface SessionStep {
  readonly epoch: number;
  readonly added: readonly TopicIdPartition[];
  readonly forgotten: readonly TopicIdPartition[];
}

export class ShareSessions {
  readonly #sessions = new Map<string, Session>();
  readonly #keysByOwner = new WeakMap<Owner, Set<string>>();

  /**
   * Starts the worker's session, or replaces it. The worker then keeps the records that it holds.
   * `onLost` is called if the session ends without the worker closing it.
   */
  open(worker: QueueWorker, owner: Owner, account: StateAccount, onLost: () => void): void {
    owner.closed.throwIfAborted();
    const key = keyOf(worker);
    this.#remove(key);
    this.#sessions.set(key, {
      partitions: new Map(),
      account,
      siblings: this.#keysOf(owner).add(key),
      onLost,
      nextEpoch: sessionEpochs.open,
    });
  }

  /** Applies a request to the worker's session, and returns the partitions to fetch from. */
  advance(
    worker: QueueWorker,
    { epoch, added, forgotten }: SessionStep,
  ): TopicIdPartition[] | KafkaError {
    const key = keyOf(worker);
    const session = this.#sessions.get(key);
    if (session === undefined)
      return kafkaError(
        'SHARE_SESSION_NOT_FOUND',
        'the member has no share session on this broker; open one with epoch 0',
      );
    if (epoch === sessionEpochs.close) {
      this.#remove(key);
      return [];
    }
    const { partitions, account, nextEpoch } = session;
    if (epoch !== nextEpoch)
      return kafkaError(
        'INVALID_SHARE_SESSION_EPOCH',
        `invalid share session epoch ${epoch}; expected ${nextEpoch}`,
      );
    session.nextEpoch = (epoch % maxEpoch) + 1;
    for (const { topicId, partition } of added)
      partitions.set(partitionKey(topicId, partition), { topicId, partition });
    for (const { topicId, partition } of forgotten)
      partitions.delete(partitionKey(topicId, partition));
    try {
      account.reserve(sessionBytes + partitionBytes * partitions.size);
      return [...partitions.values()];
    } catch (caught) {
      this.#remove(key)?.onLost();
      return kafkaError('SHARE_SESSION_LIMIT_REACHED', HighwaterError.from(caught).message);
    }
  }

  #keysOf(owner: Owner): Set<string> {
    const known = this.#keysByOwner.get(owner);
    if (known !== undefined) return known;
    const keys = new Set<string>();
    this.#keysByOwner.set(owner, keys);
    owner.closed.addEventListener('abort', () => {
      for (const key of keys) this.#remove(key)?.onLost();
    });
    return keys;
  }

  #remove(key: string): Session | undefined {
    const session = this.#sessions.get(key);
    this.#sessions.delete(key);
    session?.siblings.delete(key);
    session?.account.close();
    return session;
  }
}

/** Neither name can contain a control character. */
function keyOf({ queue, memberId }: QueueWorker): string {
  return `${queue}\n${memberId}`;
}
