/** Checks what the workers of a queue observed in one partition against the rules for queues in docs/rules.md. */
import { Violation, type World } from '../world.ts';

/** A job's value. */
export interface JobSpec {
  readonly id: number;
  /** Set only if the queue orders by key, or may come to. */
  readonly key?: string | undefined;
  readonly dueMs: number;
  readonly isTransactional?: boolean;
  readonly isAborted?: boolean;
}

export interface ObservedDelivery {
  readonly offset: number;
  readonly spec: JobSpec;
  /** When the worker asked. The record was acquired between then and its arrival. */
  readonly askedAtMs: number;
  readonly receivedAtMs: number;
  /** The share partition that served the request, if that is certain. */
  readonly leader: object | undefined;
  /** Set if the acquisition outlasts its leader. */
  readonly delivery?: number | undefined;
  /** The acquisition lasts at least this long. The worker lowers it when it lets go. */
  heldUntilMs: number;
  /** When the worker sent an acceptance that may have taken effect. */
  acceptedAtMs?: number | undefined;
}

/** What a queue's settings can promise: key order, due times, and that it reads only committed records. */
export type QueuePromise = 'order' | 'delays' | 'isolation';

interface JobHistory {
  readonly spec: JobSpec;
  readonly deliveries: ObservedDelivery[];
  /** When its producer was told that it is committed. */
  producedAtMs: number;
  /** It is not transactional, or was delivered under `read_committed`. */
  isCommitted: boolean;
  /** The first delivery to which key order applied. */
  firstOrderedAtMs: number;
  confirmedAtMs: number;
}

export class QueueHistory {
  readonly #world: World;
  readonly #promisedSinceMs: (promise: QueuePromise) => number;
  readonly #jobs = new Map<number, JobHistory>();
  /** When retention first removed each offset from a replica or the bucket. */
  readonly #expiredAtMs = new Map<number, number>();
  #expiredEnd = 0;

  /** A promise binds the deliveries that were asked for since the time that `promisedSinceMs` returns. */
  constructor(world: World, promisedSinceMs: (promise: QueuePromise) => number = () => -Infinity) {
    this.#promisedSinceMs = promisedSinceMs;
    this.#world = world;
  }

  onProduced(offset: number, spec: JobSpec): void {
    this.#job(offset, spec).producedAtMs = this.#world.time.now();
  }

  /** A replica no longer has these offsets, although nobody has asked to delete them. */
  onExpired(from: number, end: number): void {
    for (let at = Math.max(from, this.#expiredEnd); at < end; at++) {
      this.#expiredAtMs.set(at, this.#world.time.now());
      this.#expiredEnd = end;
      this.#world.reach('job expired');
    }
  }

  /** `latestWallMs` is the latest time that any broker's clock has shown. */
  onDelivered(delivery: ObservedDelivery, latestWallMs: number): void {
    const { offset, spec, askedAtMs, leader } = delivery;
    const nowMs = this.#world.time.now();
    const job = this.#job(offset, spec);
    const fail = (rule: string, how: string) =>
      this.#world.fail(rule, `offset ${offset} was delivered ${how}`);
    const isBoundBy = (promise: QueuePromise) => this.#promisedSinceMs(promise) < askedAtMs;
    if (spec.isAborted && isBoundBy('isolation'))
      fail('rule committed-reads-are-exact', 'although its transaction aborted');
    if (job.confirmedAtMs < askedAtMs)
      fail('rule finished-jobs-never-return', 'after its acknowledgement was confirmed');
    if ((this.#expiredAtMs.get(offset) ?? Infinity) < askedAtMs)
      fail('rule retention-waits-for-queues', 'after it had expired on a replica');
    if (spec.dueMs > latestWallMs && isBoundBy('delays'))
      fail('rule jobs-on-time-and-in-order', `${spec.dueMs - latestWallMs} ms early`);
    if (
      leader !== undefined &&
      job.deliveries.some(
        (other) =>
          other.leader === leader && nowMs < Math.min(other.heldUntilMs, delivery.heldUntilMs),
      )
    )
      fail('rule jobs-on-time-and-in-order', 'while it was acquired');
    // An unnumbered delivery that arrives late may have been made before the numbered one.
    if (
      job.deliveries.some(
        (other) =>
          other.delivery !== undefined &&
          nowMs < Math.min(other.heldUntilMs, delivery.heldUntilMs) &&
          (delivery.delivery !== undefined || other.receivedAtMs < askedAtMs),
      )
    )
      fail('rule store-deliveries-first', 'while its holder could reclaim it');
    for (const [later, other] of spec.key === undefined ? [] : this.#jobs)
      if (later > offset && other.spec.key === spec.key && other.firstOrderedAtMs < askedAtMs)
        fail('rule jobs-on-time-and-in-order', `after offset ${later} of the same key`);
    if (
      leader !== undefined &&
      job.deliveries.some((other) => other.leader && other.leader !== leader)
    )
      this.#world.reach('job redelivered by a new leader');
    job.deliveries.push(delivery);
    job.isCommitted ||= isBoundBy('isolation');
    if (isBoundBy('order')) job.firstOrderedAtMs = Math.min(job.firstOrderedAtMs, nowMs);
    const predates = (promise: QueuePromise) =>
      isBoundBy(promise) && job.producedAtMs < this.#promisedSinceMs(promise);
    if (spec.key !== undefined && predates('order'))
      this.#world.reach('job ordered by a later setting');
    if (spec.dueMs > 0 && predates('delays')) this.#world.reach('job delayed by a later setting');
  }

  /** The broker has said that the record is finished. */
  onConfirmed({ offset, spec }: ObservedDelivery): void {
    const job = this.#job(offset, spec);
    job.confirmedAtMs = Math.min(job.confirmedAtMs, this.#world.time.now());
  }

  /** Call it once the queue's start has reached the end of the log. */
  audit(deadIds: ReadonlySet<number>, droppedBelow: number): void {
    const keyFreeAtMs = new Map<string | undefined, number>();
    for (const [offset, { spec, deliveries, producedAtMs, isCommitted, firstOrderedAtMs }] of [
      ...this.#jobs,
    ].sort(([a], [b]) => a - b)) {
      if (firstOrderedAtMs < (keyFreeAtMs.get(spec.key) ?? 0))
        throw new Violation(
          'rule jobs-on-time-and-in-order',
          `offset ${offset} was delivered before the previous record of its key was finished`,
        );
      const hasExpired = this.#expiredAtMs.has(offset);
      if (deadIds.has(spec.id) || (offset < droppedBelow && !hasExpired)) continue;
      // A queue may drop an aborted job that it has delivered under `read_uncommitted`.
      if (producedAtMs === Infinity && !isCommitted) continue;
      const acceptances = deliveries.flatMap(({ acceptedAtMs }) => acceptedAtMs ?? []);
      if (acceptances.length === 0)
        throw new Violation(
          hasExpired
            ? 'rules no-job-is-skipped or retention-waits-for-queues'
            : 'rule no-job-is-skipped',
          `offset ${offset} was not accepted, dead-lettered or reported as dropped`,
        );
      if (spec.key !== undefined)
        keyFreeAtMs.set(
          spec.key,
          Math.max(keyFreeAtMs.get(spec.key) ?? 0, Math.min(...acceptances)),
        );
    }
  }

  #job(offset: number, spec: JobSpec): JobHistory {
    const job = this.#jobs.getOrInsert(offset, {
      spec,
      deliveries: [],
      producedAtMs: Infinity,
      isCommitted: spec.isTransactional !== true,
      firstOrderedAtMs: Infinity,
      confirmedAtMs: Infinity,
    });
    if (job.spec.id !== spec.id)
      this.#world.fail(
        'rule no-job-is-skipped',
        `offset ${offset} holds both job ${job.spec.id} and job ${spec.id}`,
      );
    return job;
  }
}
