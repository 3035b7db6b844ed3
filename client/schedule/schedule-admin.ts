/** Lists schedules. Brokers do not know them, so this reads their state topics and their locks. */

import { HighwaterError } from '../../proto/model/errors.ts';
import { defaultStateTopic } from '../../proto/model/settings/topic-settings.ts';
import { forwardAbort, throwIfAborted } from '../../proto/runtime/abort.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { isDenial } from '../errors.ts';
import type { LockAdmin, LockInfo, LockSummary } from '../lock/lock-admin.ts';
import { Reader } from '../reader/reader.ts';
import { rejectUnknownOptions, validateOptions, withDurations } from '../validation.ts';
import { isScheduleName, lockSuffix, lockValuePrefix, parseState } from './schedule-state.ts';

/** Options for {@link ScheduleAdmin.list}. */
export interface ListSchedulesOptions extends RequestOptions {
  /**
   * The only state topic to read.
   * @defaultValue `highwater.schedules`, and the state topics of running schedules
   */
  readonly stateTopic?: string | undefined;
}

/** A listed schedule. An instance of version 0.1.0 stores only the next occurrence. */
export interface ScheduleInfo {
  /** The name of the schedule. */
  readonly name: string;
  /** The expression of the instance that was last active. */
  readonly cron: string | undefined;
  /** The time zone of that expression. */
  readonly timeZone: string | undefined;
  /** The topic to which it produces. */
  readonly topic: string | undefined;
  /** The topic that stores its progress. */
  readonly stateTopic: string;
  /** The latest occurrence that was produced, if any, in epoch milliseconds. */
  readonly lastAt: number | undefined;
  /** The first occurrence that was not produced yet. It is in the past if the schedule is behind. */
  readonly nextAt: number;
  /** How many instances run, active or not. Undefined if you may not describe the schedule's lock. */
  readonly instances: number | undefined;
}

type StoredSchedule = Omit<ScheduleInfo, 'instances'>;

const defaultTimeoutMs = 30_000;
const concurrency = 16;

/** Lists schedules. Available as {@link Client.schedules}. */
export class ScheduleAdmin {
  readonly #context: ClientContext;
  readonly #locks: LockAdmin;

  /** @internal */
  constructor(context: ClientContext, locks: LockAdmin) {
    this.#context = context;
    this.#locks = locks;
  }

  /** Lists the schedules by name, including those that no instance runs any more. */
  async list(options: ListSchedulesOptions = {}): Promise<ScheduleInfo[]> {
    const {
      stateTopic,
      timeoutMs = defaultTimeoutMs,
      signal,
    } = withDurations(validateOptions(options, 'options'));
    rejectUnknownOptions(options, { stateTopic, timeoutMs, signal }, 'options');
    const stop = new AbortController();
    const unforward = forwardAbort(stop, signal);
    const timer = this.#context.runtime.clock.after(timeoutMs, () => stop.abort());
    try {
      return await this.#list(stateTopic, { timeoutMs, signal: stop.signal });
    } catch (cause) {
      if (!stop.signal.aborted || signal?.aborted) throw cause;
      const message = `could not list the schedules within ${timeoutMs} ms`;
      throw new HighwaterError('DEADLINE_EXCEEDED', message, { cause, outcome: 'not-written' });
    } finally {
      timer.cancel();
      unforward();
      stop.abort();
    }
  }

  async #list(only: string | undefined, limits: Required<RequestOptions>): Promise<ScheduleInfo[]> {
    const locks = new Map((await this.#locks.list(limits)).map((lock) => [lock.name, lock]));
    const topics = only === undefined ? this.#stateTopics(locks.values()) : [only];
    const schedules: ScheduleInfo[] = [];
    await forEachConcurrent(topics, concurrency, async (topic) => {
      const reading = this.#read(topic, limits.signal);
      // Another tenant's state topic must not fail the whole list.
      const isAskedFor = topic === (only ?? defaultStateTopic);
      const stored = await (isAskedFor ? reading : reading.catch(ignoreDenial));
      await forEachConcurrent(stored ?? [], concurrency, async (schedule) => {
        const name = schedule.name + lockSuffix;
        // A lock that is not listed is either free or hidden from this principal.
        const lock =
          locks.get(name) ?? (await this.#locks.describe(name, limits).catch(ignoreDenial));
        schedules.push({ ...schedule, instances: lock && countClaims(lock) });
      });
    });
    return schedules.sort((a, b) => a.name.localeCompare(b.name));
  }

  #stateTopics(locks: Iterable<LockSummary>): string[] {
    const topics = new Set([defaultStateTopic]);
    for (const { name, holder } of locks)
      if (name.endsWith(lockSuffix) && holder?.value.startsWith(lockValuePrefix))
        topics.add(holder.value.slice(lockValuePrefix.length));
    return [...topics].filter((topic) => this.#context.metadata.view.topicsByName.has(topic));
  }

  async #read(stateTopic: string, signal: AbortSignal): Promise<StoredSchedule[]> {
    const schedules = new Map<string, StoredSchedule>();
    const options = {
      topic: stateTopic,
      partition: 0,
      from: 'earliest',
      follow: false,
      signal,
    } as const;
    for await (const { key, value } of new Reader(this.#context, options, () => undefined)) {
      const name = String(key);
      const state = value === null ? undefined : parseState(value.toString());
      if (state === undefined || !isScheduleName(name)) schedules.delete(name);
      else {
        const { cron, timeZone, topic, lastMs: lastAt, nextMs: nextAt } = state;
        schedules.set(name, { name, cron, timeZone, topic, stateTopic, lastAt, nextAt });
      }
    }
    throwIfAborted(signal);
    return [...schedules.values()];
  }
}

function countClaims(lock: LockSummary | LockInfo): number {
  return (
    Number(lock.holder !== undefined) + ('waiters' in lock ? lock.waiters.length : lock.waiterCount)
  );
}

function ignoreDenial(caught: unknown): undefined {
  if (!isDenial(HighwaterError.from(caught))) throw caught;
}
