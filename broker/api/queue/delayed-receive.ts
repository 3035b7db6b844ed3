/**
 * One long-polling receive. It reserves records, commits a state write, reads the records, and only
 * then acquires them. The write keeps a deposed leader from delivering what its successor has finished,
 * and makes the previous record of each key durably finished.
 */

import type { AcquiredRange } from '../../../proto/model/coordination/delivery.ts';
import type { Failure } from '../../../proto/model/failure.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import { totalLength } from '../../../proto/model/primitives/buffer-retention.ts';
import { type Clock, responseDeadline } from '../../../proto/runtime/clock.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import { type Demand, neededOf, type SharePartition } from '../../queue/core/share-partition.ts';
import { halfOf, SuspectGroup } from '../../queue/core/suspect-group.ts';
import type { ShareLeader } from '../../queue/share-leader.ts';
import type { ShareLeaders } from '../../queue/share-leaders.ts';
import type { Admission } from '../admission.ts';
import { mayRead } from '../fetch/read-scheduler.ts';
import type { RequestContext } from '../request.ts';

export interface ReceiveLimits extends Demand {
  /** Exceeded only by the first record. */
  readonly maxBytes: number;
  readonly maxWaitMs: number;
  /** Set by a worker that may get a suspect from another broker. */
  readonly skipSuspects?: boolean | undefined;
}

export interface ReceivedPartition extends TopicIdPartition {
  readonly failure?: Failure;
  /** They may contain records that were not acquired. */
  readonly batches: readonly Buffer[];
  readonly acquired: readonly AcquiredRange[];
  readonly isSuspect?: boolean;
}

interface Dependencies {
  readonly clock: Clock;
  readonly admission: Admission;
  readonly shareLeaders: ShareLeaders;
}

interface Reservation {
  readonly leader: ShareLeader;
  readonly offsets: readonly Offset[];
  content?: { readonly batches: Buffer[]; readonly found: Offset[]; readonly missing: Offset[] };
  failure?: Failure | undefined;
}

/**
 * Even a receive that does not want to wait gives a partition this long to find its ready records.
 * If it takes longer, a later receive gets them.
 */
const catchUpMs = 1_000;
const catchUpPollMs = 10;

export class DelayedReceive {
  readonly #leaders: readonly ShareLeader[];
  readonly #limits: ReceiveLimits;
  readonly #context: RequestContext;
  readonly #dependencies: Dependencies;
  readonly #reservations: Reservation[] = [];
  readonly #commits: Promise<void>[] = [];
  readonly #unwatchers: (() => void)[] = [];
  #isCancelled = false;
  #isSuspect = false;
  #wake: (() => void) | undefined;

  constructor(
    leaders: readonly ShareLeader[],
    limits: ReceiveLimits,
    context: RequestContext,
    dependencies: Dependencies,
  ) {
    this.#leaders = leaders;
    this.#limits = limits;
    this.#context = context;
    this.#dependencies = dependencies;
  }

  /** Resolves to the partitions with records or a failure. `denialOf` is asked after the wait. */
  async run(denialOf: (leader: ShareLeader) => Failure | undefined): Promise<ReceivedPartition[]> {
    try {
      if (!this.#tryReserve()) await this.#wait();
      await Promise.all(this.#commits);
      await this.#read();
      this.#context.signal.throwIfAborted();
      if (this.#isCancelled) return [];
      return this.#reservations.flatMap((each) => this.#acquire(each, denialOf(each.leader)) ?? []);
    } finally {
      for (const { leader, offsets } of this.#reservations)
        if (!leader.isClosed) leader.update((share) => share.cancel(offsets));
    }
  }

  /** Makes `run` return nothing. */
  cancel(): void {
    this.#isCancelled = true;
    this.#wake?.();
  }

  get #isDone(): boolean {
    return this.#isCancelled || this.#reservations.length > 0;
  }

  /** Leaders offer records to one waiter after another, so a single record wakes a single worker. */
  readonly #offer = (): void => {
    if (this.#isDone || !this.#tryReserve()) return;
    this.#unwatch();
    this.#wake?.();
  };

  #unwatch(): void {
    for (const unwatch of this.#unwatchers.splice(0)) unwatch();
  }

  async #wait(): Promise<void> {
    const { clock } = this.#dependencies;
    const startMs = clock.now();
    const subscribe = (wake: () => void): undefined => {
      this.#wake = wake;
    };
    const options = { clock, subscribe, signal: this.#context.signal };
    for (const leader of this.#leaders) this.#unwatchers.push(leader.watch(this.#offer));
    try {
      await waitUntil(() => this.#isDone, {
        ...options,
        deadlineMs: startMs + this.#limits.maxWaitMs,
      });
      await waitUntil(
        () => this.#isDone || !this.#leaders.some(({ isCatchingUp }) => isCatchingUp),
        {
          ...options,
          deadlineMs: Math.min(startMs + catchUpMs, responseDeadline(this.#context, clock)),
          pollMs: catchUpPollMs,
        },
      );
    } finally {
      this.#unwatch();
    }
  }

  #tryReserve(): boolean {
    this.#isSuspect = !this.#limits.skipSuspects && this.#tryReserveSuspects();
    if (this.#isSuspect) return true;
    let { maxRecords } = this.#limits;
    for (const leader of this.#leaders) {
      const { failure } = leader;
      if (maxRecords > 0 && leader.offers('ready'))
        maxRecords -= this.#reserve(leader, (share) =>
          share.reserve({ ...this.#limits, maxRecords }, leader.rivalsOf(this.#offer)),
        );
      else if (failure !== undefined)
        this.#add({
          leader,
          offsets: [],
          failure: this.#dependencies.shareLeaders.explain(leader, failure),
        });
    }
    return this.#isDone;
  }

  /** Reserves suspects. New ones may take half of what the worker holds and asks for. */
  #tryReserveSuspects(): boolean {
    const offering = this.#leaders.filter((leader) => leader.offers('suspects'));
    const limits = this.#limits;
    if (offering.length === 0 || neededOf(limits) === 0) return false;
    const holdings = this.#leaders.flatMap(({ share }) => share?.holdingsOf(limits.memberId) ?? []);
    const group = holdings.find((each) => each.group)?.group ?? new SuspectGroup();
    let { maxRecords } = limits;
    const firstLimit = halfOf(holdings.reduce((sum, { count }) => sum + count, neededOf(limits)));
    // Even an update that reserves nothing leads to another offer, so trying blindly would spin.
    for (const leader of offering)
      if (leader.share?.hasSuspectFor(group, firstLimit))
        maxRecords -= this.#reserve(leader, (share) =>
          share.reserveSuspects({ ...limits, maxRecords }, group, firstLimit),
        );
    return maxRecords < limits.maxRecords;
  }

  #reserve(leader: ShareLeader, choose: (share: SharePartition) => Offset[]): number {
    const offsets = leader.update(choose);
    if (offsets.length > 0) this.#add({ leader, offsets });
    return offsets.length;
  }

  /** Asks for the commit at once, so that the write that stores the reservation is the one awaited. */
  #add(reservation: Reservation): void {
    this.#reservations.push(reservation);
    this.#commits.push(this.#attempt(reservation, reservation.leader.commit()));
  }

  async #read(): Promise<void> {
    const budget = this.#dependencies.admission.unsentReads;
    const account = budget.open(this.#context.connection);
    for (const reservation of this.#reservations) {
      const { leader, offsets, failure } = reservation;
      const freeBytes = this.#limits.maxBytes - account.used;
      if (failure !== undefined || freeBytes <= 0 || !mayRead(budget, account)) continue;
      const reading = leader.source
        .select(offsets, freeBytes)
        .then(({ selected, found, missing }) => {
          const batches = leader.source.toBatches(selected);
          if (account.used > 0 && totalLength(batches) > freeBytes) return;
          account.charge(totalLength(batches));
          reservation.content = { batches, found, missing };
        });
      await this.#attempt(reservation, reading);
    }
    account.close();
  }

  async #attempt(reservation: Reservation, work: Promise<void>): Promise<void> {
    await work.catch((caught: unknown) => {
      reservation.failure ??= this.#dependencies.shareLeaders.explain(reservation.leader, caught);
    });
  }

  #acquire(
    { leader, offsets, content, failure }: Reservation,
    denial: Failure | undefined,
  ): ReceivedPartition | undefined {
    const { topicId, partition } = leader.id;
    const { shareLeaders } = this.#dependencies;
    const refusal =
      denial ??
      failure ??
      (leader.isClosed ? shareLeaders.explain(leader, leader.failure) : undefined);
    // A numbered reservation may be stored. The worker must then tell the next leader that nothing arrived.
    if (refusal !== undefined)
      return failedReceive(
        leader.id,
        this.#limits.delivery && offsets.length > 0 ? { ...refusal, maybeWritten: true } : refusal,
      );
    if (content === undefined) return undefined;
    const acquired = leader.update((share) => {
      share.discard(content.missing);
      return share.acquire(content.found);
    });
    return acquired.length === 0
      ? undefined
      : { topicId, partition, batches: content.batches, acquired, isSuspect: this.#isSuspect };
  }
}

export function failedReceive(
  { topicId, partition }: TopicIdPartition,
  failure: Failure,
): ReceivedPartition {
  return { topicId, partition, failure, batches: [], acquired: [] };
}
