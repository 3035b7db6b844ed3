/** Sends requests of either protocol to one broker as one user, and classifies the responses. */
import { decodeResponse } from '../../../proto/kafka/envelope.ts';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { saslAuthenticateApi, saslHandshakeApi } from '../../../proto/kafka/messages/connection.ts';
import type { KafkaApi } from '../../../proto/kafka/schema.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import type { RpcChannel, RpcCodec, RpcHeaders, StreamMethod } from '../../../proto/runtime/rpc.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import type { Operation } from './operations.ts';

export const password = 'sweep-password';

export interface Outcome {
  /** The first error anywhere in the response, or undefined if everything was accepted. */
  readonly code?: string | undefined;
  readonly message?: string | undefined;
  readonly response?: unknown;
}

const kafkaErrorNames = new Map<unknown, string>(
  Object.entries(kafkaErrors).map(([name, code]) => [code, name]),
);
const encoded: RpcCodec<Buffer> = { encode: (bytes) => [bytes], decode: (bytes) => bytes };
const timedOut = new HighwaterError('DEADLINE_EXCEEDED', 'the sweep stopped waiting');

export function basicLogin(user: string): RpcHeaders {
  return { authorization: `Basic ${btoa(`${user}:${password}`)}` };
}

export function plainLogin(user: string): Buffer {
  return Buffer.from(`\0${user}\0${password}`);
}

export class Caller implements AsyncDisposable {
  readonly #address: string;
  readonly #user: string;
  readonly #channel: RpcChannel;
  readonly #headers: RpcHeaders;
  readonly #idle: KafkaTestClient[] = [];
  readonly #streams: { cancel(): void }[] = [];

  constructor(address: string, user: string) {
    this.#address = address;
    this.#user = user;
    this.#channel = new GrpcConnector({ clock: nodeClock }).connect(address, user);
    this.#headers = basicLogin(user);
  }

  /** A stream first gets `opening`, if there is one, and stays open until `closeStreams`. */
  async send(
    { wire }: Operation,
    request: Buffer,
    timeoutMs: number,
    opening?: Buffer,
  ): Promise<Outcome> {
    try {
      let response: unknown;
      if ('api' in wire) response = await this.#sendKafka(wire, request, timeoutMs);
      else if (wire.kind === 'stream')
        response = await this.#stream(
          { ...wire, request: encoded },
          opening ? [opening, request] : [request],
          timeoutMs,
        );
      else
        response = await this.#channel.unary({ ...wire, request: encoded }, request, {
          timeoutMs,
          headers: this.#headers,
        });
      return { ...firstError(response), response };
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      return { code, message };
    }
  }

  closeStreams(): void {
    for (const stream of this.#streams.splice(0)) stream.cancel();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#idle.splice(0)) client.close();
    await this.#channel.close();
  }

  /** Resolves to the first response. After several requests, it waits for the end of the stream. */
  #stream(
    method: StreamMethod<Buffer, unknown>,
    requests: Buffer[],
    timeoutMs: number,
  ): Promise<unknown> {
    const responded = new Promise((resolve, reject) => {
      const stream = this.#channel.stream(
        method,
        {
          onMessage(response) {
            if (requests.length === 0) return resolve(response);
            for (const request of requests.splice(0)) stream.send(request);
            stream.end();
          },
          onClose: (error) => (error ? reject(error) : resolve({})),
        },
        { headers: this.#headers },
      );
      this.#streams.push(stream);
      for (const request of requests.splice(0, 1)) stream.send(request);
    });
    return within(timeoutMs, responded);
  }

  async #sendKafka(
    { api, version }: { api: KafkaApi; version: number },
    frame: Buffer,
    timeoutMs: number,
  ): Promise<unknown> {
    const isLogin = api.name.startsWith('Sasl');
    const idle = isLogin ? undefined : this.#idle.pop();
    const client = idle?.isClosed === false ? idle : await this.#connect(api);
    try {
      client.socket.write([frame], () => undefined);
      const response = await within(timeoutMs, client.nextFrame());
      if (!isLogin) this.#idle.push(client);
      return decodeResponse(api, version, response).response;
    } finally {
      if (!this.#idle.includes(client)) client.close();
    }
  }

  /** Signs in up to the point at which a client sends `api`. */
  async #connect(api: KafkaApi): Promise<KafkaTestClient> {
    const client = await KafkaTestClient.connect(this.#address);
    if (api.key === saslHandshakeApi.key) return client;
    await client.send(saslHandshakeApi, 1, { mechanism: 'PLAIN' });
    if (api.key !== saslAuthenticateApi.key)
      await client.send(saslAuthenticateApi, 1, { authBytes: plainLogin(this.#user) });
    return client;
  }
}

function within<Result>(timeoutMs: number, pending: Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(timedOut), timeoutMs);
    void pending.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** Visits the structs of a response, parents first, until `pick` returns something. */
export function search<Found>(
  value: unknown,
  pick: (struct: Record<string, unknown>) => Found | undefined,
): Found | undefined {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return undefined;
  let found = pick(value as Record<string, unknown>);
  for (const inner of Object.values(value)) found ??= search(inner, pick);
  return found;
}

function firstError(response: unknown): Outcome | undefined {
  return search(response, (struct) => {
    const kafkaCode =
      struct['errorCode'] || struct['partitionErrorCode'] || struct['acknowledgeErrorCode'];
    const code = kafkaCode ? kafkaErrorNames.get(kafkaCode) : struct['code'];
    const message = struct['errorMessage'] ?? struct['message'];
    return typeof code === 'string'
      ? { code, message: typeof message === 'string' ? message : '' }
      : undefined;
  });
}
