/**
 * Runs the membership core: a timer in, registrations and heartbeats out. What the rest of the broker
 * wants to know (its epoch, the lease, who is active) is told through one listener.
 */
import type {
  HeartbeatResponse,
  RegisterBrokerRequest,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import { controlMethods } from '../../proto/link/control-methods.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { BrokerEpoch, Revision, Term } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { DeadlineTimer } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { type ControllerLinks, isTransient } from './controller-links.ts';
import { heartbeatMsMax } from './core/lease.ts';
import {
  dueAt,
  initialMembership,
  type Lacking,
  type MembershipEffect,
  type MembershipInput,
  type MembershipState,
  stepMembership,
} from './core/membership.ts';
import type { MembershipListener } from './membership-listener.ts';
import { tellStoodStill, tellStopLacking } from './membership-log.ts';

export interface MembershipOptions {
  readonly links: ControllerLinks;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  readonly nodeId: NodeId;
  /** What this broker says of itself: asked once, since it may look at every log, and none changes before. */
  readonly registration: () => RegisterBrokerRequest;
  /** Facts that each heartbeat tells. */
  readonly appliedRevision: () => Revision;
  readonly storageStamp: () => number;
  readonly disk: {
    readonly isStalled: boolean;
    readonly space: { readonly isOutOfSpace: boolean };
  };
  readonly listener: MembershipListener;
}

/**
 * Between two ticks, unless the settings want heartbeats more often: controllers that answer at once, and know
 * nothing, are not asked all the time.
 */
const restMsMax = 50;

export class MembershipDriver {
  readonly #options: MembershipOptions;
  readonly #state: MembershipState;
  readonly #timer: DeadlineTimer;
  #tickedMs = Number.NEGATIVE_INFINITY;
  #steppedMs: number | undefined;
  #onMayStop: ((lacking?: Lacking) => void) | undefined;
  /** Said again until a controller takes it. */
  #registration: RegisterBrokerRequest | undefined;
  /** What a controller had against this broker when it asked to be registered last. */
  #refusal: HighwaterError | undefined;
  #grantedEpoch: BrokerEpoch | undefined;
  #isClosed = false;

  constructor(options: MembershipOptions) {
    this.#options = options;
    const { links, sessionMs, heartbeatMs } = options;
    this.#state = initialMembership({ controllers: links.nodeIds, sessionMs, heartbeatMs });
    this.#timer = new DeadlineTimer(options.clock, () => this.#tick());
  }

  get activeController(): NodeId | undefined {
    return this.#state.active;
  }

  get brokerEpoch(): BrokerEpoch | undefined {
    return this.#state.brokerEpoch;
  }

  /** From the controller's answer on, while `brokerEpoch` waits until it is stored. */
  get grantedEpoch(): BrokerEpoch | undefined {
    return this.#grantedEpoch;
  }

  /** Why there is no broker epoch yet. */
  get waitingFor(): string {
    const refused = this.#refusal === undefined ? '' : `: ${this.#refusal.message}`;
    return `not registered with the controllers yet${refused}`;
  }

  /** The quorum's term as the active controller told it last. */
  get term(): Term {
    return this.#state.term;
  }

  get isLeaseHeld(): boolean {
    return this.#state.isLeaseHeld;
  }

  /** When the lease ends by this node's clock, unless it is renewed. */
  get leaseUntilMs(): number {
    return this.#state.leaseUntilMs;
  }

  get isFenced(): boolean {
    return this.#state.isFenced;
  }

  /** It was asked to stop, or has stopped. */
  get isStopping(): boolean {
    return this.#state.phase === 'stopping' || this.#state.phase === 'stopped';
  }

  start(): void {
    this.#options.links.connectAll();
    this.#tick();
  }

  /** The voters of the quorum are others. */
  controllersChanged(): void {
    this.#step({ kind: 'controllers', nodeIds: this.#options.links.nodeIds });
  }

  /** A controller says that it has become the active one. */
  becameActive(controller: NodeId, term: Term): void {
    this.#step({ kind: 'became-active', controller, term });
    this.hurry();
  }

  linkDown(controller: NodeId): void {
    this.#step({ kind: 'link-down', controller });
  }

  /** Notices that the lease has ended, however late the next tick is. Asked for each input of a replica. */
  judgeLease(): void {
    if (!this.#state.isLeaseHeld) return;
    const nowMs = this.#options.clock.now();
    if (nowMs >= this.#state.leaseUntilMs) this.#step({ kind: 'tick', nowMs });
  }

  /** The replicas know the metadata up to there. */
  applied(revision: Revision): void {
    this.#step({ kind: 'applied', revision, nowMs: this.#options.clock.now() });
  }

  /** Heartbeats at once: a controller asked, or something it waits for is done. */
  hurry(): void {
    this.#state.nextHeartbeatMs = 0;
    this.#step({ kind: 'tick', nowMs: this.#options.clock.now() });
  }

  /** Asks for the leaderships to be moved and resolves when they are, or after `graceMs`. */
  async stop(graceMs: number): Promise<void> {
    const { clock, logger } = this.#options;
    const done = new Promise<Lacking | undefined>((resolve) => {
      this.#onMayStop = resolve;
    });
    const timer = clock.after(graceMs, () => this.#step({ kind: 'stop-deadline' }));
    this.#step({ kind: 'stop', nowMs: clock.now() });
    tellStopLacking(logger, await done, graceMs);
    timer.cancel();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
    this.#onMayStop?.();
  }

  #tick(): void {
    const nowMs = this.#options.clock.now();
    this.#tickedMs = nowMs;
    this.#step({ kind: 'tick', nowMs });
  }

  #step(input: MembershipInput): void {
    if (this.#isClosed) return;
    this.#noticeStandstill();
    for (const effect of stepMembership(this.#state, input)) this.#run(effect);
    this.#arm();
  }

  /** Steps are at most a heartbeat apart. Without this line a lost lease reads like a fault of the network. */
  #noticeStandstill(): void {
    const { clock, logger, sessionMs } = this.#options;
    const nowMs = clock.now();
    const silentMs = Math.round(nowMs - (this.#steppedMs ?? nowMs));
    this.#steppedMs = nowMs;
    if (silentMs >= sessionMs) tellStoodStill(logger, silentMs, sessionMs);
  }

  #arm(): void {
    if (this.#isClosed) return;
    const state = this.#state;
    const restMs = Math.min(restMsMax, state.heartbeatMs, heartbeatMsMax(state));
    this.#timer.arm(Math.max(dueAt(state), this.#tickedMs + restMs));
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
        return this.#tellLease(effect.isHeld);
      case 'fenced':
        return listener.onFenced(effect.isFenced);
      case 'registered':
        return listener.onRegistered(effect.brokerEpoch, effect.revision);
      case 'active-controller':
        return listener.onActiveController();
      case 'may-stop':
        return this.#onMayStop?.(effect.lacking);
      case 'superseded':
        return listener.onSuperseded();
    }
  }

  /**
   * Each replica that is told has the lease judged first. Where a grant ends meanwhile, its end is told in the
   * middle of it, and those who hear of the grant after that would keep it for ever (rule B3.14).
   */
  #tellLease(isHeld: boolean): void {
    const { listener } = this.#options;
    listener.onLease(isHeld);
    if (isHeld && !this.#state.isLeaseHeld) listener.onLease(false);
  }

  #register(at: NodeId): void {
    const { links, registration, sessionMs, logger, listener } = this.#options;
    const register = async (): Promise<void> => {
      this.#registration ??= registration();
      const { brokerEpoch, revision } = await links.call(
        at,
        controlMethods.register,
        this.#registration,
        sessionMs,
      );
      this.#grantedEpoch = brokerEpoch;
      await listener.onGranted(brokerEpoch);
      this.#step({ kind: 'registered', from: at, brokerEpoch, revision });
    };
    register().catch((caught: unknown) => {
      const error = HighwaterError.from(caught);
      const { code, message } = error;
      // It is asked again all the time: who waits for this broker is to hear once what is in its way.
      const isNews = !isTransient(error) && this.#refusal?.code !== code;
      if (isTransient(error)) listener.onActiveMissed();
      else this.#refusal = error;
      logger[isNews ? 'warn' : 'debug'](
        'registration-failed',
        'A controller did not register this broker.',
        { controller: at, code, message },
      );
      this.#step({
        kind: 'registration-failed',
        from: at,
        superseded: code === 'STALE_BROKER_EPOCH',
      });
    });
  }

  #heartbeat(at: NodeId, wantsShutdown: boolean): void {
    const { links, clock, nodeId, sessionMs } = this.#options;
    const { brokerEpoch } = this.#state;
    if (brokerEpoch === undefined) return;
    const sentMs = clock.now();
    const message = {
      nodeId,
      brokerEpoch,
      revision: this.#options.appliedRevision(),
      wantsShutdown,
      storageStamp: this.#options.storageStamp(),
      diskFailing: this.#options.disk.isStalled,
      diskFull: this.#options.disk.space.isOutOfSpace,
    };
    links.call(at, controlMethods.heartbeat, message, sessionMs).then(
      (response) => this.#answered(at, sentMs, response),
      (caught: unknown) => {
        if (HighwaterError.from(caught).code === 'STALE_BROKER_EPOCH')
          this.#step({ kind: 'superseded' });
      },
    );
  }

  #answered(from: NodeId, sentMs: number, answer: HeartbeatResponse): void {
    const { listener, clock } = this.#options;
    const { isActive, revision, nextStorageStamp, wallMs } = answer;
    if (wallMs !== undefined) listener.onTime({ from, wallMs, requestedMs: sentMs });
    if (isActive) listener.onCommitted(revision);
    if (isActive && nextStorageStamp > 0) listener.onStorageStamp(nextStorageStamp);
    this.#step({ kind: 'heartbeat-answered', from, sentMs, nowMs: clock.now(), answer });
  }
}
