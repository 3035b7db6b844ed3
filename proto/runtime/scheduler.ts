/**
 * Shares an event loop between control traffic, clients and background work (rule fair-event-loop).
 *
 * Long synchronous work delays heartbeats and can get a node fenced. So clients and background work share one
 * time budget per tick (one iteration of the event loop). Work beyond the budget is queued while timers and
 * peer traffic run. Control work is exempt from the budget, and leaves the queue first.
 *
 * Background work goes second, with a fixed share, because failovers depend on it. Then comes the principal
 * that has used the least time, however many connections it has. While several principals are active, each gets
 * only part of a tick. A party (a principal, or a kind of the node's own work) that uses up its share then
 * rests for half the time that it used. Otherwise a write, which needs several ticks, would wait behind the
 * busy party in each of them.
 *
 * Invariant: while queued work is ready to run, newly arrived work cannot be the first to use a tick's budget.
 */
import { limits } from '../model/limits/limits.ts';
import { bindActivity } from './activity.ts';
import type { Clock } from './clock.ts';
import { FairQueue } from './fair-queue.ts';
import { Stopwatch } from './stopwatch.ts';
import { type Payer, PrincipalAccounts, WorkAccount } from './work-account.ts';

/**
 * The handle through which a party's code takes turns on the event loop. Any state may change across a yield.
 *
 * @example
 * for (const item of items) {
 *   if (lane.mustYield(20)) await lane.yield();
 *   handle(item);
 * }
 */
export interface Lane {
  /**
   * Whether the party has used up its time slice, by the clock or by the sum of `estimatedMicros`. The
   * estimates end slices on virtual time too, where work takes no time. Calling this also charges the rest of
   * the current callback to the party.
   */
  mustYield(estimatedMicros?: number): boolean;
  /** Resolves at the party's next turn. */
  yield(): Promise<void>;
  /** Calls `callback` at the party's next turn. Quotas never delay it, since other work may be waiting for it. */
  soon(callback: () => void): void;
}

/** The lane of one client connection or call. */
export interface ClientLane extends Lane {
  /** Runs or queues a request that holds `bytes` of memory. If queued, returns a function that cancels it. */
  start(bytes: number, work: () => void): (() => void) | undefined;
  /** Charges the rest of the current callback to this client, for work that cannot be deferred. */
  charge(): void;
}

/** Creates a connection's lane. Any object can identify the connection. `payer` is undefined before sign-in. */
export type OpenLane = (connection: object, payer: () => Payer | undefined) => ClientLane;

/** The most that each kind of party gets of one tick. */
const shareMs = { control: 10, background: 10, client: limits.tickBudgetMs, encoding: 1 };
/** One of the node's own jobs yields after this long if other jobs are queued in the same lane. */
const jobTurnMs = 1;
/** An attempt is a callback that runs one queued task if the budget allows. Even an idle attempt has a cost. */
const maxAttemptsPerTick = 1_024;
/** A principal counts as active for this long after its last request. */
const activeMs = 100;
/** How much of a party's past usage counts against it. */
const maxLeadMs = 250;
/** How soon throttled work notices that its quota was raised or removed. */
const recheckMs = 250;
/** While memory is low, an account earns 1 ms beyond the tick's budget for this many request bytes handled. */
const overtimeBytesPerMs = 20_000;

const hasWork = (account: WorkAccount): boolean => account.size > 0;

/** One scheduler per clock, because each event loop, real or simulated, has its own clock. */
const schedulers = new WeakMap<Clock, Scheduler>();

export function schedulerOf(clock: Clock): Scheduler {
  let scheduler = schedulers.get(clock);
  if (scheduler === undefined) {
    scheduler = new Scheduler(clock);
    schedulers.set(clock, scheduler);
  }
  return scheduler;
}

export class Scheduler {
  readonly #clock: Clock;
  readonly #stopwatch: Stopwatch<WorkAccount>;
  readonly #control = new WorkAccount('control');
  readonly #encoding = new WorkAccount('encoding');
  readonly #background = new WorkAccount('background');
  /** The lane for Raft, and for the metadata work that a broker's lease depends on. */
  readonly control = this.#priorityLane(this.#control);
  /** The node's other work, such as timers, loading, compaction and uploads. */
  readonly background = this.#lane(() => this.#background, this);
  /**
   * The lane in which a producer encodes records. Its slices end only by estimates, never by the clock, so that
   * the timing of a process does not decide which records share a batch.
   */
  readonly encoding = this.#priorityLane(this.#encoding);
  /** The client and background accounts that have more to do and are not paused. */
  readonly #ready = new FairQueue<WorkAccount>({
    maxCredit: limits.tickBudgetMs,
    maxDebt: maxLeadMs,
  });
  #lastRun: { readonly account: WorkAccount; readonly sinceMs: number } | undefined;
  /** The accounts of the last two principals that started work. */
  #latest: WorkAccount | undefined;
  #previous: WorkAccount | undefined;
  #tick = 0;
  #isTickOpen = false;
  /** When this tick's budget started, or undefined if none of it has been used. */
  #budgetStartMs: number | undefined;
  #inlineAllowance = 1;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#stopwatch = new Stopwatch(clock);
  }

  /** The lane of the principal whose request is running, or else the background lane. */
  get current(): Lane {
    const account = this.#stopwatch.account?.continuesIn ?? this.#stopwatch.account;
    return account?.kind === 'client' ? this.#lane(() => account, account) : this.background;
  }

  /**
   * The fraction (at most 1) that is left of this tick's allowance for work that could go to another thread,
   * such as file reads and decompression. Small amounts are cheaper to do here than to hand over.
   */
  get inlineAllowance(): number {
    return this.#inlineAllowance;
  }

  spendInline(fraction: number): void {
    this.#inlineAllowance -= fraction;
    this.#openTick();
  }

  /** Returns a server's lane factory. `isMemoryLow` says whether memory for its queued requests is running out. */
  openServer(isMemoryLow: () => boolean): OpenLane {
    const accounts = new PrincipalAccounts(this.#clock);
    return (connection, payer) =>
      Object.assign(
        this.#lane(() => accounts.of(payer()), connection),
        {
          start: (bytes: number, work: () => void) => {
            const account = accounts.of(payer(), payer()?.delayMs() !== undefined);
            return this.#submit(account, connection, work, isMemoryLow() ? bytes : undefined);
          },
          charge: () => this.#stopwatch.start(accounts.of(payer())),
        },
      );
  }

  #lane(account: () => WorkAccount, connection: object): Lane {
    const soon = (work: () => void): void =>
      this.#clock.soon(() => void this.#submit(account(), connection, work));
    return {
      mustYield: (estimatedMicros = 0) => this.#mustYield(account(), estimatedMicros),
      yield: () => new Promise(soon),
      soon,
    };
  }

  /** Creates a lane whose work is queued at once, so that attempts that are already scheduled run it first. */
  #priorityLane(account: WorkAccount): Lane {
    const soon = (work: () => void): void => {
      account.add(this, bindActivity(work));
      this.#clock.soon(this.#runPriority);
    };
    return { ...this.#lane(() => account, this), yield: () => new Promise(soon), soon };
  }

  #mustYield(account: WorkAccount, estimatedMicros: number): boolean {
    this.#openTick();
    account.enter(this.#tick);
    account.estimatedMs += estimatedMicros / 1_000;
    this.#preempt(account);
    if (account === this.#encoding) return !this.#hasShare(account, 0);
    const nowMs = this.#clock.now();
    if (this.#stopwatch.account !== account) this.#begin(account, nowMs);
    const runningMs = this.#stopwatch.runningMs(nowMs);
    const isTurnOver = account.kind !== 'client' && hasWork(account) && runningMs >= jobTurnMs;
    if (account === this.#control) return isTurnOver || !this.#hasShare(account, nowMs, runningMs);
    if (!isTurnOver && this.#mayStart(account, nowMs, runningMs)) return false;
    if (account.pausedFor === undefined) this.#ready.add(account);
    return true;
  }

  /** Runs work now or queues it. `heldBytes` is the size of the request, given only while memory is low. */
  #submit(
    account: WorkAccount,
    connection: object,
    work: () => void,
    heldBytes?: number,
  ): (() => void) | undefined {
    const nowMs = this.#stopwatch.stop();
    if (!this.#throttle(account)) {
      this.#preempt(account);
      if (this.#mayStart(account, nowMs) || this.#claimOvertime(account, heldBytes)) {
        this.#begin(account, nowMs);
        work();
        return undefined;
      }
      if (account.pausedFor === undefined) this.#ready.add(account);
    }
    this.#stopwatch.start(account, nowMs);
    return account.add(connection, bindActivity(work));
  }

  #mayStart(account: WorkAccount, nowMs: number, runningMs = 0): boolean {
    const isBehindOthers = this.#budgetStartMs === undefined && this.#ready.waiting.size > 0;
    if (isBehindOthers || account.pausedFor !== undefined) return false;
    return this.#claimTime(nowMs) && this.#hasShare(account, nowMs, runningMs);
  }

  /** Whether this tick's budget has time left. The first call in a tick starts it. */
  #claimTime(nowMs: number): boolean {
    this.#openTick();
    this.#budgetStartMs ??= nowMs;
    return nowMs - this.#budgetStartMs < limits.tickBudgetMs;
  }

  /** `runningMs` is the time of the current slice, which has not been charged yet. */
  #hasShare(account: WorkAccount, nowMs: number, runningMs = 0): boolean {
    if (account.pausedFor !== undefined) return false;
    if (account.tick !== this.#tick) return true;
    const usedMs = Math.max(account.tickMs + runningMs, account.estimatedMs);
    if (usedMs >= shareMs[account.kind]) return false;
    if (account.kind !== 'client' || usedMs < limits.contendedShareMs) return true;
    return !this.#isContended(account, nowMs);
  }

  /** Whether another principal is active. Background work and clients that have not signed in do not count. */
  #isContended({ payer }: WorkAccount, nowMs: number): boolean {
    const other = this.#latest?.payer?.name === payer?.name ? this.#previous : this.#latest;
    return other !== undefined && nowMs - other.lastActiveMs <= activeMs;
  }

  /**
   * Whether a message may run beyond the tick's budget ("overtime"). Queued messages hold memory, and when
   * memory is low, a call must not be evicted because of delays that others caused. Overtime lasts only while
   * messages are cheap for their size, or a client could escape the budget by filling the memory.
   */
  #claimOvertime(account: WorkAccount, bytes: number | undefined): boolean {
    if (bytes === undefined) return false;
    account.enter(this.#tick);
    account.overtimeEndMs ??= account.tickMs + limits.tickBudgetMs;
    if (account.tickMs >= account.overtimeEndMs) return false;
    account.overtimeEndMs += bytes / overtimeBytesPerMs;
    return true;
  }

  #begin(account: WorkAccount, nowMs: number): void {
    account.enter(this.#tick);
    if (account !== this.#encoding) this.#stopwatch.start(account, nowMs);
    if (account.payer === undefined) return;
    if (this.#latest?.payer?.name !== account.payer.name) this.#previous = this.#latest;
    this.#latest = account;
  }

  /** Pauses an account while its principal is over its quota. Returns whether it must wait. */
  #throttle(account: WorkAccount): boolean {
    if (account.pausedFor === 'quota') return true;
    const waitMs = account.continuesIn ? Math.min(account.payer?.delayMs() ?? 0, recheckMs) : 0;
    if (waitMs > 0 && account.pausedFor === undefined) this.#pause(account, 'quota', waitMs);
    return waitMs > 0;
  }

  #preempt(account: WorkAccount): void {
    const waitMs = account.pausedFor === undefined ? this.#clock.preempt?.() : undefined;
    if (waitMs !== undefined) this.#pause(account, 'rest', waitMs);
  }

  #pause(account: WorkAccount, reason: 'quota' | 'rest', waitMs: number): void {
    account.pausedFor = reason;
    this.#ready.delete(account);
    this.#clock.after(waitMs, () => {
      account.pausedFor = undefined;
      if (reason === 'quota') account.payer?.onDelayed(waitMs);
      if (!hasWork(account) || this.#throttle(account)) return;
      if (account !== this.#control && account !== this.#encoding) this.#ready.add(account);
      this.#attempt(account.size);
    });
  }

  #openTick(): void {
    if (this.#isTickOpen) return;
    this.#isTickOpen = true;
    this.#clock.soon(this.#endTick);
  }

  readonly #endTick = (): void => {
    const nowMs = this.#stopwatch.stop();
    let waiting = this.#control.size + this.#encoding.size;
    for (const account of this.#ready.waiting) {
      if (!this.#hasShare(account, nowMs) && this.#isContended(account, nowMs))
        this.#pause(account, 'rest', Math.min(account.tickMs / 2, limits.tickBudgetMs));
      else if (hasWork(account)) waiting += account.size;
      else this.#ready.delete(account);
    }
    this.#tick++;
    this.#isTickOpen = false;
    this.#budgetStartMs = undefined;
    this.#inlineAllowance = 1;
    if (waiting > 0) this.#attempt(waiting);
  };

  #mayRun(account: WorkAccount, nowMs: number): boolean {
    return hasWork(account) && this.#hasShare(account, nowMs);
  }

  /** Runs each queued task in its own callback, so that its microtasks are charged to it too. */
  #attempt(count: number): void {
    for (let left = Math.min(count, maxAttemptsPerTick); left > 0; left--)
      this.#clock.soon(this.#runNext);
    this.#clock.soon(this.#settle);
  }

  readonly #runPriority = (): boolean => {
    const nowMs = this.#settle();
    const account = [this.#control, this.#encoding].find((each) => this.#mayRun(each, nowMs));
    if (account === undefined) return false;
    this.#openTick();
    this.#begin(account, nowMs);
    account.take()?.();
    return true;
  };

  readonly #runNext = (): void => {
    if (this.#runPriority() || this.#ready.waiting.size === 0) return;
    const nowMs = this.#clock.now();
    if (!this.#claimTime(nowMs)) return;
    const account = this.#mayRun(this.#background, nowMs)
      ? this.#background
      : this.#ready.peek((each) => each !== this.#background && hasWork(each));
    // Stop once the least served principal has used its share, or a busier one would get ahead of it.
    if (account === undefined || !this.#hasShare(account, nowMs) || this.#throttle(account)) return;
    if (account !== this.#background) this.#ready.serve(account);
    this.#lastRun = { account, sinceMs: nowMs };
    this.#begin(account, nowMs);
    const task = account.take();
    if (!hasWork(account)) this.#ready.delete(account);
    task?.();
  };

  /** Charges the queued task that ran last to its connection, and returns the current time. */
  readonly #settle = (): number => {
    const nowMs = this.#stopwatch.stop();
    this.#lastRun?.account.chargeConnection(nowMs - this.#lastRun.sinceMs);
    this.#lastRun = undefined;
    return nowMs;
  };
}
