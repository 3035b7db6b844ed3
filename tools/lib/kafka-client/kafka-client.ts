/** Sends requests to the brokers of a cluster that speaks Kafka's protocol, with one connection to each. */

import { apiVersionsApi } from '../../../proto/kafka/messages/connection.ts';
import { metadataApi } from '../../../proto/kafka/messages/records.ts';
import type { Decoded, Encodable, KafkaApi } from '../../../proto/kafka/schema.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import {
  formatHostPort,
  isLoopback,
  parseAddress,
} from '../../../proto/model/network/host-port.ts';
import type { ClientTls } from '../../../proto/rpc/grpc/connector.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { dialSocket } from '../../../proto/runtime/node/node-socket.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import type { ByteSocket } from '../../../proto/runtime/socket.ts';
import { KafkaConnection } from './connection.ts';
import { checkKafkaResult } from './errors.ts';
import { type KafkaLogin, signIn } from './sasl.ts';

export interface KafkaClientOptions {
  /** Bootstrap addresses, as `host:port`. */
  readonly brokers: readonly string[];
  readonly tls?: ClientTls | undefined;
  readonly login?: KafkaLogin | undefined;
  /** Lets PLAIN send its password to another machine without TLS. */
  readonly allowPlaintextPassword?: boolean;
  /** Replaces the real clock and network in a simulation. */
  readonly runtime?: {
    readonly clock: Clock;
    dial(address: string, open: (socket: ByteSocket) => KafkaConnection): Promise<KafkaConnection>;
  };
}

/** A connection that has signed in, with the newest version of each API that its broker supports. */
interface Session {
  readonly connection: KafkaConnection;
  readonly maxVersions: ReadonlyMap<number, number>;
}

/** Has room for TCP, TLS and a login at a round trip of a second. */
const connectTimeoutMs = 10_000;
/** The time that a broker gets for one request, and `retry` for all attempts. */
export const kafkaTimeoutMs = 30_000;
export const retryDelayMs = 50;
/** Later versions identify topics by ID, or have another shape. */
const lastVersionsByName: Readonly<Record<string, number>> = {
  Produce: 11,
  Fetch: 12,
  OffsetFetch: 7,
};

export class KafkaClient implements Disposable {
  readonly clock: Clock;
  readonly #options: KafkaClientOptions;
  readonly #sessions = new Map<string, Promise<Session>>();
  readonly #closed = new AbortController();
  /** By node ID, as of the last metadata response. */
  #addresses = new Map<number, string>();
  #controller = -1;

  /** Connections are opened on demand. */
  constructor(options: KafkaClientOptions) {
    this.#options = options;
    this.clock = options.runtime?.clock ?? nodeClock;
  }

  /** Asks each known broker in turn until one answers, and updates the addresses. Null selects all topics. */
  async metadata(
    topics: readonly string[] | null = [],
  ): Promise<Decoded<typeof metadataApi.response>> {
    const request = {
      topics: topics?.map((name) => ({ name })) ?? null,
      allowAutoTopicCreation: false,
    };
    let failure: unknown;
    for (const address of new Set([...this.#addresses.values(), ...this.#options.brokers])) {
      try {
        const response = await this.#sendTo(address, metadataApi, request);
        this.#addresses = new Map(response.brokers.map((at) => [at.nodeId, formatHostPort(at)]));
        this.#controller = response.controllerId;
        return response;
      } catch (caught) {
        if (!HighwaterError.from(caught).retriable) throw caught;
        failure = caught;
      }
    }
    throw failure;
  }

  /** Waits until every partition of the topic has a leader, and returns them by partition. */
  leadersOf(topic: string): Promise<number[]> {
    return this.retry(async () => {
      const leaders: number[] = [];
      for (const described of (await this.metadata([topic])).topics) {
        checkKafkaResult(`describing topic "${topic}"`, described);
        for (const { partitionIndex, leaderId } of described.partitions)
          leaders[partitionIndex] = leaderId;
      }
      if (leaders.length > 0 && leaders.every((leader) => leader >= 0)) return leaders;
      throw new HighwaterError('LEADER_NOT_AVAILABLE', `a partition of "${topic}" has no leader`);
    });
  }

  /** Sends one request. Those to the same node are sent in order. `maxVersion` replaces the usual one. */
  send<Api extends KafkaApi>(
    node: number,
    api: Api,
    request: Encodable<Api['request']>,
    maxVersion?: number,
  ): Promise<Decoded<Api['response']>> {
    const address = this.#addresses.get(node);
    if (address !== undefined) return this.#sendTo(address, api, request, maxVersion);
    return Promise.reject(new HighwaterError('CONNECTION_LOST', `broker ${node} is not running`));
  }

  /** Sends a request to the broker that currently takes administrative ones. */
  async sendToController<Api extends KafkaApi>(
    api: Api,
    request: Encodable<Api['request']>,
  ): Promise<Decoded<Api['response']>> {
    await this.metadata();
    const [anyNode = -1] = this.#addresses.keys();
    const node = this.#addresses.has(this.#controller) ? this.#controller : anyNode;
    return this.send(node, api, request);
  }

  /** Repeats `attempt` while it fails with a retriable error, for up to `kafkaTimeoutMs`. */
  async retry<Result>(attempt: () => Promise<Result>): Promise<Result> {
    const deadlineMs = this.clock.now() + kafkaTimeoutMs;
    for (;;) {
      try {
        return await attempt();
      } catch (caught) {
        if (!HighwaterError.from(caught).retriable || this.clock.now() > deadlineMs) throw caught;
        await sleep(this.clock, retryDelayMs, this.#closed.signal);
      }
    }
  }

  /** Fails all pending and later requests. */
  close(): void {
    this.#closed.abort();
    for (const session of this.#sessions.values())
      session.then(({ connection }) => connection.close()).catch(() => undefined);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async #sendTo<Api extends KafkaApi>(
    address: string,
    api: Api,
    request: Encodable<Api['request']>,
    maxVersion = lastVersionsByName[api.name] ?? api.versions[1],
  ): Promise<Decoded<Api['response']>> {
    if (this.#closed.signal.aborted) throw new HighwaterError('CLOSED', 'the client is closed');
    const opening = this.#sessions.getOrInsertComputed(address, () => this.#open(address));
    try {
      const session = await opening;
      return await withinTimeout(
        this.clock,
        session.connection,
        kafkaTimeoutMs + connectTimeoutMs,
        () =>
          session.connection.send(api, Math.min(newestVersion(session, api), maxVersion), request),
      );
    } catch (caught) {
      if (this.#sessions.get(address) === opening) this.#sessions.delete(address);
      opening.then(({ connection }) => connection.close()).catch(() => undefined);
      throw caught;
    }
  }

  async #open(address: string): Promise<Session> {
    const { tls, login, allowPlaintextPassword, runtime } = this.#options;
    const isPrivate = tls !== undefined || isLoopback(parseAddress(address).host);
    if (login?.mechanism === 'PLAIN' && !isPrivate && !allowPlaintextPassword)
      throw new HighwaterError(
        'INVALID_CONFIG',
        `PLAIN would send the password to ${address} unencrypted; use TLS or SCRAM, or add --allow-plaintext-password`,
      );
    const signal = AbortSignal.any([this.#closed.signal, AbortSignal.timeout(connectTimeoutMs)]);
    let connection: KafkaConnection | undefined;
    try {
      const target = { ...parseAddress(address), tls, signal };
      const attach = (socket: ByteSocket) => new KafkaConnection(socket);
      const opened = await (runtime?.dial(address, attach) ?? dialSocket(target, attach));
      connection = opened;
      return await withinTimeout(this.clock, opened, connectTimeoutMs, async () => {
        const { apiKeys } = await opened.send(apiVersionsApi, 0, {});
        if (login !== undefined) await signIn(opened, login);
        const maxVersions = new Map(apiKeys.map((api) => [api.apiKey, api.maxVersion]));
        return { connection: opened, maxVersions };
      });
    } catch (caught) {
      connection?.close();
      if (caught instanceof HighwaterError) throw caught;
      const reason = signal.aborted ? 'no response' : HighwaterError.from(caught).message;
      throw new HighwaterError('CONNECTION_LOST', `cannot connect to ${address}: ${reason}`);
    }
  }
}

/** Closes the connection if `run` takes too long, which fails its requests. */
async function withinTimeout<Result>(
  clock: Clock,
  connection: KafkaConnection,
  timeoutMs: number,
  run: () => Promise<Result>,
): Promise<Result> {
  const timer = clock.after(timeoutMs, () => connection.close());
  try {
    return await run();
  } finally {
    timer.cancel();
  }
}

function newestVersion({ connection, maxVersions }: Session, api: KafkaApi): number {
  const [oldest] = api.versions;
  const theirs = maxVersions.get(api.key) ?? -1;
  if (theirs >= oldest) return theirs;
  throw new HighwaterError(
    'UNSUPPORTED_VERSION',
    `${connection.socket.remote} does not support version ${oldest} or later of ${api.name}`,
  );
}
