/**
 * The lifecycle of one peer link: handshake, heartbeats, timeouts and frame dispatch.
 *
 * - Until the peer's hello is accepted, only a hello is read, and only a hello or goodbye is sent.
 * - Every wait has a timeout, so a session with an unresponsive peer always ends.
 * - `onDown` and `onWireClosed` are each called exactly once.
 */

import { invariant } from '../model/invariant.ts';
import { limits } from '../model/limits/limits.ts';
import type { Clock, Timer } from '../runtime/clock.ts';
import type {
  LinkAcceptor,
  LinkCloseReason,
  LinkStream,
  LinkStreamHandlers,
  LinkStreamKind,
  PeerAddress,
  PeerIdentity,
} from '../runtime/link.ts';
import { FrameDecoder, type FrameError, frameType, goodbyeFrame, heartbeatFrame } from './frame.ts';
import {
  encodeHello,
  findMismatch,
  type Hello,
  type HelloMismatch,
  readHello,
  wireVersion,
} from './hello.ts';
import { Outbox } from './outbox.ts';
import { LinkEcho } from './round-trips.ts';
import { StreamTable } from './stream-table.ts';
import type { LinkTimings } from './timings.ts';
import type { Wire, WireCloseReason, WireHandlers } from './wire.ts';

export interface LinkSessionOptions {
  readonly clock: Clock;
  readonly local: PeerIdentity;
  readonly metadataRevision?: (() => number | undefined) | undefined;
  readonly timings: LinkTimings;
  /** The peer of an outbound link, or undefined for an inbound one. */
  readonly dialled: PeerAddress | undefined;
  findAcceptor(kind: LinkStreamKind): LinkAcceptor | undefined;
  onUp(session: LinkSession, peer: PeerIdentity): void;
  /** Called for the handshake, and then a few times a second. */
  onRoundTrip(peer: PeerIdentity, sampleMs: number): void;
  /** The dialled node responded but belongs to a different cluster. */
  onOtherCluster(peer: PeerIdentity): void;
  /** `detail` describes the cause for the log. */
  onDown(session: LinkSession, reason: LinkCloseReason, detail: string): void;
  /** Called along with `onDown`, or later if the connection lingers after a timeout. */
  onWireClosed(session: LinkSession): void;
}

export class LinkSession implements WireHandlers {
  readonly #options: LinkSessionOptions;
  readonly #outbox: Outbox;
  readonly #streams: StreamTable;
  readonly #decoder: FrameDecoder;
  #phase: 'waiting' | 'dialling' | 'handshaking' | 'up' | 'lingering' | 'down' = 'waiting';
  #wire: Wire | undefined;
  #isKnownAddress = true;
  /** The timeout of the current phase, or the heartbeat timer once the link is up. */
  #timer: Timer | undefined;
  #partialHello: Buffer = Buffer.alloc(0);
  /** When this side sent its hello, until the peer's next bytes have completed that round trip. */
  #helloSentAt: number | undefined;
  #lastReceivedAt = 0;
  #lastTimerAt = 0;
  #upSince = 0;
  #peer: PeerIdentity | undefined;

  constructor(options: LinkSessionOptions) {
    this.#options = options;
    const { clock, local, timings } = options;
    const echo = new LinkEcho(timings.heartbeatMs / 2);
    this.#outbox = new Outbox(clock, echo, () =>
      this.fail('local', 'peer link send buffer limit exceeded'),
    );
    this.#streams = new StreamTable({
      clock,
      outbox: this.#outbox,
      isDialler: options.dialled !== undefined,
      local,
      findAcceptor: (kind) => options.findAcceptor(kind),
    });
    this.#decoder = new FrameDecoder({
      onFrame: (type, streamId, header, payload) => {
        if (type === frameType.heartbeat)
          return this.#reportRoundTrip(echo.receive(header, clock.now()));
        if (type === frameType.goodbye)
          return this.fail('silent', 'the peer timed out waiting for data from this node');
        const error = this.#streams.receive(type, streamId, header, payload);
        if (error !== undefined) this.fail('protocol', error);
      },
    });
  }

  get isDown(): boolean {
    return this.#phase === 'lingering' || this.#phase === 'down';
  }

  /** Set once the handshake has completed. */
  get peer(): PeerIdentity | undefined {
    return this.#peer;
  }

  /** The remote address, for logging. */
  get remote(): string {
    return this.#wire?.remote ?? '';
  }

  /** Time since the handshake completed, or undefined if it never did. */
  get upMs(): number | undefined {
    return this.#peer === undefined ? undefined : this.#options.clock.now() - this.#upSince;
  }

  get canOpenStream(): boolean {
    return this.#streams.canOpenStream;
  }

  open(kind: LinkStreamKind, handlers: LinkStreamHandlers): LinkStream {
    return this.#streams.open(kind, handlers);
  }

  /** Attaches a connecting wire. `isKnownAddress` is false for a configured fallback address. */
  attachOutbound(wire: Wire, isKnownAddress: boolean): void {
    this.#wire = wire;
    this.#isKnownAddress = isKnownAddress;
    this.#phase = 'dialling';
    this.#setTimeout(this.#options.timings.dialMs, () =>
      this.fail('unreachable', 'connect timed out'),
    );
  }

  /** Attaches an accepted wire and waits for the peer's hello. */
  attachInbound(wire: Wire): void {
    this.#wire = wire;
    this.#awaitHello();
  }

  onOpen(): void {
    this.#awaitHello();
    invariant(this.#options.dialled !== undefined, 'onOpen was called for an inbound connection');
    this.#sendHello(this.#options.dialled.nodeId);
  }

  onBytes(chunk: Buffer): void {
    if (this.#phase === 'handshaking') this.#receiveHello(chunk);
    else if (this.#phase === 'up') {
      // The dialling side opens a stream as soon as it has our hello, so these bytes end a round trip.
      this.#timeHandshake();
      this.#afterRead(this.#decoder.push(chunk));
    }
  }

  space(): Buffer | undefined {
    return this.#phase === 'up' ? this.#decoder.space() : undefined;
  }

  onFilled(count: number): void {
    if (this.#phase !== 'up') return;
    this.#afterRead(this.#decoder.filled(count));
  }

  onClose(reason: WireCloseReason, detail = 'connection closed'): void {
    // A refused connection shows that the peer is down only if the address is known to be its own.
    this.fail(reason === 'refused' && !this.#isKnownAddress ? 'unreachable' : reason, detail);
  }

  /** Ends the link and closes the wire after `lingerMs`. A second call closes a lingering wire. */
  fail(reason: LinkCloseReason, detail: string, lingerMs = 0): void {
    if (this.#phase === 'down') return;
    if (this.#phase === 'lingering') return this.#closeWire('silent');
    this.#phase = 'down';
    this.#decoder.stop();
    this.#outbox.stop();
    this.#streams.end(reason);
    if (lingerMs > 0) {
      this.#phase = 'lingering';
      // Let the peer close first. Closing here could reset the connection and lose the goodbye.
      this.#wire?.write([goodbyeFrame], () => {});
      this.#setTimeout(lingerMs, () => this.#closeWire(reason));
    } else this.#closeWire(reason);
    this.#options.onDown(this, reason, detail);
  }

  #closeWire(reason: LinkCloseReason): void {
    this.#phase = 'down';
    this.#timer?.cancel();
    // Flush before closing: after a mismatch, the peer still needs to read our hello.
    if (reason === 'mismatch' || reason === 'local') this.#wire?.end();
    else this.#wire?.destroy();
    this.#options.onWireClosed(this);
  }

  #awaitHello(): void {
    this.#phase = 'handshaking';
    const { dialled, timings } = this.#options;
    const reason = dialled === undefined ? 'protocol' : 'unreachable';
    // A dialled peer may have accepted our hello and consider the link up, so it needs a goodbye.
    const lingerMs = dialled === undefined ? 0 : timings.hangUpMs - timings.helloMs;
    this.#setTimeout(timings.helloMs, () => this.fail(reason, 'handshake timed out', lingerMs));
  }

  #sendHello(recipient: Hello['recipient']): void {
    const { local, metadataRevision } = this.#options;
    const identity = { ...local, metadataRevision: metadataRevision?.() };
    const hello = { identity, recipient, streamCreditBytes: limits.linkStreamCreditBytes };
    this.#helloSentAt = this.#options.clock.now();
    this.#wire?.write([encodeHello(hello)], () => {});
  }

  #timeHandshake(): void {
    if (this.#helloSentAt === undefined) return;
    this.#reportRoundTrip(this.#options.clock.now() - this.#helloSentAt);
    this.#helloSentAt = undefined;
  }

  #reportRoundTrip(sampleMs: number | undefined): void {
    if (sampleMs !== undefined && this.#peer !== undefined)
      this.#options.onRoundTrip(this.#peer, sampleMs);
  }

  #receiveHello(chunk: Buffer): void {
    this.#partialHello = Buffer.concat([this.#partialHello, chunk]);
    const result = readHello(this.#partialHello);
    switch (result.kind) {
      case 'incomplete':
        return;
      case 'not-a-link':
        this.fail(
          'protocol',
          `not the peer link protocol; received: ${printable(this.#partialHello)}`,
        );
        return;
      case 'malformed':
        this.fail('protocol', 'the peer sent a malformed hello in the handshake');
        return;
      case 'other-version':
        // Every version can read the preface, so the peer will detect the mismatch too.
        if (this.#options.dialled === undefined) this.#sendHello(this.#options.local.nodeId);
        this.fail(
          'mismatch',
          `the peer uses wire version ${result.version}, but this node uses ${wireVersion}; run the same version of Highwater on both`,
        );
        return;
      case 'hello':
        this.#completeHandshake(result.hello, this.#partialHello.subarray(result.used));
    }
  }

  #completeHandshake(hello: Hello, rest: Buffer): void {
    const { local, dialled } = this.#options;
    const peer = hello.identity;
    if (dialled === undefined) this.#sendHello(peer.nodeId);
    const mismatch = findMismatch(local, hello, dialled?.nodeId);
    if (mismatch === 'cluster ID mismatch' && peer.nodeId === dialled?.nodeId)
      this.#options.onOtherCluster(peer);
    if (mismatch !== undefined) {
      this.fail('mismatch', `${mismatch}: ${describeMismatch(mismatch, hello, this.#options)}`);
      return;
    }
    this.#partialHello = Buffer.alloc(0);
    this.#peer = peer;
    if (dialled !== undefined) this.#timeHandshake();
    this.#wire?.onIdentified?.(`node ${peer.nodeId}`);
    this.#phase = 'up';
    this.#upSince = this.#lastReceivedAt = this.#lastTimerAt = this.#options.clock.now();
    this.#timer?.cancel();
    this.#scheduleHeartbeat();
    this.#options.onUp(this, peer);
    this.#streams.start(peer, hello.streamCreditBytes);
    if (this.#wire !== undefined) this.#outbox.start(this.#wire);
    if (rest.length > 0) this.#afterRead(this.#decoder.push(rest));
  }

  #afterRead(error: FrameError | undefined): void {
    this.#lastReceivedAt = this.#options.clock.now();
    if (error !== undefined) this.fail('protocol', `invalid frame: ${error}`);
  }

  #scheduleHeartbeat(): void {
    const { clock, timings } = this.#options;
    // Align the heartbeats of all links, so that an idle process wakes up once per interval.
    const waitMs = timings.heartbeatMs - (clock.now() % timings.heartbeatMs);
    this.#timer = clock.after(waitMs, () => {
      const now = clock.now();
      // This process was paused and may have unread data, so do not blame the peer.
      if (now - this.#lastTimerAt > 2 * timings.heartbeatMs) this.#lastReceivedAt = now;
      this.#lastTimerAt = now;
      const silenceMs = now - this.#lastReceivedAt;
      if (silenceMs >= timings.silentMs) {
        const detail = `no data received for ${Math.round(silenceMs)} ms`;
        this.fail('silent', detail, timings.hangUpMs - silenceMs);
        return;
      }
      const hasSentRecently = now - this.#outbox.writtenAtMs < timings.heartbeatMs / 2;
      if (!hasSentRecently) this.#outbox.sendLinkFrame(heartbeatFrame);
      this.#scheduleHeartbeat();
    });
  }

  #setTimeout(ms: number, onTimeout: () => void): void {
    this.#timer?.cancel();
    this.#timer = this.#options.clock.after(ms, onTimeout);
  }
}

/** Names both sides of a mismatch, so that the log points to the wrong directory or address. */
function describeMismatch(
  mismatch: HelloMismatch,
  { identity: peer, recipient }: Hello,
  { local, dialled }: LinkSessionOptions,
): string {
  const node = `node ${peer.nodeId}`;
  if (mismatch === 'cluster ID mismatch')
    return `${node} belongs to cluster ${peer.clusterId}, but this node's data directory belongs to ${local.clusterId}`;
  if (mismatch === 'no common feature level')
    return `${node} supports ${peer.minFeatureLevel}..${peer.maxFeatureLevel}, but this node supports ${local.minFeatureLevel}..${local.maxFeatureLevel}`;
  return dialled === undefined || dialled.nodeId === peer.nodeId
    ? `${node} expected node ${recipient} at this address, but this is node ${local.nodeId}`
    : `expected node ${dialled.nodeId} at that address, but found ${node}`;
}

/** Renders the first bytes for the log, with dots for unprintable characters. */
function printable(bytes: Buffer): string {
  return bytes.toString('latin1', 0, 24).replaceAll(/[^ -~]/g, '.');
}
