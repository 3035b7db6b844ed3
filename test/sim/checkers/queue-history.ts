/** Checks what the workers of a queue observed in one partition against the rules for queues in docs/rules.md. */
import { Violation, type World } from '../world.ts';

/** A job's value. */
export interface JobSpec {
  readonly id: number;
  /** Set only if the queue orders by key. */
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

interface JobHistory {
  readonly spec: JobSpec;
  readonly deliveries: ObservedDelivery[];
  firstReceivedAtMs: number;
  confirmedAtMs: number;
}

export class QueueHistory {
  readonly #world: World;
  readonly #jobs = new Map<number, JobHistory>();
  /** When retention first removed each offset from a replica or the bucket. */
  readonly #expiredAtMs = new Map<number, number>();
  #expiredEnd = 0;

  constructor(world: World) {
    this.#world = world;
  }

  onProduced(offset: number, spec: JobSpec): void {
    this.#job(offset, spec);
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
    if (spec.isAborted) fail('rule committed-reads-are-exact', 'although its transaction aborted');
    if (job.confirmedAtMs < askedAtMs)
      fail('rule finished-jobs-never-return', 'after its acknowledgement was confirmed');
    if ((this.#expiredAtMs.get(offset) ?? Infinity) < askedAtMs)
      fail('rule retention-waits-for-queues', 'after it had expired on a replica');
    if (spec.dueMs > latestWallMs)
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
      if (later > offset && other.spec.key === spec.key && other.firstReceivedAtMs < askedAtMs)
        fail('rule jobs-on-time-and-in-order', `after offset ${later} of the same key`);
    if (
      leader !== undefined &&
      job.deliveries.some((other) => other.leader && other.leader !== leader)
    )
      this.#world.reach('job redelivered by a new leader');
    job.deliveries.push(delivery);
    job.firstReceivedAtMs = Math.min(job.firstReceivedAtMs, nowMs);
  }

  /** The broker has said that the record is finished. */
  onConfirmed({ offset, spec }: ObservedDelivery): void {
    const job = this.#job(offset, spec);
    job.confirmedAtMs = Math.min(job.confirmedAtMs, this.#world.time.now());
  }

  /** Call it once the queue's start has reached the end of the log. */
  audit(deadIds: ReadonlySet<number>, droppedBelow: number): void {
    const keyFreeAtMs = new Map<string | undefined, number>();
    for (const [offset, { spec, deliveries, firstReceivedAtMs }] of [...this.#jobs].sort(
      ([a], [b]) => a - b,
    )) {
      if (firstReceivedAtMs < (keyFreeAtMs.get(spec.key) ?? 0))
        throw new Violation(
          'rule jobs-on-time-and-in-order',
          `offset ${offset} was delivered before the previous record of its key was finished`,
        );
      const hasExpired = this.#expiredAtMs.has(offset);
      if (deadIds.has(spec.id) || (offset < droppedBelow && !hasExpired)) continue;
      const acceptances = deliveries.flatMap(({ acceptedAtMs }) => acceptedAtMs ?? []);
      if (acceptances.length === 0)
        throw new Violation(
          hasExpired
            ? 'rules no-job-is-skipped or retention-waits-for-queues'
            : 'rule no-job-is-skipped',
          `offset ${offset} was not accepted, dead-lettered or reported as dropped`,
        );
      if (spec.key !== undefined) keyFreeAtMs.set(spec.key, Math.min(...acceptances));
    }
  }

  #job(offset: number, spec: JobSpec): JobHistory {
    const job = this.#jobs.getOrInsert(offset, {
      spec,
      deliveries: [],
      firstReceivedAtMs: Infinity,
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
