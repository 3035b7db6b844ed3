/** The client and server transports of a simulated call, connected by packets on virtual time. */

import { limits } from '../../../../proto/model/limits/limits.ts';
import type { RpcStatus } from '../../../../proto/rpc/status.ts';
import type {
  AcceptCall,
  ClientTransport,
  ClientTransportListener,
  IncomingCall,
  OutgoingCall,
  ServerTransport,
  ServerTransportListener,
} from '../../../../proto/rpc/transport.ts';
import type { RpcBytes } from '../../../../proto/runtime/rpc.ts';
import { type ClientLane, schedulerOf } from '../../../../proto/runtime/scheduler.ts';
import type { Tap } from '../link/memory-connection.ts';
import type { CallOnConnection, ConnectionEnd } from './connection-end.ts';

const unavailable = 14;

/** Returns the tap for one direction of a call between two hosts. */
export type CallTap = (lane: {
  readonly from: string;
  readonly to: string;
  readonly path: string;
  readonly isRequest: boolean;
}) => Tap;

/** The client's end of a call. It also creates the server's end. */
export class MemoryClientCall implements ClientTransport, CallOnConnection {
  readonly canCoalesce = true;
  readonly #end: ConnectionEnd;
  readonly #listener: ClientTransportListener;
  readonly #requests: MessageLane;
  readonly #responses: MessageLane;
  readonly #server: MemoryServerCall;
  #wasSent = false;
  #isFinished = false;

  constructor(
    ends: {
      readonly client: ConnectionEnd;
      readonly server: ConnectionEnd;
      readonly tap?: CallTap | undefined;
    },
    call: OutgoingCall,
    listener: ClientTransportListener,
    accept: AcceptCall,
  ) {
    const { client, server } = ends;
    this.#end = client;
    this.#listener = listener;
    const remote = this.#asCaller();
    this.#server = new MemoryServerCall(server, remote);
    this.#requests = new MessageLane(client, server, this.#server.requestReceiver);
    this.#responses = new MessageLane(server, client, {
      onMessage: (bytes) => listener.onMessage(bytes),
      onEnd() {},
    });
    const { path } = call;
    this.#requests.tap = ends.tap?.({ from: client.host, to: server.host, path, isRequest: true });
    this.#responses.tap = ends.tap?.({
      from: server.host,
      to: client.host,
      path,
      isRequest: false,
    });
    client.add(this);
    const incoming = {
      ...call,
      remote: `${client.host} (in memory)`,
      certificateSubject: undefined,
    };
    client.send(() =>
      this.#server.arrive(incoming, accept, {
        requests: this.#requests,
        responses: this.#responses,
      }),
    );
  }

  write(batch: readonly RpcBytes[], done: () => void): void {
    if (this.#isFinished) return;
    this.#wasSent = true;
    this.#requests.write(batch, done);
  }

  read(): void {
    if (this.#isFinished) return;
    this.#responses.read();
    this.#afterRead();
  }

  halfClose(): void {
    if (!this.#isFinished) this.#requests.end();
  }

  cancel(status: RpcStatus): void {
    if (this.#isFinished) return;
    this.#end.send(() => this.#server.finish());
    this.#finish(status);
  }

  lost(): void {
    this.#finish({ code: unavailable, message: 'the connection was lost' });
  }

  /** An OK status, held back until the preceding messages are read. */
  #success: RpcStatus | undefined;

  #afterRead(): void {
    if (this.#success !== undefined && this.#responses.isEmpty) this.#finish(this.#success);
  }

  #asCaller(): Caller {
    return {
      onOpen: () => {
        if (!this.#isFinished) this.#listener.onOpen();
      },
      onStatus: (status) => {
        if (status.code === 0 && !this.#responses.isEmpty) this.#success = status;
        else this.#finish(status);
      },
    };
  }

  #finish(status: RpcStatus): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#end.remove(this);
    this.#requests.stop();
    this.#responses.stop();
    this.#end.clock.soon(() => this.#listener.onStatus(status, this.#wasSent));
  }
}

/** Events that the server's end sends to the client's end. */
interface Caller {
  onOpen(): void;
  onStatus(status: RpcStatus): void;
}

interface Lanes {
  readonly requests: MessageLane;
  readonly responses: MessageLane;
}

/** The server's end of a call in memory. */
class MemoryServerCall implements ServerTransport, CallOnConnection {
  readonly canCoalesce = true;
  readonly lane: ClientLane;
  readonly #end: ConnectionEnd;
  readonly #caller: Caller;
  #lanes: Lanes | undefined;
  #listener: ServerTransportListener | undefined;
  #isClosed = false;
  #isFinished = false;
  readonly requestReceiver = {
    onMessage: (bytes: Buffer) => this.#deliver((listener) => listener.onMessage(bytes)),
    onEnd: () => this.#deliver((listener) => listener.onHalfClose()),
  };

  constructor(end: ConnectionEnd, caller: Caller) {
    this.#end = end;
    this.#caller = caller;
    this.lane = schedulerOf(end.clock).openServer(() => false)(end, () => undefined);
  }

  #deliver(deliver: (listener: ServerTransportListener) => void): void {
    this.lane.start(0, () => {
      if (!this.#isClosed && this.#listener !== undefined) deliver(this.#listener);
    });
  }

  /** The call has reached the server. */
  arrive(call: IncomingCall, accept: AcceptCall, lanes: Lanes): void {
    this.#lanes = lanes;
    this.#end.add(this);
    this.#listener = accept(call, this);
  }

  open(): void {
    this.#end.send(() => this.#caller.onOpen());
  }

  write(batch: readonly RpcBytes[], done: () => void): void {
    if (!this.#isClosed) this.#lanes?.responses.write(batch, done);
  }

  read(): void {
    if (!this.#isClosed) this.#lanes?.requests.read();
  }

  close(status: RpcStatus): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#end.send(() => this.#caller.onStatus(status));
    this.#end.clock.soon(() => this.finish());
  }

  lost(): void {
    this.finish();
  }

  /** Called once the status is sent, the client cancels, or the connection is lost. */
  finish(): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#isClosed = true;
    this.#end.remove(this);
    this.#listener?.onClose();
  }
}

/** The receiver sends a window update once it has read this many bytes. */
const creditBytes = limits.rpcWindowBytes / 4;

interface LaneReceiver {
  onMessage(bytes: Buffer): void;
  /** Reached after the last message. */
  onEnd(): void;
}

/**
 * One direction of a call, with HTTP/2-style flow control. Messages are copied when sent and wait
 * at the receiver until read. Once a full window is unread, writes complete only after a window
 * update.
 */
class MessageLane {
  tap: Tap | undefined;
  /** The tap's callbacks for the messages that are on their way. */
  readonly #inFlight: ReturnType<Tap>[] = [];
  readonly #sender: ConnectionEnd;
  readonly #receiver: ConnectionEnd;
  readonly #target: LaneReceiver;
  /** Sender side: bytes sent and not yet covered by a window update. */
  #unreadBytes = 0;
  /** Completion callbacks of writes that found the window full. */
  #blockedWrites: (() => void)[] = [];
  /** Receiver side: bytes read since the last window update. */
  #owedBytes = 0;
  /** Receiver side: unread messages. `undefined` marks the end of the stream. */
  readonly #arrived: (Buffer | undefined)[] = [];
  #isReadPending = false;
  #isStopped = false;

  constructor(sender: ConnectionEnd, receiver: ConnectionEnd, target: LaneReceiver) {
    this.#sender = sender;
    this.#receiver = receiver;
    this.#target = target;
  }

  write(batch: readonly RpcBytes[], done: () => void): void {
    for (const parts of batch) {
      const bytes = Buffer.concat(parts);
      this.#unreadBytes += bytes.length;
      if (this.tap !== undefined && !this.#isStopped) this.#inFlight.push(this.tap(bytes));
      this.#sender.send(() => this.#arrive(bytes), bytes.length);
    }
    if (this.#unreadBytes < limits.rpcWindowBytes) this.#sender.clock.soon(done);
    else this.#blockedWrites.push(done);
  }

  /** Sends the end-of-stream marker after the messages. */
  end(): void {
    this.#sender.send(() => this.#arrive(undefined));
  }

  /** Receiver side: requests the next message or the end. */
  read(): void {
    this.#isReadPending = true;
    this.#deliver();
  }

  /** True if nothing waits to be read. */
  get isEmpty(): boolean {
    return this.#arrived.length === 0;
  }

  /** Drops in-flight messages and suppresses all further callbacks. */
  stop(): void {
    this.#isStopped = true;
    for (const onEnd of this.#inFlight.splice(0)) onEnd?.(false);
    this.#arrived.length = 0;
    this.#blockedWrites = [];
  }

  #arrive(bytes: Buffer | undefined): void {
    if (this.#isStopped) return;
    this.#inFlight.shift()?.(true);
    this.#arrived.push(bytes);
    this.#deliver();
  }

  #deliver(): void {
    if (!this.#isReadPending || this.#isStopped || this.#arrived.length === 0) return;
    this.#isReadPending = false;
    const bytes = this.#arrived.shift();
    if (bytes === undefined) {
      this.#target.onEnd();
      return;
    }
    this.#giveCredit(bytes.length);
    this.#target.onMessage(bytes);
  }

  #giveCredit(bytes: number): void {
    this.#owedBytes += bytes;
    if (this.#owedBytes < creditBytes) return;
    const owed = this.#owedBytes;
    this.#owedBytes = 0;
    this.#receiver.send(() => this.#onWindowUpdate(owed));
  }

  #onWindowUpdate(bytes: number): void {
    this.#unreadBytes -= bytes;
    if (this.#unreadBytes >= limits.rpcWindowBytes) return;
    const blockedWrites = this.#blockedWrites;
    this.#blockedWrites = [];
    for (const done of blockedWrites) done();
  }
}
