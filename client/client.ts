/** One client of one cluster: its connections, its view of the metadata, and what it opened. */
import { stayingReplicas } from '../proto/metadata/eligibility.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import { formatHostPort, parseHostPort } from '../proto/model/host-port.ts';
import type { NodeId } from '../proto/model/ids.ts';
import type { RpcConnector, RpcHeaders } from '../proto/runtime/rpc.ts';
import { type Admin, createAdmin } from './admin/admin.ts';
import { AdminCalls } from './admin/admin-calls.ts';
import type { PartitionRef } from './admin/cluster-admin.ts';
import { GroupAdmin } from './admin/group-admin.ts';
import type { ClientParts } from './client-parts.ts';
import { BrokerChannels, type ClientMachine } from './connection/broker-channels.ts';
import { isHostPort, shown } from './connection/checked-input.ts';
import { UnreachedBrokers } from './connection/unreached-brokers.ts';
import { cancelledBefore } from './connection/waiting.ts';
import { watchedConnector } from './connection/watched-connector.ts';
import { Consumer } from './consumer/consumer.ts';
import type { ConsumerOptions } from './consumer/consumer-options.ts';
import { MetadataWatch } from './metadata/metadata-watch.ts';
import { notConnected } from './metadata/not-connected.ts';
import { Producer } from './producer/producer.ts';
import type { ProducerOptions } from './producer/producer-options.ts';
import { OffsetQuestions } from './reader/offset-questions.ts';
import { Reader } from './reader/reader.ts';
import type { ReaderOptions } from './reader/reader-options.ts';
import { Session } from './session/session.ts';

/** How to reach a cluster. */
export interface ClientOptions {
  /** Some of its brokers, `host:port`; the others are learned. */
  readonly brokers: readonly string[];
  /** Bearer token. */
  readonly token?: string;
  /** A name for logs and lists of the cluster. */
  readonly clientId?: string;
  /** How long to look for a broker that answers; 10 s by default. */
  readonly connectTimeoutMs?: number;
  readonly signal?: AbortSignal;
}

const connectTimeoutMsDefault = 10_000;
/** So long a broker in touch is looked for where a stale one has answered: two that are silent take that. */
const searchMs = 3_500;

export class Client implements AsyncDisposable {
  /** Topics, brokers, leaders, replicas, voters, features, events. */
  readonly admin: Admin;
  /** Consumer groups: members, lag, reset, delete. */
  readonly groups: GroupAdmin;
  readonly #parts: ClientParts;
  /** Producers and readers that are open: they are closed with the client. */
  readonly #opened = new Set<{ close(): Promise<void> }>();
  #closing: Promise<void> | undefined;
  #isClosed = false;

  constructor(machine: ClientMachine, options: ClientOptions) {
    const channels = new BrokerChannels(this.#watched(machine), headersOf(options));
    const metadata = new MetadataWatch({ machine, channels, brokers: options.brokers });
    const calls = new AdminCalls(machine, channels, metadata);
    const offsets = new OffsetQuestions(channels, machine);
    const session = new Session();
    metadata.onChange(() => session.forgetDeleted(metadata.view.topicsById));
    this.#parts = { machine, channels, metadata, calls, offsets, session };
    this.groups = new GroupAdmin(this.#parts);
    this.admin = createAdmin(this.#parts);
  }

  /** Resolves once a broker has told what the cluster looks like. */
  async connected(options: ClientOptions): Promise<void> {
    const { machine, metadata } = this.#parts;
    const { signal, connectTimeoutMs = connectTimeoutMsDefault } = options;
    const deadlineMs = machine.clock.now() + connectTimeoutMs;
    const isConnected = (): boolean => metadata.view.brokers.size > 0;
    // One denial is not the end: each node reads its own tokens, and another may know this one already.
    const isOver = (): boolean => isConnected() || metadata.firstDenial?.isOfAll === true;
    await metadata.reached(isOver, deadlineMs, signal);
    if (!isConnected()) {
      const { hasCertificate = false } = machine;
      const brokers = options.brokers.join(', ');
      throw notConnected(metadata, { brokers, connectTimeoutMs, hasCertificate });
    }
    // Keys would be placed by the partitions that a topic had when that broker was cut off.
    const searchEndMs = Math.min(deadlineMs, machine.clock.now() + searchMs);
    await metadata.reached(() => !metadata.isSearching, searchEndMs, signal);
  }

  /** While no broker answers: why the last one did not. The client goes on trying. */
  get outage(): HighwaterError | undefined {
    return this.#parts.metadata.outage;
  }

  /** Whether a broker was fenced when the cluster was last heard of. Nobody is asked. */
  isFenced(node: number): boolean {
    return this.#parts.metadata.view.brokers.get(node as NodeId)?.fenced === true;
  }

  /** Who was to hold a partition when the cluster was last heard of; undefined if there was none. Nobody is asked. */
  replicasOf({ topic, partition }: PartitionRef): readonly number[] | undefined {
    const found = this.#parts.metadata.view.topicsByName.get(topic)?.partitions[partition];
    return found && stayingReplicas(found);
  }

  /** A producer; it shares the client's connections. */
  producer(options: ProducerOptions = {}): Producer {
    this.#checkOpen();
    return this.#keep((onClosed) => new Producer(this.#parts, options, onClosed));
  }

  /** A member of a group, which it joins at once. */
  consumer(options: ConsumerOptions): Consumer {
    this.#checkOpen();
    return this.#keep((onClosed) => new Consumer(this.#parts, options, onClosed));
  }

  /** A reader without a group. */
  reader(options: ReaderOptions): Reader {
    this.#checkOpen();
    return this.#keep((onClosed) => new Reader(this.#parts, options, onClosed));
  }

  /**
   * What this client has written and seen. With a token: a session that goes on where the token was
   * taken, to be given to producers and readers.
   */
  session(token?: string): Session {
    return token === undefined ? this.#parts.session : new Session(token);
  }

  /** Closes everything that was opened here. Always returns. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(): Promise<void> {
    // Handlers of a run end first: until then they write and read with what is open here, or open more.
    const consumers = [...this.#opened].filter((one) => one instanceof Consumer);
    await Promise.all(consumers.map((one) => one.close()));
    this.#isClosed = true;
    await Promise.all(Array.from(this.#opened, (one) => one.close()));
    this.#parts.metadata.close();
    await this.#parts.channels.close();
  }

  #watched({ connector, clock, warn }: ClientMachine): RpcConnector {
    if (warn === undefined) return connector;
    const unreached = new UnreachedBrokers({
      clock,
      liveAt: (address) => {
        // An outage is told as one, and what was last heard of the brokers says nothing then.
        if (this.#closing !== undefined || this.outage !== undefined) return undefined;
        const brokers = [...this.#parts.metadata.view.brokers.values()];
        return brokers.find((broker) => !broker.fenced && formatHostPort(broker) === address);
      },
      warn: (text) => warn(text, { code: 'HIGHWATER_BROKER_UNREACHED' }),
    });
    return watchedConnector(connector, (address, purpose) => unreached.watcherOf(address, purpose));
  }

  #keep<Opened extends { close(): Promise<void> }>(open: (onClosed: () => void) => Opened): Opened {
    const opened: Opened = open(() => this.#opened.delete(opened));
    this.#opened.add(opened);
    return opened;
  }

  #checkOpen(): void {
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'the client is closed');
  }
}

/** A client that has met its cluster. The machine is given, so that it may be a simulated one. */
export async function openClient(machine: ClientMachine, given: ClientOptions): Promise<Client> {
  const options = withPlainAddresses(given);
  const fault = faultOf(options);
  if (fault !== undefined) throw new HighwaterError('INVALID_CONFIG', fault);
  if (options.signal?.aborted === true) throw cancelledBefore(options.signal);
  const client = new Client(machine, options);
  try {
    await client.connected(options);
    return client;
  } catch (caught) {
    await client.close();
    throw caught;
  }
}

/** A list that was one text has blanks behind its commas, and an IPv6 host is dialled in brackets. */
function withPlainAddresses(options: ClientOptions): ClientOptions {
  const { brokers } = options;
  if (!Array.isArray(brokers)) return options;
  const plain = brokers.map((one: unknown) =>
    typeof one === 'string' ? plainAddress(one.trim()) : one,
  );
  return { ...options, brokers: plain as readonly string[] };
}

function plainAddress(text: string): string {
  const address = isHostPort(text) ? parseHostPort(text) : undefined;
  return address === undefined ? text : formatHostPort(address);
}

/** What cannot be meant. A token is never repeated: errors end up in logs. */
function faultOf(options: ClientOptions): string | undefined {
  const { brokers, connectTimeoutMs = 0, token = '', clientId = '' } = options;
  if (!Array.isArray(brokers) || brokers.length === 0)
    return 'brokers: expected a list of host:port';
  const wrong = brokers.findIndex((address: string) => !isHostPort(address));
  if (wrong >= 0) return `brokers: ${shown(brokers[wrong])} is not accepted; expected host:port`;
  if (typeof connectTimeoutMs !== 'number' || !(connectTimeoutMs >= 0))
    return `connectTimeoutMs ${shown(connectTimeoutMs)}: expected a number from 0`;
  const odd = Object.entries({ token, clientId }).find(([, text]) => !isHeaderText(text));
  if (odd === undefined) return undefined;
  return `${odd[0]}: expected printable ASCII, without a space or a line break at its ends`;
}

function isHeaderText(text: unknown): boolean {
  return typeof text === 'string' && /^[ -~]*$/.test(text) && text.trim() === text;
}

function headersOf(options: ClientOptions): RpcHeaders {
  const { token, clientId } = options;
  return {
    ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
    ...(clientId === undefined ? {} : { 'highwater-client': clientId }),
  };
}
