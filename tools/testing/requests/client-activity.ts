/** What the open client connections have done, where a broker does not keep that itself. */

import { partitionKey, type TopicId } from '../../../proto/model/ids.ts';
import { listenForAbort } from '../../../proto/runtime/abort.ts';
import type { FaultHit } from './fault.ts';

/** A connection is known by the signal that aborts when it closes. */
export interface Caller {
  readonly clientId: string;
  readonly closed: AbortSignal | undefined;
}

interface Connection {
  readonly clientId: string;
  readonly members: Set<string>;
  readonly groups: Set<string>;
  /** The partitions for which it has a `Start`. */
  readonly started: Set<string>;
}

/** Where a client began to read a partition. A fetch names no group, and a client ID may be in several. */
interface Start {
  readonly connection: Connection;
  readonly key: string;
  readonly offset: number;
  /** The groups that its client ID was in at that time. */
  readonly groups: ReadonlySet<string>;
}

export class ClientActivity {
  readonly #connections = new Map<AbortSignal, Connection>();
  /** The oldest comes first. */
  #starts: Start[] = [];

  /** Does nothing for a request that is not a member's. */
  noteMember(
    caller: Caller,
    { request, groups }: FaultHit,
    memberId: string | null | undefined,
  ): void {
    const connection = typeof memberId === 'string' && this.#connectionOf(caller);
    if (!connection) return;
    if (memberId) connection.members.add(memberId);
    for (const group of groups)
      if (request === 'LeaveGroup') connection.groups.delete(group);
      else connection.groups.add(group);
  }

  /** For Kafka's protocol, in which only a connection's first fetch of a partition is a start. */
  noteFetch(caller: Caller, topicId: TopicId, partition: number, offset: number): void {
    if (!this.#connectionOf(caller)?.started.has(partitionKey(topicId, partition)))
      this.noteStart(caller, topicId, partition, offset);
  }

  noteStart(caller: Caller, topicId: TopicId, partition: number, offset: number): void {
    const connection = this.#connectionOf(caller);
    const groups = new Set(
      this.#connections
        .values()
        .flatMap((each) => (each.clientId === caller.clientId ? each.groups : [])),
    );
    if (connection === undefined || offset < 0 || groups.size === 0) return;
    const key = partitionKey(topicId, partition);
    connection.started.add(key);
    this.#starts.push({ connection, key, offset, groups });
  }

  /** Whether a member of a group or queue has sent a request on a connection that is still open. */
  isConnected(memberId: string): boolean {
    return this.#connections.values().some(({ members }) => members.has(memberId));
  }

  /** The offset at which a group's connected clients with this ID began to read. Undefined if none has. */
  startOf(
    group: string,
    clientId: string,
    topicId: TopicId,
    partition: number,
  ): number | undefined {
    const key = partitionKey(topicId, partition);
    const starts = this.#starts.filter(
      (each) => each.key === key && each.connection.clientId === clientId && each.groups.has(group),
    );
    const [first] = starts;
    if (first === undefined) return undefined;
    // A start that followed the arrival of another group is taken to be that group's.
    const own = starts.filter(({ groups }) => groups.isSubsetOf(first.groups));
    return Math.min(...own.map(({ offset }) => offset));
  }

  #connectionOf({ clientId, closed }: Caller): Connection | undefined {
    if (closed === undefined || closed.aborted) return undefined;
    return this.#connections.getOrInsertComputed(closed, () => {
      const added: Connection = {
        clientId,
        members: new Set(),
        groups: new Set(),
        started: new Set(),
      };
      listenForAbort(closed, () => {
        this.#connections.delete(closed);
        this.#starts = this.#starts.filter(({ connection }) => connection !== added);
      });
      return added;
    });
  }
}
