/**
 * One link from its first byte to its end: hello, heartbeats, silence, and the frames in between.
 *
 * Invariants: (1) nothing but a hello is read before the peer is known and fits, and nothing else is
 * sent but a goodbye; (2) every wait has a limit, so a session always comes to an end or is heard from;
 * (3) `onDown` and `onHungUp` are called once each.
 */
import { invariant } from '../model/invariant.ts';
import { limits } from '../model/limits.ts';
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
import { frameType, goodbyeFrame, heartbeatFrame } from './frame.ts';
import { FrameDecoder, type FrameFault } from './frame-decoder.ts';
import { encodeHello, findMismatch, type Hello, type HelloMismatch, readHello } from './hello.ts';
import { Outbox } from './outbox.ts';
import { StreamTable } from './stream-table.ts';
import type { LinkTimings } from './timings.ts';
import type { Wire, WireCloseReason, WireHandlers } from './wire.ts';

export interface LinkSessionOptions {
  readonly clock: Clock;
  readonly own: PeerIdentity;
  readonly timings: LinkTimings;
  /** The node that this side dials, or undefined on an accepted wire. */
  readonly dialled: PeerAddress | undefined;
  acceptorOf(kind: LinkStreamKind): LinkAcceptor | undefined;
  onUp(session: LinkSession, peer: PeerIdentity): void;
  /** The node that was dialled has answered, and is of another cluster. */
  onOtherCluster(peer: PeerIdentity): void;
  /** `detail` is for the log: what was seen. */
  onDown(session: LinkSession, reason: LinkCloseReason, detail: string): void;
  /** The wire is closed: with the link, or after a silent one has lingered. */
  onHungUp(session: LinkSession): void;
}

export class LinkSession implements WireHandlers {
  readonly #options: LinkSessionOptions;
  readonly #outbox: Outbox;
  readonly #streams: StreamTable;
  readonly #decoder: FrameDecoder;
  #phase: 'waiting' | 'dialling' | 'greeting' | 'up' | 'lingering' | 'down' = 'waiting';
  #wire: Wire | undefined;
  #isSure = true;
  /** The limit of the present phase; once up, the heartbeat. */
  #timer: Timer | undefined;
  /** What came of a hello that is not complete. */
  #greeting: Buffer = Buffer.alloc(0);
  #heardAt = 0;
  #tickedAt = 0;
  #upSince = 0;
  #peer: PeerIdentity | undefined;

  constructor(options: LinkSessionOptions) {
    this.#options = options;
    const { clock, own } = options;
    this.#outbox = new Outbox(clock, () => this.fail('local', 'more is queued than may wait'));
    this.#streams = new StreamTable({
      clock,
      outbox: this.#outbox,
      isDialler: options.dialled !== undefined,
      own,
      acceptorOf: (kind) => options.acceptorOf(kind),
    });
    this.#decoder = new FrameDecoder({
      onFrame: (type, streamId, header, payload) => {
        if (type === frameType.heartbeat) return;
        if (type === frameType.goodbye) return this.fail('silent', 'the peer heard nothing');
        const fault = this.#streams.receive(type, streamId, header, payload);
        if (fault !== undefined) this.fail('protocol', fault);
      },
    });
  }

  get isDown(): boolean {
    return this.#phase === 'lingering' || this.#phase === 'down';
  }

  /** The peer, once its hello was taken. */
  get peer(): PeerIdentity | undefined {
    return this.#peer;
  }

  /** The other end of the wire, for logs. */
  get remote(): string {
    return this.#wire?.remote ?? '';
  }

  /** For how long the link was or has been up. */
  get upMs(): number {
    return this.#peer === undefined ? 0 : this.#options.clock.now() - this.#upSince;
  }

  /** True if `open` may be called. */
  get hasRoom(): boolean {
    return this.#streams.hasRoom;
  }

  open(kind: LinkStreamKind, handlers: LinkStreamHandlers): LinkStream {
    return this.#streams.open(kind, handlers);
  }

  /** The wire is being dialled; `isSure` where the peer is known to have that address. */
  dialling(wire: Wire, isSure: boolean): void {
    this.#wire = wire;
    this.#isSure = isSure;
    this.#phase = 'dialling';
    this.#limit(this.#options.timings.dialMs, () => this.fail('unreachable', 'no connection'));
  }

  /** The wire was accepted: the peer is to say hello. */
  accepted(wire: Wire): void {
    this.#wire = wire;
    this.#awaitHello();
  }

  onOpen(): void {
    this.#awaitHello();
    invariant(this.#options.dialled !== undefined, 'only a dialled wire opens');
    this.#sendHello(this.#options.dialled.nodeId);
  }

  onBytes(chunk: Buffer): void {
    if (this.#phase === 'greeting') this.#greet(chunk);
    else if (this.#phase === 'up') this.#heard(this.#decoder.push(chunk));
  }

  space(): Buffer | undefined {
    return this.#phase === 'up' ? this.#decoder.space() : undefined;
  }

  onFilled(count: number): void {
    if (this.#phase !== 'up') return;
    this.#heard(this.#decoder.filled(count));
  }

  onClose(reason: WireCloseReason, detail = 'the connection ended'): void {
    // Only an address that was the peer's says by refusing that its process is gone.
    this.fail(reason === 'refused' && !this.#isSure ? 'unreachable' : reason, detail);
  }

  /** Ends the link, and its wire after `lingerMs`. When it has ended, this only closes a wire that lingers. */
  fail(reason: LinkCloseReason, detail: string, lingerMs = 0): void {
    if (this.#phase === 'down') return;
    if (this.#phase === 'lingering') return this.#hangUp('silent');
    this.#phase = 'down';
    this.#decoder.stop();
    this.#outbox.stop();
    this.#streams.end(reason);
    if (lingerMs > 0) {
      this.#phase = 'lingering';
      // The peer hangs up when it reads this. Closing here could reset the wire, and lose the frame.
      this.#wire?.write([goodbyeFrame], () => {});
      this.#limit(lingerMs, () => this.#hangUp(reason));
    } else this.#hangUp(reason);
    this.#options.onDown(this, reason, detail);
  }

  #hangUp(reason: LinkCloseReason): void {
    this.#phase = 'down';
    this.#timer?.cancel();
    // After a mismatch the peer is still to read this side's hello.
    if (reason === 'mismatch' || reason === 'local') this.#wire?.end();
    else this.#wire?.destroy();
    this.#options.onHungUp(this);
  }

  #awaitHello(): void {
    this.#phase = 'greeting';
    const { dialled, timings } = this.#options;
    const reason = dialled === undefined ? 'protocol' : 'unreachable';
    // A peer that was dialled may have taken this side's hello: for it the link is up.
    const lingerMs = dialled === undefined ? 0 : timings.hangUpMs - timings.helloMs;
    this.#limit(timings.helloMs, () => this.fail(reason, 'no hello in time', lingerMs));
  }

  #sendHello(meantFor: Hello['meantFor']): void {
    const { own } = this.#options;
    const hello = { identity: own, meantFor, streamCreditBytes: limits.linkStreamCreditBytes };
    this.#wire?.write([encodeHello(hello)], () => {});
  }

  #greet(chunk: Buffer): void {
    this.#greeting = Buffer.concat([this.#greeting, chunk]);
    const reading = readHello(this.#greeting);
    switch (reading.kind) {
      case 'incomplete':
        return;
      case 'not-a-link':
        this.fail('protocol', `not a link: ${printable(this.#greeting)}`);
        return;
      case 'malformed':
        this.fail('protocol', 'a malformed hello');
        return;
      case 'other-version':
        // The preface never changes: the peer reads this side's version and gives up as well.
        if (this.#options.dialled === undefined) this.#sendHello(this.#options.own.nodeId);
        this.fail('mismatch', `wire version ${reading.version}`);
        return;
      case 'hello':
        this.#meet(reading.hello, this.#greeting.subarray(reading.used));
    }
  }

  #meet(hello: Hello, rest: Buffer): void {
    const { own, dialled } = this.#options;
    const peer = hello.identity;
    if (dialled === undefined) this.#sendHello(peer.nodeId);
    const mismatch = findMismatch(own, hello, dialled?.nodeId);
    if (mismatch === 'another cluster' && peer.nodeId === dialled?.nodeId)
      this.#options.onOtherCluster(peer);
    if (mismatch !== undefined) {
      this.fail('mismatch', `${mismatch}: ${differenceOf(mismatch, hello, this.#options)}`);
      return;
    }
    this.#greeting = Buffer.alloc(0);
    this.#peer = peer;
    this.#phase = 'up';
    this.#upSince = this.#heardAt = this.#tickedAt = this.#options.clock.now();
    this.#timer?.cancel();
    this.#beat();
    this.#options.onUp(this, peer);
    this.#streams.start(peer, hello.streamCreditBytes);
    if (this.#wire !== undefined) this.#outbox.start(this.#wire);
    if (rest.length > 0) this.#heard(this.#decoder.push(rest));
  }

  #heard(fault: FrameFault | undefined): void {
    this.#heardAt = this.#options.clock.now();
    if (fault !== undefined) this.fail('protocol', `a bad frame: ${fault}`);
  }

  #beat(): void {
    const { clock, timings } = this.#options;
    // All links of a node beat at the same time: each time that an idle process wakes up costs it more.
    const waitMs = timings.heartbeatMs - (clock.now() % timings.heartbeatMs);
    this.#timer = clock.after(waitMs, () => {
      const now = clock.now();
      // This process itself stood still: what the peer sent meanwhile is not read yet.
      if (now - this.#tickedAt > 2 * timings.heartbeatMs) this.#heardAt = now;
      this.#tickedAt = now;
      const unheardMs = now - this.#heardAt;
      if (unheardMs >= timings.silentMs) {
        const detail = `nothing was heard for ${Math.round(unheardMs)} ms`;
        this.fail('silent', detail, timings.hangUpMs - unheardMs);
        return;
      }
      const hasSpoken = now - this.#outbox.writtenAtMs < timings.heartbeatMs / 2;
      if (!hasSpoken) this.#outbox.sendOwn(heartbeatFrame);
      this.#beat();
    });
  }

  #limit(ms: number, whenOver: () => void): void {
    this.#timer?.cancel();
    this.#timer = this.#options.clock.after(ms, whenOver);
  }
}

/** Both sides of what does not fit: it is the trace that a wrong directory or address leaves in the log. */
function differenceOf(
  mismatch: HelloMismatch,
  { identity: peer, meantFor }: Hello,
  { own, dialled }: LinkSessionOptions,
): string {
  const node = `node ${peer.nodeId}`;
  if (mismatch === 'another cluster')
    return `${node} is of cluster ${peer.clusterId}, the data directory of this node is of ${own.clusterId}`;
  if (mismatch === 'no common feature level')
    return `${node} speaks ${peer.featureMin}..${peer.featureMax}, this node ${own.featureMin}..${own.featureMax}`;
  return dialled === undefined || dialled.nodeId === peer.nodeId
    ? `${node} looks for node ${meantFor} here, this is node ${own.nodeId}`
    : `${node} listens there, not node ${dialled.nodeId}`;
}

/** The first bytes as ASCII, everything else as dots. */
function printable(bytes: Buffer): string {
  return bytes.toString('latin1', 0, 24).replaceAll(/[^ -~]/g, '.');
}
