/** What the open client connections have done, where a broker does not keep that itself. */

import { partitionKey, type TopicId } from '../../../proto/model/ids.ts';
import { listenForAbort } from '../../../proto/runtime/abort.ts';

/** A connection is known by the signal that aborts when it closes. */
export interface Caller {
  readonly clientId: string;
  readonly closed: AbortSignal | undefined;
}

interface Connection {
  readonly clientId: string;
  readonly members: Set<string>;
  readonly firstFetches: Map<string, number>;
}

export class ClientActivity {
  readonly #connections = new Map<AbortSignal, Connection>();

  noteMember(caller: Caller, memberId: string): void {
    this.#connectionOf(caller)?.members.add(memberId);
  }

  noteFetch(caller: Caller, topicId: TopicId, partition: number, offset: number): void {
    if (offset >= 0)
      this.#connectionOf(caller)?.firstFetches.getOrInsert(
        partitionKey(topicId, partition),
        offset,
      );
  }

  /** Whether a member of a group or queue has sent a request on a connection that is still open. */
  isConnected(memberId: string): boolean {
    return this.#connections.values().some(({ members }) => members.has(memberId));
  }

  /** The offset at which the connected clients with this ID began to read. Undefined if none has. */
  firstFetchOf(clientId: string, topicId: TopicId, partition: number): number | undefined {
    const offsets = Array.from(this.#connections.values())
      .filter((connection) => connection.clientId === clientId)
      .flatMap(({ firstFetches }) => firstFetches.get(partitionKey(topicId, partition)) ?? []);
    return offsets.length === 0 ? undefined : Math.min(...offsets);
  }

  #connectionOf({ clientId, closed }: Caller): Connection | undefined {
    if (closed === undefined || closed.aborted) return undefined;
    return this.#connections.getOrInsertComputed(closed, () => {
      listenForAbort(closed, () => this.#connections.delete(closed));
      return { clientId, members: new Set(), firstFetches: new Map() };
    });
  }
}
