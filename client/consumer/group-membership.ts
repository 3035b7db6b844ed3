/**
 * One member of a group: its stream to the coordinator, heartbeats on it, and what it is told to hold.
 * The heartbeat has a timer of its own: how long a handler takes says nothing about the member's life.
 *
 * Invariants: (1) the member id and what is held survive a change of the coordinator, so a failover moves
 * nothing; (2) once the coordinator may have given the member up, which is a session after the last
 * heartbeat that it is known to have heard, the member holds nothing any more and joins again. Such a
 * coordinator may have kept it all the same, if it stood still itself, and then would tell it nothing anew.
 * One that saw the stream close gives a member that is not static up sooner: only its commits are fenced then.
 */
import {
  type Assignment,
  type CoordinatorMessage,
  groupService,
  type MemberMessage,
  type TopicPartitions,
} from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import type { RpcChannel } from '../../proto/runtime/rpc.ts';
import type { ClientContext } from '../client-context.ts';
import { sleep } from '../waiting.ts';
import type { ConsumerSettings } from './consumer-options.ts';
import type { CoordinatorClient } from './group-line.ts';
import { isPassing, leaveGroup, type MemberLine } from './leave-group.ts';

export interface MembershipListener {
  onAssignment(assignment: Assignment): void;
  /** The session is over: whatever was held may be somebody else's. */
  onLost(): void;
  /** The stream broke; the member is looking for the coordinator. */
  onDisconnected(error: HighwaterError | undefined): void;
  /** A coordinator has taken the member in again. */
  onReconnected(): void;
  /** The group will not have this member: the consumer ends with this error. */
  onRefused(error: HighwaterError): void;
  /** What is held at present, as it is told after each change. */
  held(): readonly TopicPartitions[];
}

const backoff = { minMs: 20, maxMs: 500 };
const heartbeatMsMax = 1_000;
/** A coordinator that has not answered a heartbeat by then is left; on a slow link it is given longer. */
const answerMs = { min: 2_500, max: 20_000 };

export class GroupMembership {
  readonly member: string;
  readonly #parts: ClientContext;
  readonly #settings: ConsumerSettings;
  readonly #line: CoordinatorClient;
  readonly #listener: MembershipListener;
  readonly #signal: AbortSignal;
  #generation = 0;
  #open: MemberLine | undefined;
  #heartbeat: Timer | undefined;
  /** When the heartbeats that are not answered were sent, oldest first. */
  #unanswered: number[] = [];
  #answerMs = answerMs.min;
  /** When the last message was sent that the coordinator is known to have heard. */
  #provenMs: number;
  #isTelling = false;
  #isAlive = false;
  /** What the listener was told last, until it is told that this is over. */
  #disconnected: { readonly error: HighwaterError | undefined } | undefined;
  #isLeaving = false;

  constructor(
    parts: ClientContext,
    settings: ConsumerSettings,
    line: CoordinatorClient,
    { listener, signal }: { listener: MembershipListener; signal: AbortSignal },
  ) {
    this.#parts = parts;
    this.#settings = settings;
    this.#line = line;
    this.#listener = listener;
    this.#signal = signal;
    this.member = parts.runtime.random.uuid();
    this.#provenMs = parts.runtime.clock.now();
  }

  /** The latest that this member was told of. */
  get generation(): number {
    return this.#generation;
  }

  /** Joins, and joins again whenever the stream breaks, until it is told to leave. */
  async run(): Promise<void> {
    for (let failures = 0; !this.#isEnding; ) {
      try {
        const channel = await this.#line.coordinator();
        if (this.#isEnding) return;
        const isJoined = await this.#follow(channel);
        failures = isJoined ? 0 : failures + 1;
      } catch (caught) {
        failures++;
        const error = HighwaterError.from(caught);
        if (this.#isEnding) return;
        if (!error.retriable && error.code !== 'CLOSED' && error.code !== 'OUTCOME_UNKNOWN') {
          this.#refuse(error);
          return;
        }
      }
      this.checkSession();
      const { clock, random } = this.#parts.runtime;
      if (!this.#isEnding && failures > 0)
        await sleep(clock, backoffDelayMs(random, failures, backoff), this.#signal).catch(
          () => undefined,
        );
    }
  }

  /**
   * Tells the coordinator what is held: what it had asked for and is not among it is free. Once for all that
   * changes in one turn, since it names everything, and each time the coordinator writes as much.
   */
  tellHeld(): void {
    if (this.#isTelling) return;
    this.#isTelling = true;
    this.#parts.runtime.clock.soon(() => {
      this.#isTelling = false;
      const value = { generation: this.#generation, partitions: this.#listener.held() };
      this.#open?.stream?.send({ message: { kind: 'owned', value } });
    });
  }

  /** Leaves for good; a static member only falls silent, since it may come back. */
  async leave(deadlineMs: number): Promise<void> {
    this.#isLeaving = true;
    this.#heartbeat?.cancel();
    const line = { open: this.#open, line: this.#line, signal: this.#signal };
    const hello = this.#generation === 0 ? undefined : this.#hello();
    if (this.#settings.instance === '')
      await leaveGroup(this.#parts, { ...line, hello, deadlineMs });
    this.#open?.stream?.cancel();
  }

  get #isEnding(): boolean {
    return this.#isLeaving || this.#signal.aborted;
  }

  /** One stream from its hello to its end; true if the coordinator took the member in. */
  #follow(channel: RpcChannel): Promise<boolean> {
    return new Promise((resolve) => {
      let isJoined = false;
      const helloMs = this.#parts.runtime.clock.now();
      let hasClosed = (_error: HighwaterError | undefined): void => undefined;
      const open: MemberLine = {
        channel,
        stream: undefined,
        closed: new Promise((closed) => {
          hasClosed = closed;
        }),
      };
      this.#open = open;
      this.#unanswered = [];
      open.stream = channel.stream(
        groupService.join,
        {
          onMessage: (message) => {
            // Whatever comes back proves that the hello was heard.
            if (!isJoined) this.#provenMs = Math.max(this.#provenMs, helloMs);
            isJoined = true;
            this.#reconnected();
            this.#onMessage(message);
          },
          onClose: (error) => {
            if (this.#open === open) this.#open = undefined;
            this.#heartbeat?.cancel();
            hasClosed(error);
            this.#onClose(channel, error);
            resolve(isJoined);
          },
        },
        { headers: this.#parts.channels.headers },
      );
      open.stream.send(this.#hello());
      if (this.#generation > 0) this.tellHeld();
      this.#beat(open, helloMs);
    });
  }

  #hello(): MemberMessage {
    const { group, topics, topicPattern, instance, assignor, sessionTimeoutMs } = this.#settings;
    const { member } = this;
    const clientHost = this.#parts.channels.headers['highwater-client'] ?? '';
    const hello = { group, member, instance, topics, topicPattern, assignor, clientHost };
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

  /** Sends a heartbeat and arms the next; a coordinator that does not answer is left. */
  #beat(open: MemberLine, dueMs: number): void {
    if (this.#open !== open || this.#isEnding) return;
    const { clock } = this.#parts.runtime;
    const nowMs = clock.now();
    if (this.checkSession(nowMs)) return;
    const oldest = this.#unanswered[0];
    // A beat that is late comes before what was received while this process stood still.
    if (oldest !== undefined && dueMs - oldest > this.#answerMs) {
      this.#answerMs = Math.min(2 * this.#answerMs, answerMs.max);
      this.#line.lost(open.channel);
      return;
    }
    this.#unanswered.push(nowMs);
    open.stream?.send({ message: { kind: 'heartbeat', value: {} } });
    const everyMs = Math.min(heartbeatMsMax, this.#settings.sessionTimeoutMs / 4);
    this.#heartbeat = clock.after(everyMs, () => this.#beat(open, nowMs + everyMs));
  }

  #onMessage({ message }: CoordinatorMessage): void {
    if (message?.kind === 'heartbeat') {
      const sentMs = this.#unanswered.shift();
      if (sentMs === undefined) return;
      this.#provenMs = Math.max(this.#provenMs, sentMs);
      const tookMs = this.#parts.runtime.clock.now() - sentMs;
      this.#answerMs = Math.max(answerMs.min, Math.min(2 * tookMs, answerMs.max));
      return;
    }
    if (message?.kind !== 'assignment') return;
    this.#isAlive = true;
    this.#generation = Math.max(this.#generation, message.value.generation);
    this.#listener.onAssignment(message.value);
  }

  #onClose(channel: RpcChannel, error: HighwaterError | undefined): void {
    if (this.#isEnding) return;
    this.checkSession();
    if (error?.code === 'UNKNOWN_MEMBER') {
      this.#lose();
      // Another process has the instance name: two would take it from each other for ever.
      if (error.facts['replaced'] === 'true') this.#refuse(error);
      return;
    }
    if (error !== undefined && !isPassing(error)) {
      this.#refuse(error);
      return;
    }
    this.#line.lost(channel, error);
    if (!this.#isAlive) return;
    // A channel that was dropped here, as one that fell silent, says CLOSED.
    const why = error && this.#parts.channels.toCallerError(channel.address, error);
    // Each refused try to join again ends here, twice a second.
    if (this.#disconnected !== undefined && this.#disconnected.error?.code === why?.code) return;
    this.#disconnected = { error: why };
    this.#listener.onDisconnected(why);
  }

  #reconnected(): void {
    if (this.#disconnected === undefined) return;
    this.#disconnected = undefined;
    this.#listener.onReconnected();
  }

  #refuse(error: HighwaterError): void {
    this.#lose();
    this.#isLeaving = true;
    this.#listener.onRefused(error);
  }

  /**
   * Gives up what is held if the session may be over: before anything more is handed out. A stream that
   * is open all the same is left, for only a member that joins is told what it is to hold. True if so.
   */
  checkSession(nowMs: number = this.#parts.runtime.clock.now()): boolean {
    if (!this.#isAlive || nowMs - this.#provenMs < this.#settings.sessionTimeoutMs) return false;
    this.#lose();
    if (this.#open !== undefined) this.#line.lost(this.#open.channel);
    return true;
  }

  #lose(): void {
    if (!this.#isAlive) return;
    this.#isAlive = false;
    this.#listener.onLost();
  }
}
