import { expect } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type {
  RpcCallContext,
  RpcChannel,
  RpcServer,
  RpcStream,
} from '../../../proto/runtime/rpc.ts';
import { chat } from './raw-methods.ts';
import { StreamProbe } from './stream-probe.ts';

/** A server and channels to it, over gRPC or the simulated network. */
export interface RpcFixture {
  readonly server: RpcServer;
  /** Starts the server and opens a channel to it. */
  start(): Promise<RpcChannel>;
  /** A channel to an address with no listener. */
  unreachableChannel(): RpcChannel;
  /** Breaks the open connections. */
  breakConnections(): void;
  /** Calls back a moment later. */
  later(callback: () => void): void;
  /** Awaits the promise, advancing virtual time if the fixture uses it. */
  settled<Value>(promise: Promise<Value>): Promise<Value>;
  close(): Promise<void>;
}

/** A generous deadline for tests that are not about deadlines. */
export const timeoutMs = 5_000;

export const text = (value: string) => Buffer.from(value);

/** Expects the promise to reject, and returns its error. */
export function rejection(promise: Promise<unknown>): Promise<HighwaterError> {
  return promise.then(
    () => expect.unreachable('the call must fail'),
    (error: unknown) => HighwaterError.from(error),
  );
}

/** Like `rejection`, but also advances the fixture's time. */
export function failure(fixture: RpcFixture, promise: Promise<unknown>): Promise<HighwaterError> {
  return fixture.settled(rejection(promise));
}

/** An open chat stream with a probe on each side. */
interface Chat {
  readonly channel: RpcChannel;
  readonly client: StreamProbe;
  readonly stream: RpcStream<Buffer>;
  readonly probe: StreamProbe;
  readonly server: { readonly stream: RpcStream<Buffer>; readonly context: RpcCallContext };
}

/** Starts the fixture and opens a chat stream over it. */
export async function openChat(fixture: RpcFixture): Promise<Chat> {
  const probe = new StreamProbe();
  const opened = Promise.withResolvers<Chat['server']>();
  fixture.server.stream(chat, (stream, context) => {
    opened.resolve({ stream, context });
    return probe;
  });
  const channel = await fixture.start();
  const client = new StreamProbe();
  const stream = channel.stream(chat, client, { headers: { authorization: 'Bearer t' } });
  const server = await fixture.settled(opened.promise);
  return { channel, client, stream, probe, server };
}
