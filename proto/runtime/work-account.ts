/**
 * The scheduler's record of one party: its queued work and the event-loop time that it has used. A party is a
 * principal, or one kind of the process's own work (see `scheduler.ts`).
 *
 * A principal's time is shared between its connections: the one that has used the least goes next. Round-robin
 * by call would penalize a connection with many cheap calls, and a full tick per connection would delay
 * heartbeats for seconds. But with hundreds of connections, an equal share is too small even for a modest
 * client, and one process pause can use it up. So in every fourth tick in which an account works, its oldest
 * tasks run first. A task then waits only for the backlog that was ahead of it.
 *
 * Invariant: each connection's work runs in order, and its usage stays within one tick's budget of the baseline
 * (see `FairQueue`), so no connection starves.
 */
import { limits } from '../model/limits/limits.ts';
import { type Contender, FairQueue } from './fair-queue.ts';

/** The principal that is charged for the event-loop time of a request. */
export interface Payer {
  readonly name: string;
  /** True for a super-user. It could harm the node anyway, so the limits on call floods do not apply. */
  readonly isTrusted: boolean;
  /** How long until the principal is back within its request-time quota. Undefined if it has no quota. */
  delayMs(): number | undefined;
  charge(usedMs: number, nowMs: number): void;
  onDelayed(waitedMs: number): void;
}

interface ConnectionWork extends Contender {
  /** Oldest first. Each call has few tasks here, since it reads a message only after handling the last. */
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
  /** Set only if a quota can delay this account: the undelayed account in which started requests continue. */
  readonly continuesIn: WorkAccount | undefined;
  used = 0;
  lastActiveMs = 0;
  /** Set while work is paused: the principal is over its quota, or is resting so that others can run. */
  pausedFor: 'quota' | 'rest' | undefined;
  /** The last tick in which this account worked. The next two fields are its measured and estimated time then. */
  tick = -1;
  tickMs = 0;
  estimatedMs = 0;
  /**
   * When request memory is low, an account may work beyond the tick's budget ("overtime") until `tickMs`
   * reaches this limit. Undefined if it has not asked for overtime in this tick.
   */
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

  /** Queues a task. Returns a function that cancels it, which frees its message (rule oversized-messages). */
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

  /** Removes and returns the task to run next. */
  take(): (() => void) | undefined {
    const isByAge = this.#turns % oldestFirstInterval === 0;
    const work = isByAge ? oldestOf(this.#connections.waiting) : this.#connections.peek();
    if (work === undefined) return undefined;
    if (!isByAge) this.#connections.serve(work);
    this.#lastServed = work;
    return this.#remove(work, 0);
  }

  /** Charges the last task's time to its connection, with a cap in case the process was paused meanwhile. */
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
  /** By principal. Work that a quota can delay goes in `limited`, so that it does not hold up `free` work. */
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
