/**
 * Keeps a member in its group: joins, sends heartbeats, receives assignments and leaves. Heartbeats
 * run on their own timer, independently of record handling.
 *
 * Invariants:
 * 1. The member ID and its partitions survive a coordinator failover, which causes no rebalance.
 * 2. One session timeout after the last acknowledged heartbeat was sent, the member gives up its
 *    partitions and rejoins. It must rejoin explicitly: a stalled coordinator may have kept the
 *    member, and would not resend the assignment.
 *
 * A coordinator that sees the stream close removes a dynamic member sooner than that. In the
 * meantime, only the member's commits are fenced.
 */
import {
  type Assignment,
  type CoordinatorMessage,
  groupService,
  type MemberMessage,
  type TopicPartitions,
} from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { RoundTripEstimate } from '../../proto/model/network/round-trip.ts';
import { Backoff } from '../../proto/runtime/backoff.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import { type FailedAttempts, retry } from '../../proto/runtime/retry.ts';
import type { RpcChannel, RpcHeaders, RpcStream } from '../../proto/runtime/rpc.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import type { ClientContext } from '../context/client-context.ts';
import type { GroupCoordinatorClient } from '../context/group-coordinator-client.ts';
import { isTransient } from '../errors.ts';
import type { ConsumerSettings } from './consumer-options.ts';

interface MembershipListener {
  onAssignment(assignment: Assignment): void;
  /** The session ended, so other members may own this member's partitions. */
  onLost(): void;
  /** The stream broke; the member is looking for the coordinator. */
  onDisconnected(error: HighwaterError | undefined): void;
  /** The member has rejoined. */
  onReconnected(): void;
  /** The coordinator rejected the member permanently, which ends the consumer. */
  onFatalError(error: HighwaterError): void;
  /** The partitions to report to the coordinator as owned. */
  ownedPartitions(): readonly TopicPartitions[];
}

const backoff = { minMs: 20, maxMs: 500 };
const maxHeartbeatIntervalMs = 1_000;
/** Limits of the adaptive heartbeat timeout, after which the coordinator is rediscovered. */
const heartbeatTimeoutMs = { min: 2_500, max: 20_000 };
const leaveMessage: MemberMessage = { message: { kind: 'leave', value: {} } };
/**
 * The minimum time allowed for each step of leaving, even past the close deadline. The first step is
 * one round trip on an open stream, and attempts at a successor each get longer.
 */
const leaveTimeoutMs = 1_000;

interface MemberConnection {
  readonly channel: RpcChannel;
  stream: RpcStream<MemberMessage> | undefined;
  /** Resolves when the stream ends, with its error if it failed. */
  readonly closed: Promise<HighwaterError | undefined>;
}

export class GroupMembership {
  readonly memberId: string;
  readonly #context: ClientContext;
  readonly #settings: ConsumerSettings;
  readonly #coordinator: GroupCoordinatorClient;
  readonly #listener: MembershipListener;
  readonly #signal: AbortSignal;
  #generation = 0;
  #connection: MemberConnection | undefined;
  #heartbeatTimer: Timer | undefined;
  /** Send times of the unacknowledged heartbeats, oldest first. */
  #pendingHeartbeats: number[] = [];
  #heartbeatTimeoutMs = heartbeatTimeoutMs.min;
  /** Tells the coordinator how long to wait for this member if its connection is reset. */
  readonly #roundTrip = new RoundTripEstimate();
  /** Send time of the last message that the coordinator is known to have received. */
  #sessionRenewedMs: number;
  /**
   * Reports the owned partitions, which confirms any revocations. At most once per tick, because
   * each report is complete and the coordinator persists it.
   */
  readonly reportOwned: () => void;
  #hasSession = false;
  /** The last disconnection reported to the listener, until the member rejoins. */
  #disconnected: { readonly error: HighwaterError | undefined } | undefined;
  #isLeaving = false;
  #lastError: HighwaterError | undefined;

  constructor(
    context: ClientContext,
    settings: ConsumerSettings,
    coordinator: GroupCoordinatorClient,
    { listener, signal }: { listener: MembershipListener; signal: AbortSignal },
  ) {
    this.#context = context;
    this.#settings = settings;
    this.#coordinator = coordinator;
    this.#listener = listener;
    this.#signal = signal;
    this.memberId = context.runtime.random.uuid();
    this.#sessionRenewedMs = context.runtime.clock.now();
    this.reportOwned = oncePerTick(context.runtime.clock, () => {
      const value = { generation: this.#generation, partitions: this.#listener.ownedPartitions() };
      this.#connection?.stream?.send({ message: { kind: 'owned', value } });
    });
  }

  /** The latest group generation that this member has received. */
  get generation(): number {
    return this.#generation;
  }

  /** False before the first assignment, and while looking for the coordinator. */
  get isJoined(): boolean {
    return this.#hasSession && this.#disconnected === undefined;
  }

  /** Why the last lookup or stream failed. */
  get lastError(): HighwaterError | undefined {
    return this.#lastError;
  }

  /** Joins the group, and rejoins whenever the stream ends, until `leave` or a fatal error. */
  async run(): Promise<void> {
    const { clock, random } = this.#context.runtime;
    const rejoinBackoff = new Backoff(backoff, random);
    while (!this.#isEnding) {
      let isJoined = false;
      try {
        const channel = await this.#coordinator.connect();
        if (this.#isEnding) return;
        isJoined = await this.#runStream(channel);
      } catch (caught) {
        const error = HighwaterError.from(caught);
        this.#lastError = error;
        if (this.#isEnding) return;
        if (!error.retriable && error.code !== 'CLOSED' && error.code !== 'OUTCOME_UNKNOWN') {
          this.#failPermanently(error);
          return;
        }
      }
      this.checkSession();
      if (isJoined) rejoinBackoff.reset();
      else if (!this.#isEnding)
        await sleep(clock, rejoinBackoff.nextDelayMs(), this.#signal).catch(() => undefined);
    }
  }

  /** Leaves the group. A static member only disconnects, so that it can resume after a restart. */
  async leave(deadlineMs: number): Promise<void> {
    this.#isLeaving = true;
    this.#heartbeatTimer?.cancel();
    if (this.#settings.instanceId === '') await this.#sendLeave(deadlineMs);
    this.#connection?.stream?.cancel();
  }

  /**
   * If the coordinator has just failed, leaves at its successor. That one would otherwise reserve
   * the member's partitions until the session times out.
   */
  async #sendLeave(deadlineMs: number): Promise<void> {
    const connection = this.#connection;
    const hello = this.#generation === 0 ? undefined : this.#hello();
    if (connection !== undefined) {
      connection.stream?.send(leaveMessage);
      const error = await Promise.race([connection.closed, this.#leaveTimeout(leaveTimeoutMs)]);
      if (error === undefined || !isTransient(error)) return;
      this.#coordinator.invalidate(connection.channel, error);
    }
    // A member that never joined is unknown to the successor.
    if (hello === undefined) return;
    const timeoutMs = Math.max(leaveTimeoutMs, deadlineMs - this.#context.runtime.clock.now());
    await Promise.race([this.#leaveAtSuccessor(hello), this.#leaveTimeout(timeoutMs)]);
  }

  async #leaveAtSuccessor(hello: MemberMessage): Promise<void> {
    const { channels, runtime } = this.#context;
    const { clock, random } = runtime;
    const signal = this.#signal;
    if (signal.aborted) return;
    const attempt = async (failed: FailedAttempts): Promise<void> => {
      const channel = await this.#coordinator.connect();
      const error = await Promise.race([
        leaveOnNewStream(channel, hello, channels.headers),
        this.#leaveTimeout((failed.count + 1) * leaveTimeoutMs),
      ]);
      if (error === undefined || !isTransient(error)) return;
      this.#coordinator.invalidate(channel, error);
      throw error;
    };
    const policy = { clock, random, deadlineMs: Infinity, signal, backoff };
    // A member that fails to leave is removed when its session expires.
    await retry(attempt, { ...policy, isRetriable: isTransient }).catch(() => undefined);
  }

  /** Resolves to a retriable error after `ms`, or sooner if the consumer is closed. */
  async #leaveTimeout(ms: number): Promise<HighwaterError> {
    await sleep(this.#context.runtime.clock, ms, this.#signal).catch(() => undefined);
    return new HighwaterError(
      'DEADLINE_EXCEEDED',
      `the coordinator did not confirm the leave request within ${ms} ms`,
    );
  }

  get #isEnding(): boolean {
    return this.#isLeaving || this.#signal.aborted;
  }

  /** Runs one stream until it ends. Resolves to true if the coordinator accepted the member. */
  #runStream(channel: RpcChannel): Promise<boolean> {
    return new Promise((resolve) => {
      let isJoined = false;
      const helloMs = this.#context.runtime.clock.now();
      let resolveClosed = (_error: HighwaterError | undefined): void => undefined;
      const connection: MemberConnection = {
        channel,
        stream: undefined,
        closed: new Promise((closed) => {
          resolveClosed = closed;
        }),
      };
      this.#connection = connection;
      this.#pendingHeartbeats = [];
      connection.stream = channel.stream(
        groupService.join,
        {
          onMessage: (message) => {
            // Any response proves that the hello was received.
            if (!isJoined) this.#sessionRenewedMs = Math.max(this.#sessionRenewedMs, helloMs);
            isJoined = true;
            this.#reconnected();
            this.#onMessage(message);
          },
          onClose: (error) => {
            if (this.#connection === connection) this.#connection = undefined;
            this.#heartbeatTimer?.cancel();
            resolveClosed(error);
            this.#onClose(channel, error);
            resolve(isJoined);
          },
        },
        { headers: this.#context.channels.headers },
      );
      connection.stream.send(this.#hello());
      if (this.#generation > 0) this.reportOwned();
      this.#sendHeartbeat(connection, helloMs);
    });
  }

  #hello(): MemberMessage {
    const { group, topics, topicPattern, instanceId, assignor, sessionTimeoutMs } = this.#settings;
    const { memberId } = this;
    const clientId = this.#context.channels.headers['highwater-client'] ?? '';
    const hello = { group, memberId, instanceId, topics, topicPattern, assignor, clientId };
    return {
      message: {
        kind: 'hello',
        value: {
          ...hello,
          sessionTimeoutMs: Math.round(sessionTimeoutMs),
          generation: this.#generation,
        },
      },
    };
  }

  /**
   * Sends a heartbeat and schedules the next, or drops a coordinator that has stopped responding.
   */
  #sendHeartbeat(connection: MemberConnection, dueMs: number): void {
    if (this.#connection !== connection || this.#isEnding) return;
    const { clock } = this.#context.runtime;
    const nowMs = clock.now();
    if (this.checkSession(nowMs)) return;
    const oldest = this.#pendingHeartbeats[0];
    // Use the scheduled time: after a stall, this timer fires before pending responses are read.
    if (oldest !== undefined && dueMs - oldest > this.#heartbeatTimeoutMs) {
      this.#heartbeatTimeoutMs = Math.min(2 * this.#heartbeatTimeoutMs, heartbeatTimeoutMs.max);
      this.#coordinator.invalidate(connection.channel);
      return;
    }
    this.#pendingHeartbeats.push(nowMs);
    const roundTripMs = Math.floor(this.#roundTrip.ms);
    connection.stream?.send({ message: { kind: 'heartbeat', value: { roundTripMs } } });
    const everyMs = Math.min(maxHeartbeatIntervalMs, this.#settings.sessionTimeoutMs / 4);
    this.#heartbeatTimer = clock.after(everyMs, () =>
      this.#sendHeartbeat(connection, nowMs + everyMs),
    );
  }

  #onMessage({ message }: CoordinatorMessage): void {
    if (message?.kind === 'heartbeat') {
      const sentMs = this.#pendingHeartbeats.shift();
      if (sentMs === undefined) return;
      this.#sessionRenewedMs = Math.max(this.#sessionRenewedMs, sentMs);
      const tookMs = this.#context.runtime.clock.now() - sentMs;
      this.#roundTrip.add(tookMs);
      this.#heartbeatTimeoutMs = Math.max(
        heartbeatTimeoutMs.min,
        Math.min(2 * tookMs, heartbeatTimeoutMs.max),
      );
      return;
    }
    if (message?.kind !== 'assignment') return;
    this.#hasSession = true;
    this.#generation = Math.max(this.#generation, message.value.generation);
    this.#listener.onAssignment(message.value);
  }

  #onClose(channel: RpcChannel, error: HighwaterError | undefined): void {
    if (this.#isEnding) return;
    this.checkSession();
    if (error?.code === 'UNKNOWN_MEMBER') {
      this.#endSession();
      // Another process took this instance ID. Rejoining would make the two evict each other
      // forever.
      if (error.details['replaced'] === 'true') this.#failPermanently(error);
      return;
    }
    if (error !== undefined && !isTransient(error)) {
      this.#failPermanently(error);
      return;
    }
    this.#coordinator.invalidate(channel, error);
    // A channel that this client dropped reports CLOSED, which would mislead the user.
    const reason = error && this.#context.channels.toCallerError(channel.address, error);
    this.#lastError = reason;
    if (!this.#hasSession) return;
    // Every failed rejoin ends here, so report only changes.
    if (this.#disconnected !== undefined && this.#disconnected.error?.code === reason?.code) return;
    this.#disconnected = { error: reason };
    this.#listener.onDisconnected(reason);
  }

  #reconnected(): void {
    if (this.#disconnected === undefined) return;
    this.#disconnected = undefined;
    this.#listener.onReconnected();
  }

  #failPermanently(error: HighwaterError): void {
    this.#endSession();
    this.#isLeaving = true;
    this.#listener.onFatalError(error);
  }

  /**
   * Gives up all partitions and returns true if the session may have expired. Call it before
   * delivering records. An open stream is dropped, because only a join resends the assignment.
   */
  checkSession(nowMs: number = this.#context.runtime.clock.now()): boolean {
    if (!this.#hasSession || nowMs - this.#sessionRenewedMs < this.#settings.sessionTimeoutMs)
      return false;
    this.#endSession();
    if (this.#connection !== undefined) this.#coordinator.invalidate(this.#connection.channel);
    return true;
  }

  #endSession(): void {
    if (!this.#hasSession) return;
    this.#hasSession = false;
    this.#listener.onLost();
  }
}

/** Resolves with the stream's error, or undefined if the member has left. */
function leaveOnNewStream(
  channel: RpcChannel,
  hello: MemberMessage,
  headers: RpcHeaders,
): Promise<HighwaterError | undefined> {
  return new Promise((resolve) => {
    const handlers = { onMessage: () => undefined, onClose: resolve };
    const stream = channel.stream(groupService.join, handlers, { headers });
    // Every stream must begin with a hello.
    stream.send(hello);
    stream.send(leaveMessage);
  });
}
