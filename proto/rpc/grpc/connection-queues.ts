/**
 * One principal's queued work, shared fairly between its connections.
 *
 * The connection that has used the least time goes next. Round-robin by call would penalize a
 * connection with many cheap calls, and a full tick per connection would delay heartbeats for
 * seconds. However, an equal share among hundreds is too little even for a modest client, and one
 * process pause can consume it. So every fourth turn serves the oldest work first, which bounds a
 * wait by the backlog that was ahead of it.
 *
 * Invariant: each connection's queue runs in order, and its usage stays within one tick's budget of
 * the fair-share baseline, so no connection starves.
 */
import { limits } from '../../model/limits.ts';

interface ConnectionQueue {
  /** Has few entries per call, since a call reads its next message only after handling the last. */
  readonly tasks: { readonly run: () => void; readonly ticket: number }[];
  /** Time consumed by this connection's queued work. Meaningful only relative to other queues. */
  usedMs: number;
}

/** A new connection's initial usage. With zero, clients that keep reconnecting would always win. */
const newConnectionPenaltyMs = 5;
/** Oldest-first turns stay rare, because one connection with a long queue can take all of them. */
const oldestFirstInterval = 4;

const byUsage = (queue: ConnectionQueue): number => queue.usedMs;
const byAge = (queue: ConnectionQueue): number => queue.tasks[0]?.ticket ?? 0;

export class ConnectionQueues {
  readonly #queues = new WeakMap<object, ConnectionQueue>();
  readonly #waiting = new Set<ConnectionQueue>();
  #size = 0;
  #tickets = 0;
  /** The fair-share baseline: the highest usage at which a queue was picked as the least served. */
  #baselineMs = 0;
  #lastTaken: ConnectionQueue | undefined;

  get size(): number {
    return this.#size;
  }

  /** Returns a function that drops the work and frees the message in it (rule F1). */
  add(connection: object, run: () => void): () => void {
    const queue = this.#queues.get(connection) ?? {
      tasks: [],
      usedMs: this.#baselineMs + newConnectionPenaltyMs,
    };
    this.#queues.set(connection, queue);
    // A light user goes first, but cannot save up more than one tick's budget.
    queue.usedMs = Math.max(queue.usedMs, this.#baselineMs - limits.rpcTimeSliceMs);
    const ticket = this.#tickets++;
    queue.tasks.push({ run, ticket });
    this.#waiting.add(queue);
    this.#size++;
    return () =>
      void this.#remove(
        queue,
        queue.tasks.findIndex((task) => task.ticket === ticket),
      );
  }

  /** Removes the work that goes next. `turn` counts the ticks in which the principal was served. */
  take(turn: number): (() => void) | undefined {
    let queue: ConnectionQueue | undefined;
    const isByAge = turn % oldestFirstInterval === 0;
    const rank = isByAge ? byAge : byUsage;
    for (const candidate of this.#waiting)
      if (queue === undefined || rank(candidate) < rank(queue)) queue = candidate;
    if (queue === undefined) return undefined;
    if (!isByAge) this.#baselineMs = Math.max(this.#baselineMs, queue.usedMs);
    this.#lastTaken = queue;
    return this.#remove(queue, 0);
  }

  /** Charges the work that was last taken. The cap keeps a process pause from being blamed on it. */
  charge(tookMs: number): void {
    const queue = this.#lastTaken;
    if (queue === undefined) return;
    queue.usedMs = Math.min(queue.usedMs + tookMs, this.#baselineMs + limits.rpcTimeSliceMs);
  }

  #remove(queue: ConnectionQueue, index: number): (() => void) | undefined {
    if (index < 0) return undefined;
    const [task] = queue.tasks.splice(index, 1);
    this.#size--;
    if (queue.tasks.length === 0) this.#waiting.delete(queue);
    return task?.run;
  }
}
