/**
 * Drives the membership state machine in `core/`: feeds it timer inputs and controller responses,
 * sends its registrations and heartbeats, and reports changes to a listener.
 */
import type {
  HeartbeatResponse,
  RegisterBrokerRequest,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import { controlMethods } from '../../proto/link/methods.ts';
import { isRetiredLevel, retiredLevelError } from '../../proto/model/cluster/feature-levels.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { BrokerEpoch, Revision, Term } from '../../proto/model/offset.ts';
import { type Clock, DeadlineTimer } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { ClockSample } from './cluster-time.ts';
import { type ControllerLinks, isTransient } from './controller-links.ts';
import { maxHeartbeatIntervalMs } from './core/lease.ts';
import {
  dueAt,
  type ForcedStopReason,
  initialMembership,
  type MembershipEffect,
  type MembershipInput,
  type MembershipState,
  stepMembership,
} from './core/membership.ts';

export interface MembershipOptions {
  readonly links: ControllerLinks;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  readonly nodeId: NodeId;
  /** Builds the registration request. Called only once, because it may inspect every log. */
  readonly registration: () => RegisterBrokerRequest;
  /** This and the next two options supply the contents of each heartbeat. */
  readonly appliedRevision: () => Revision;
  readonly storageStamp: () => number;
  readonly disk: {
    readonly isStalled: boolean;
    readonly space: {
      readonly isOutOfSpace: boolean;
      readonly freeBytes: number;
      readonly totalBytes: number;
    };
    readonly flushLatency: { readonly currentMs: number | undefined };
  };
  readonly listener: MembershipListener;
  /** Called with an error after which the node must stop. */
  onFailure(error: unknown): void;
}

export interface MembershipListener {
  /** Must make the epoch durable. No heartbeat uses it until the promise resolves. */
  onGranted(brokerEpoch: BrokerEpoch): Promise<void>;
  onRegistered(brokerEpoch: BrokerEpoch, revision: Revision): void;
  /** A registration attempt went to a controller that is unreachable or not active. */
  onActiveNotFound(): void;
  onLease(isHeld: boolean): void;
  onFenced(isFenced: boolean): void;
  /** The active controller has changed or is no longer known. */
  onActiveController(): void;
  /** The active controller reported its committed revision. */
  onCommitted(revision: Revision): void;
  onTime(sample: ClockSample): void;
  /** What a controller makes of the brokers' disks. */
  onDiskAdvice(advice: Pick<HeartbeatResponse, 'wantsDiskProbe' | 'isDiskSlow'>): void;
  /** The controller issued a storage stamp, to be persisted and echoed in later heartbeats. */
  onStorageStamp(stamp: number): void;
  /** A later incarnation of this node has registered, so this process must exit. */
  onSuperseded(): void;
}

/**
 * The minimum time between timer inputs, unless the heartbeat interval is shorter. Prevents a busy
 * loop when controllers respond at once but none of them is active.
 */
const minTimerMs = 50;
const maxReportedFlushMs = 3_600_000;

export class MembershipDriver {
  readonly #options: MembershipOptions;
  readonly #state: MembershipState;
  readonly #timer: DeadlineTimer;
  #lastTimerMs = Number.NEGATIVE_INFINITY;
  #lastStepMs: number | undefined;
  #onMayStop: ((forcedBy?: ForcedStopReason) => void) | undefined;
  /** Resent unchanged until a controller accepts it. */
  #registration: RegisterBrokerRequest | undefined;
  /** The last non-transient error from a registration attempt. */
  #rejection: HighwaterError | undefined;
  #grantedEpoch: BrokerEpoch | undefined;
  #isClosed = false;

  constructor(options: MembershipOptions) {
    this.#options = options;
    const { links, sessionMs, heartbeatMs } = options;
    this.#state = initialMembership({ controllers: links.nodeIds, sessionMs, heartbeatMs });
    this.#timer = new DeadlineTimer(options.clock, () => this.#onTimer());
  }

  get activeController(): NodeId | undefined {
    return this.#state.active;
  }

  get brokerEpoch(): BrokerEpoch | undefined {
    return this.#state.brokerEpoch;
  }

  /** Set as soon as the controller responds, whereas `brokerEpoch` is set once it is durable. */
  get grantedEpoch(): BrokerEpoch | undefined {
    return this.#grantedEpoch;
  }

  /** Why there is no broker epoch yet. */
  get waitingFor(): string {
    const detail = this.#rejection === undefined ? '' : `: ${this.#rejection.message}`;
    return `not registered with the controllers yet${detail}`;
  }

  /** The latest term reported by an active controller. */
  get term(): Term {
    return this.#state.term;
  }

  get isLeaseHeld(): boolean {
    return this.#state.isLeaseHeld;
  }

  /** When the lease expires on the local clock, unless it is renewed. */
  get leaseUntilMs(): number {
    return this.#state.leaseUntilMs;
  }

  get isFenced(): boolean {
    return this.#state.isFenced;
  }

  /** True during and after a controlled shutdown. */
  get isStopping(): boolean {
    return this.#state.phase === 'stopping' || this.#state.phase === 'stopped';
  }

  start(): void {
    this.#options.links.connectAll();
    this.#onTimer();
  }

  /** Picks up a changed controller list from the links. */
  controllersChanged(): void {
    this.#step({ kind: 'controllers', nodeIds: this.#options.links.nodeIds });
  }

  /** Handles a controller's announcement that it has become active. */
  becameActive(controller: NodeId, term: Term): void {
    this.#step({ kind: 'became-active', controller, term });
    this.heartbeatNow();
  }

  linkDown(controller: NodeId): void {
    this.#step({ kind: 'link-down', controller });
  }

  /** Expires the lease if it is due, even if the timer is late. Runs before every replica input. */
  checkLease(): void {
    if (!this.#state.isLeaseHeld) return;
    const nowMs = this.#options.clock.now();
    if (nowMs >= this.#state.leaseUntilMs) this.#step({ kind: 'timer', nowMs });
  }

  /** Records that the replicas have applied the metadata up to `revision`. */
  applied(revision: Revision): void {
    this.#step({ kind: 'applied', revision, nowMs: this.#options.clock.now() });
  }

  heartbeatNow(): void {
    this.#state.nextHeartbeatMs = 0;
    this.#step({ kind: 'timer', nowMs: this.#options.clock.now() });
  }

  /** Requests a controlled shutdown. Resolves when leadership has moved, or after `graceMs`. */
  async stop(graceMs: number): Promise<void> {
    const { clock, logger } = this.#options;
    const done = new Promise<ForcedStopReason | undefined>((resolve) => {
      this.#onMayStop = resolve;
    });
    const timer = clock.after(graceMs, () => this.#step({ kind: 'stop-deadline' }));
    this.#step({ kind: 'stop', nowMs: clock.now() });
    logIncompleteShutdown(logger, await done, graceMs);
    timer.cancel();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
    this.#onMayStop?.();
  }

  #onTimer(): void {
    const nowMs = this.#options.clock.now();
    this.#lastTimerMs = nowMs;
    this.#step({ kind: 'timer', nowMs });
  }

  #step(input: MembershipInput): void {
    if (this.#isClosed) return;
    this.#detectStall();
    for (const effect of stepMembership(this.#state, input)) this.#run(effect);
    this.#armTimer();
  }

  /**
   * Steps are normally at most one heartbeat apart. Without this warning, a lease lost to a process
   * pause would look like a network problem.
   */
  #detectStall(): void {
    const { clock, logger, sessionMs } = this.#options;
    const nowMs = clock.now();
    const silentMs = Math.round(nowMs - (this.#lastStepMs ?? nowMs));
    this.#lastStepMs = nowMs;
    if (silentMs < sessionMs) return;
    const message =
      'This process stalled (paused, swapped out or busy) for longer than the session timeout. The controller may have fenced it.';
    logger.warn('node-stalled', message, { silentMs, sessionMs });
  }

  #armTimer(): void {
    if (this.#isClosed) return;
    const state = this.#state;
    const intervalMs = Math.min(minTimerMs, state.heartbeatMs, maxHeartbeatIntervalMs(state));
    this.#timer.arm(Math.max(dueAt(state), this.#lastTimerMs + intervalMs));
  }

  #run(effect: MembershipEffect): void {
    const { listener } = this.#options;
    switch (effect.kind) {
      case 'register':
        this.#register(effect.at);
        return;
      case 'heartbeat':
        for (const controller of this.#options.links.nodeIds)
          this.#heartbeat(controller, effect.wantsShutdown);
        return;
      case 'lease':
        return this.#notifyLease(effect.isHeld);
      case 'fenced':
        return listener.onFenced(effect.isFenced);
      case 'registered':
        return listener.onRegistered(effect.brokerEpoch, effect.revision);
      case 'active-controller':
        return listener.onActiveController();
      case 'may-stop':
        return this.#onMayStop?.(effect.forcedBy);
      case 'superseded':
        return listener.onSuperseded();
    }
  }

  /**
   * Every replica checks the lease as it is notified, so a new lease can expire in the middle of
   * the notification. The remaining replicas would then see the grant last and keep it forever, so
   * the expiry is announced again (rule check-lease-after-stall).
   */
  #notifyLease(isHeld: boolean): void {
    const { listener } = this.#options;
    listener.onLease(isHeld);
    if (isHeld && !this.#state.isLeaseHeld) listener.onLease(false);
  }

  #register(controller: NodeId): void {
    const { links, registration, sessionMs, logger, listener } = this.#options;
    const register = async (): Promise<void> => {
      this.#registration ??= registration();
      const { brokerEpoch, revision } = await links.call(
        controller,
        controlMethods.register,
        this.#registration,
        sessionMs,
      );
      this.#grantedEpoch = brokerEpoch;
      await listener.onGranted(brokerEpoch);
      this.#step({ kind: 'registered', from: controller, brokerEpoch, revision });
    };
    register().catch((caught: unknown) => {
      const error = HighwaterError.from(caught);
      const { code, message } = error;
      // Only the active controller's answer tells the level. This broker's own image may be behind.
      const level = Number(error.details['featureLevel']);
      if (isRetiredLevel(level))
        return this.#options.onFailure(retiredLevelError('the cluster', level));
      // Registration is retried continuously, so warn only when the reason changes.
      const isNewReason = !isTransient(error) && this.#rejection?.code !== code;
      if (isTransient(error)) listener.onActiveNotFound();
      else this.#rejection = error;
      logger[isNewReason ? 'warn' : 'debug'](
        'registration-failed',
        'Could not register with a controller; retrying.',
        { controller, code, message },
      );
      this.#step({
        kind: 'registration-failed',
        from: controller,
        superseded: code === 'STALE_BROKER_EPOCH',
      });
    });
  }

  #heartbeat(controller: NodeId, wantsShutdown: boolean): void {
    const { links, clock, nodeId, sessionMs, disk } = this.#options;
    const { brokerEpoch } = this.#state;
    if (brokerEpoch === undefined) return;
    const sentMs = clock.now();
    const flushMs = disk.flushLatency.currentMs;
    const message = {
      nodeId,
      brokerEpoch,
      revision: this.#options.appliedRevision(),
      wantsShutdown,
      storageStamp: this.#options.storageStamp(),
      diskFailing: disk.isStalled,
      diskFull: disk.space.isOutOfSpace,
      flushMs:
        flushMs === undefined ? undefined : Math.min(Math.round(flushMs), maxReportedFlushMs),
      // Some network file systems claim more bytes than the message can hold.
      diskFreeBytes: Math.min(Math.floor(disk.space.freeBytes), Number.MAX_SAFE_INTEGER),
      diskTotalBytes: Math.min(Math.floor(disk.space.totalBytes), Number.MAX_SAFE_INTEGER),
    };
    links.call(controller, controlMethods.heartbeat, message, sessionMs).then(
      (response) => this.#onHeartbeatResponse(controller, sentMs, response),
      (caught: unknown) => {
        if (HighwaterError.from(caught).code === 'STALE_BROKER_EPOCH')
          this.#step({ kind: 'superseded' });
      },
    );
  }

  #onHeartbeatResponse(from: NodeId, sentMs: number, response: HeartbeatResponse): void {
    const { listener, clock } = this.#options;
    const { isActive, revision, nextStorageStamp, wallMs } = response;
    listener.onTime({ from, wallMs, requestedMs: sentMs });
    if (isActive) listener.onCommitted(revision);
    if (isActive && nextStorageStamp > 0) listener.onStorageStamp(nextStorageStamp);
    this.#step({ kind: 'heartbeat-response', from, sentMs, nowMs: clock.now(), response });
    // During a quorum election any controller counts, since it needs to know which voter is slow.
    if (!this.#isClosed && from === (this.#state.active ?? from)) listener.onDiskAdvice(response);
  }
}

/** The node still closes its logs cleanly, so no other log line reveals these cases. */
function logIncompleteShutdown(
  logger: Logger,
  reason: ForcedStopReason | undefined,
  shutdownMs: number,
): void {
  const consequence =
    'Partitions that it still leads are unavailable until new leaders are elected.';
  if (reason === 'timeout') {
    const message = `This broker's controlled shutdown did not finish within shutdown-ms. ${consequence}`;
    logger.warn('shutdown-timed-out', message, { shutdownMs });
  } else if (reason === 'no-controller') {
    // Not a warning: this is normal for the last nodes when a whole cluster is stopped.
    const message = `This broker is shutting down without contact to an active controller. ${consequence}`;
    logger.info('shutdown-without-controller', message);
  }
}
