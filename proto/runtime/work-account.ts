/**
 * One party's queued work and use of the event loop, as the scheduler keeps them.
 *
 * A principal's work is shared fairly between its connections: the one that has used the least time
 * goes next. Round-robin by call would penalize a connection with many cheap calls, and a full tick
 * per connection would delay heartbeats for seconds. However, an equal share among hundreds is too
 * little even for a modest client, and one process pause can consume it. So every fourth turn serves
 * the oldest work first, which bounds a wait by the backlog that was ahead of it.
 *
 * Invariant: each connection's work runs in order, and its usage stays within one tick's budget of
 * the baseline, so no connection starves.
 */
import { limits } from '../model/limits/limits.ts';
import { type Contender, FairQueue } from './fair-queue.ts';

/** The principal that is charged for the event-loop time of a request. */
export interface Payer {
  readonly name: string;
  /** Whether it may do everything anyway, so that flood protection would not protect the node. */
  readonly isTrusted: boolean;
  /** The time until it is within its quota again. Undefined if it has none. */
  delayMs(): number | undefined;
  charge(usedMs: number, nowMs: number): void;
  onDelayed(waitedMs: number): void;
}

interface ConnectionWork extends Contender {
  /** Has few entries per call, since a call reads its next message only after handling the last. */
  readonly tasks: { readonly run: () => void; readonly ticket: number }[];
}

/** A new connection's initial usage. With zero, clients that keep reconnecting would always win. */
const newConnectionPenaltyMs = 5;
/** Oldest-first turns stay rare, because one connection with a long queue can take all of them. */
const oldestFirstInterval = 4;

export class WorkAccount implements Contender {
  readonly kind: 'control' | 'background' | 'client' | 'encoding';
  /** Undefined for the node's own work, and for clients that have not signed in. */
  readonly payer: Payer | undefined;
  /** Set if the payer's quota can delay this work: the account in which a request continues once it has started. */
  readonly continuesIn: WorkAccount | undefined;
  used = 0;
  lastActiveMs = 0;
  /** Why its work waits for a timer, if it does. */
  pausedFor: 'quota' | 'rest' | undefined;
  /** The last tick in which it worked, and the measured and the estimated time that it used there. */
  tick = -1;
  tickMs = 0;
  estimatedMs = 0;
  /** The value of `tickMs` at which overtime ends. Undefined until it begins. */
  overtimeEndMs: number | undefined;
  readonly #byConnection = new WeakMap<object, ConnectionWork>();
  readonly #connections = new FairQueue<ConnectionWork>({ maxCredit: limits.tickBudgetMs });
  #lastServed: ConnectionWork | undefined;
  #size = 0;
  #tickets = 0;
  #turns = 0;

  constructor(kind: WorkAccount['kind'], payer?: Payer, continuesIn?: WorkAccount) {
    this.kind = kind;
    this.payer = payer;
    this.continuesIn = continuesIn;
  }

  /** The number of queued tasks. */
  get size(): number {
    return this.#size;
  }

  enter(tick: number): void {
    if (this.tick === tick) return;
    this.tick = tick;
    this.#turns++;
    this.tickMs = 0;
    this.estimatedMs = 0;
    this.overtimeEndMs = undefined;
  }

  charge(usedMs: number, nowMs: number): void {
    this.used += usedMs;
    this.tickMs += usedMs;
    this.lastActiveMs = nowMs;
    this.payer?.charge(usedMs, nowMs);
  }

  /** Queues a task. Returns a function that drops it, and frees the message in it (rule oversized-messages). */
  add(connection: object, run: () => void): () => void {
    const work = this.#byConnection.get(connection) ?? {
      tasks: [],
      used: this.#connections.baseline + newConnectionPenaltyMs,
    };
    this.#byConnection.set(connection, work);
    const ticket = this.#tickets++;
    work.tasks.push({ run, ticket });
    this.#connections.add(work);
    this.#size++;
    return () => {
      const index = work.tasks.findIndex((task) => task.ticket === ticket);
      if (index >= 0) this.#remove(work, index);
    };
  }

  /** Removes the task that goes next. */
  take(): (() => void) | undefined {
    const isByAge = this.#turns % oldestFirstInterval === 0;
    const work = isByAge ? oldestOf(this.#connections.waiting) : this.#connections.peek();
    if (work === undefined) return undefined;
    if (!isByAge) this.#connections.serve(work);
    this.#lastServed = work;
    return this.#remove(work, 0);
  }

  /** Charges the last task taken to its connection. The cap keeps a process pause from being blamed on it. */
  chargeConnection(tookMs: number): void {
    const work = this.#lastServed;
    const maxUsed = this.#connections.baseline + limits.tickBudgetMs;
    if (work !== undefined) work.used = Math.min(work.used + tookMs, maxUsed);
  }

  #remove(work: ConnectionWork, index: number): (() => void) | undefined {
    const [task] = work.tasks.splice(index, 1);
    this.#size--;
    if (work.tasks.length === 0) this.#connections.delete(work);
    return task?.run;
  }
}

function oldestOf(waiting: Iterable<ConnectionWork>): ConnectionWork | undefined {
  const age = (work: ConnectionWork): number => work.tasks[0]?.ticket ?? 0;
  let oldest: ConnectionWork | undefined;
  for (const work of waiting) if (oldest === undefined || age(work) < age(oldest)) oldest = work;
  return oldest;
}

const sweepIntervalMs = 60_000;

/** The accounts of one server's principals. */
export class PrincipalAccounts {
  /** Work that a quota can delay has its own account, so that it holds up no other work. */
  readonly #accounts = {
    free: new Map<string, WorkAccount>(),
    limited: new Map<string, WorkAccount>(),
  };
  readonly #clock: { now(): number };
  #sweepAtMs = 0;

  constructor(clock: { now(): number }) {
    this.#clock = clock;
  }

  of(payer: Payer | undefined, obeysQuota = false): WorkAccount {
    const accounts = obeysQuota ? this.#accounts.limited : this.#accounts.free;
    const name = payer?.name ?? '';
    let account = accounts.get(name);
    if (account === undefined) {
      this.#sweep();
      account = new WorkAccount('client', payer, obeysQuota ? this.of(payer) : undefined);
      accounts.set(name, account);
    }
    return account;
  }

  /** Forgets idle principals, because an OIDC provider can supply any number of them. */
  #sweep(): void {
    const nowMs = this.#clock.now();
    if (nowMs < this.#sweepAtMs) return;
    this.#sweepAtMs = nowMs + sweepIntervalMs;
    for (const accounts of Object.values(this.#accounts))
      for (const [name, { size, lastActiveMs }] of accounts)
        if (size === 0 && nowMs - lastActiveMs > sweepIntervalMs) accounts.delete(name);
  }
}
