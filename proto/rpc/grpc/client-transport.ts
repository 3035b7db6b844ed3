import { CallCredentials, type ChannelInterface } from '@grpc/grpc-js';
import type { RpcBytes } from '../../runtime/rpc.ts';
import type { ClientTransport, ClientTransportListener, OutgoingCall } from '../call/transport.ts';
import type { RpcStatus } from '../status.ts';
import { type DirectStream, http2StreamOf, writeDirectly } from './direct-write.ts';
import { grpcStatusOf, metadataOf, receivedStatus } from './metadata.ts';
import { resetSoon } from './reset-soon.ts';
import { ropeSupport } from './rope-support.ts';
import { timeoutMsMax } from './timeouts.ts';
import { messageOf } from './write-batch.ts';

/** A call below the level of grpc-js's Node streams, which would read ahead by 16 messages. */
type GrpcCall = ReturnType<ChannelInterface['createCall']>;

/**
 * A call that is cancelled within a few promises of its start is reported as over, and then begun all the same
 * (grpc-js 1.14). It asks for its credentials before it takes a connection: these let it go no further.
 */
const noPassage = CallCredentials.createFromMetadataGenerator((_call, refuse) =>
  refuse(new Error('the call was cancelled')),
);

/** The caller's end of one call over a grpc-js channel. */
export class GrpcClientTransport implements ClientTransport {
  readonly #call: GrpcCall;
  /** Known after the first batch, if at all. */
  #direct: DirectStream | undefined;
  #hasSent = false;

  constructor(channel: ChannelInterface, call: OutgoingCall, listener: ClientTransportListener) {
    const metadata = metadataOf(call.headers);
    const { deadlineMs = Number.POSITIVE_INFINITY } = call;
    const deadline = deadlineMs > timeoutMsMax ? Number.POSITIVE_INFINITY : Date.now() + deadlineMs;
    this.#call = channel.createCall(call.path, deadline, null, null, null);
    this.#call.start(metadata, {
      onReceiveMetadata: () => listener.onOpen(),
      onReceiveMessage: (message: Buffer) => listener.onMessage(message),
      onReceiveStatus: (status) => {
        // The library ends a call by itself too, where its deadline has passed as it starts.
        this.#call.setCredentials(noPassage);
        listener.onStatus(receivedStatus(status), this.#wasSent());
      },
    });
  }

  /** Read at each batch, and a batch is written in the same turn. */
  get canCoalesce(): boolean {
    return ropeSupport.isProven;
  }

  write(batch: readonly RpcBytes[], done: () => void): void {
    if (this.#direct !== undefined) {
      writeDirectly(this.#direct, batch, done);
      return;
    }
    const sent = () => {
      // Nothing is behind the first batch inside the library, so the order is kept.
      if (!this.#hasSent) this.#direct = http2StreamOf(this.#call);
      this.#hasSent = true;
      done();
    };
    this.#call.sendMessageWithContext({ callback: sent }, messageOf(batch));
  }

  read(): void {
    this.#call.startRead();
  }

  halfClose(): void {
    this.#call.halfClose();
  }

  cancel(status: RpcStatus): void {
    this.#call.setCredentials(noPassage);
    const cancel = () => this.#call.cancelWithStatus(grpcStatusOf(status.code), status.message);
    const stream = http2StreamOf(this.#call);
    // What has no stream yet must not get one meanwhile.
    if (stream === undefined) cancel();
    else resetSoon(stream, cancel);
  }

  /**
   * The call has a context of its connection from the moment it became an HTTP/2 stream. It relies on
   * the channel's retry buffer being off: a buffered message would not bind the call to a connection.
   */
  #wasSent(): boolean {
    return this.#call.getAuthContext() !== null;
  }
}
