/** The client: owns the connections and metadata for one cluster, and everything that uses them. */

import { targetReplicas } from '../proto/metadata/eligibility.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import type { NodeId, TopicPartition } from '../proto/model/ids.ts';
import { formatHostPort, parseHostPort } from '../proto/model/network/host-port.ts';
import type { Duration } from '../proto/model/settings/units.ts';
import { abortError } from '../proto/runtime/abort.ts';
import type { RpcConnector } from '../proto/runtime/rpc.ts';
import { type Admin, createAdmin } from './admin/admin.ts';
import { GroupAdmin } from './admin/group-admin.ts';
import { TransactionAdmin } from './admin/transaction-admin.ts';
import { ClientLog, type ClientLogger, describeCause, stallMs } from './client-log.ts';
import { type Closeable, type CloseOptions, CloseStages } from './closing.ts';
import { connectError } from './connect-errors.ts';
import { type ClientRuntime, ConnectionPool } from './connection/connection-pool.ts';
import {
  ClientCredentials,
  type CredentialOptions,
  findInvalidCredentials,
  isHeaderText,
} from './connection/credentials.ts';
import { withDistance } from './connection/distance.ts';
import { observeConnector } from './connection/observed-connector.ts';
import { ReachabilityMonitor } from './connection/reachability-monitor.ts';
import { Consumer } from './consumer/consumer.ts';
import type { ConsumerOptions } from './consumer/consumer-options.ts';
import { AdminCalls } from './context/admin-calls.ts';
import type { ClientContext } from './context/client-context.ts';
import { ListOffsetsBatcher } from './context/list-offsets-batcher.ts';
import { type EnsureOptions, type EnsureResult, ensure } from './definitions/ensure.ts';
import { JobQueue } from './definitions/job-queue.ts';
import { isQueue, type Queue } from './definitions/queue.ts';
import { closeWithoutDeadlock } from './handler-scope.ts';
import type { Lock } from './lock/lock.ts';
import { LockAdmin, type LockHolder } from './lock/lock-admin.ts';
import { LockManager, type LockOptions } from './lock/lock-manager.ts';
import { LockRouter } from './lock/lock-router.ts';
import { MetadataWatcher } from './metadata/metadata-watcher.ts';
import { Producer } from './producer/producer.ts';
import type { ProducerOptions } from './producer/producer-options.ts';
import { QueueWorker, type QueueWorkerOptions } from './queue/queue-worker.ts';
import { Reader } from './reader/reader.ts';
import type { ReaderOptions } from './reader/reader-options.ts';
import { Schedule } from './schedule/schedule.ts';
import { ScheduleAdmin } from './schedule/schedule-admin.ts';
import { type ScheduleOptions, scheduleSettings } from './schedule/schedule-options.ts';
import { Session } from './session.ts';
import { type ClientStats, createCounters } from './stats.ts';
import type { RecordOf, Topic } from './typed/topic.ts';
import { formatValue, type InMs, invalidRequest, isHostPort, withDurations } from './validation.ts';

/** Options for connecting to a cluster. */
export interface ClientOptions extends CredentialOptions {
  /** Bootstrap brokers, as `host:port`. An entry may list several, with commas. The client discovers the others from the metadata. */
  readonly brokers: readonly string[];
  /**
   * Name of this client in broker logs and group listings.
   * @defaultValue no name
   */
  readonly clientId?: string;
  /**
   * How long to keep trying the bootstrap brokers.
   * @defaultValue 10000
   */
  readonly connectTimeoutMs?: Duration;
  /**
   * A pino-compatible logger for warnings, rebalances and retries, or false to log nothing.
   * @defaultValue warnings go to `process.emitWarning`
   */
  readonly logger?: ClientLogger | false;
  /** Cancels connecting. It has no effect once the client is connected. */
  readonly signal?: AbortSignal;
}

const defaultConnectTimeoutMs = 10_000;
/** How long connecting may take before a warning. */
const slowConnectMs = 3_000;
/**
 * How long to look for an up-to-date broker after a stale one responded. Long enough to get past
 * two unresponsive brokers.
 */
const freshMetadataTimeoutMs = 3_500;

/**
 * A connection to one cluster, created by {@link connect}. Share one client across the application,
 * and close it on shutdown.
 */
export class Client implements AsyncDisposable {
  /**
   * Manages topics, queues, brokers, leaders, replicas, voters and feature levels, and reads
   * cluster events.
   */
  readonly admin: Admin;
  /** Lists, describes, resets and deletes consumer groups. */
  readonly groups: GroupAdmin;
  /** Lists, describes and aborts transactions. */
  readonly transactions: TransactionAdmin;
  /** Lists, describes and forcibly releases locks. */
  readonly locks: LockAdmin;
  /** Lists schedules. */
  readonly schedules: ScheduleAdmin;
  readonly #lockManager: LockManager;
  readonly #context: ClientContext;
  readonly #credentials: ClientCredentials;
  /** Open producers, consumers and readers, which are closed with the client. */
  readonly #resources = new Set<Closeable>();
  readonly #closeStages: CloseStages;
  /** Adds the jobs of all defined queues, so that they share batches. */
  #jobProducer: Producer | undefined;
  #closing: Promise<void> | undefined;
  #isClosed = false;

  /** @internal */
  constructor(runtime: ClientRuntime, options: ClientOptions, credentials: ClientCredentials) {
    const { logger, clientId } = options;
    const log = new ClientLog(runtime, logger);
    this.#credentials = credentials;
    this.#closeStages = new CloseStages(runtime.clock);
    const channels = new ConnectionPool(
      credentials.attachTo(this.#monitorReachability(runtime, log)),
      clientId === undefined ? {} : { 'highwater-client': clientId },
    );
    const metadata = new MetadataWatcher({
      runtime,
      channels,
      brokers: options.brokers,
      onFailing: (err, forMs) => {
        if (forMs < stallMs || metadata.view.brokers.size === 0) return;
        const message = `The client has lost its connection to the cluster, and keeps trying: ${describeCause(err)}`;
        log.warnPeriodically('HIGHWATER_CONNECTION_STALLED', message, { err });
      },
    });
    const calls = new AdminCalls(runtime, channels, metadata, log);
    const offsets = new ListOffsetsBatcher(channels, runtime);
    const session = new Session();
    metadata.onChange(() => session.forgetDeleted(metadata.view.topicsById));
    this.#context = {
      runtime,
      channels,
      metadata,
      calls,
      offsets,
      log,
      counters: createCounters(),
      session,
    };
    this.groups = new GroupAdmin(this.#context);
    this.transactions = new TransactionAdmin(this.#context);
    const lockRouter = new LockRouter(this.#context);
    this.locks = new LockAdmin(this.#context, lockRouter);
    this.schedules = new ScheduleAdmin(this.#context, this.locks);
    this.#lockManager = new LockManager(this.#context, lockRouter);
    this.admin = createAdmin(this.#context);
  }

  /**
   * Resolves once the first metadata has arrived.
   * @internal
   */
  async connected(options: InMs<ClientOptions>): Promise<void> {
    const { runtime, metadata, log } = this.#context;
    const { signal, connectTimeoutMs = defaultConnectTimeoutMs } = options;
    const deadlineMs = runtime.clock.now() + connectTimeoutMs;
    const isConnected = (): boolean => metadata.view.brokers.size > 0;
    // One denial is not final: each broker loads its own tokens, so another may know this one.
    const isSettled = (): boolean => isConnected() || metadata.firstDenial?.isUnanimous === true;
    const { hasCertificate = false } = runtime;
    const attempt = { brokers: options.brokers.join(', '), hasCertificate };
    const warnAtMs = runtime.clock.now() + slowConnectMs;
    if (warnAtMs < deadlineMs && !(await metadata.waitFor(isSettled, warnAtMs, signal))) {
      const err = connectError(metadata, { ...attempt, connectTimeoutMs: slowConnectMs });
      const message = `The client is still connecting, and gives up after connectTimeoutMs (${connectTimeoutMs}): ${describeCause(err)}`;
      log.warn('HIGHWATER_CONNECTION_STALLED', message, { err });
    }
    await metadata.waitFor(isSettled, deadlineMs, signal);
    if (!isConnected()) throw connectError(metadata, { ...attempt, connectTimeoutMs });
    // With stale metadata, keys could be partitioned by an outdated partition count.
    const searchEndMs = Math.min(
      deadlineMs,
      runtime.clock.now() + withDistance(runtime, freshMetadataTimeoutMs),
    );
    await metadata.waitFor(() => !metadata.isSearching, searchEndMs, signal);
  }

  /**
   * For the restore commands, which make calls that are not part of the public API.
   * @internal
   */
  get context(): ClientContext {
    return this.#context;
  }

  /**
   * The last connection error while no broker is reachable, otherwise undefined. The client keeps
   * retrying.
   */
  get outage(): HighwaterError | undefined {
    return this.#context.metadata.outage;
  }

  /** Returns counters, buffer sizes and consumer lag, without contacting a broker. */
  stats(): ClientStats {
    const resources = [...this.#resources];
    const producers = resources.filter((resource) => resource instanceof Producer);
    const consumers = resources.filter((resource) => resource instanceof Consumer);
    return {
      isConnected: !this.#isClosed && this.outage === undefined,
      ...this.#context.counters,
      sendBufferBytes: producers.reduce((sum, { bufferedBytes }) => sum + bufferedBytes, 0),
      consumers: consumers.map((consumer) => consumer.stats()),
    };
  }

  /** Whether the broker is fenced, according to the cached metadata. */
  isFenced(node: number): boolean {
    return this.#context.metadata.view.brokers.get(node as NodeId)?.fenced === true;
  }

  /**
   * The replicas of a partition according to the cached metadata, without those that a reassignment
   * is removing. Undefined if the partition is unknown.
   */
  replicasOf({ topic, partition }: TopicPartition): readonly number[] | undefined {
    const found = this.#context.metadata.view.topicsByName.get(topic)?.partitions[partition];
    return found && targetReplicas(found);
  }

  /** Creates a producer, which shares this client's connections. */
  producer(options: ProducerOptions = {}): Producer {
    this.#checkOpen();
    const { tracing } = this.#context.runtime;
    return this.#track(
      (onClosed) => new Producer(this.#context, options, onClosed, tracing),
      options,
    );
  }

  /** Creates a consumer, which starts joining its group immediately. */
  consumer<T extends string | Topic = string>(
    // Inferring `T` apart from `group` keeps TypeScript from blaming `topics` for a misspelled `group`.
    options: ConsumerOptions<string | Topic> & { readonly topics?: readonly T[] },
  ): Consumer<RecordOf<T>> {
    this.#checkOpen();
    return this.#track((onClosed) => new Consumer(this.#context, options, onClosed), options);
  }

  /**
   * Creates the topics and queues that are missing, and checks the declared settings of the others.
   * Every instance of an application can call it at startup. It never deletes anything.
   *
   * @param definitions - Results of {@link defineTopic} and {@link defineQueue}, or topic names.
   * @throws `SETTINGS_DIFFER`, which lists each difference that `apply` does not allow to be changed.
   * @example
   * await hw.ensure([orders, mail]);
   */
  ensure(
    definitions: readonly (string | Topic | Queue)[],
    options: EnsureOptions = {},
  ): Promise<EnsureResult[]> {
    return ensure(this.#context, this.admin, definitions, options);
  }

  /**
   * Returns a defined queue, to add jobs to it and to run them. Given a name, it returns only a
   * worker, as for a queue on several topics.
   *
   * @example
   * const queue = hw.queue(mail);
   * await queue.add({ to: 'ann@example.com' });
   * await queue.run((job) => deliver(job.value), { concurrency: 32 });
   */
  queue<Q extends string | Queue, T extends string | Topic = string>(
    queue: Q,
    options?: QueueWorkerOptions<T>,
  ): Q extends Queue ? JobQueue<Q['topic']> : QueueWorker<RecordOf<T>>;
  queue(
    queue: string | Queue,
    options: QueueWorkerOptions<string | Topic> = {},
  ): QueueWorker<unknown> | JobQueue {
    this.#checkOpen();
    if (!isQueue(queue))
      return this.#track(
        (onClosed) => new QueueWorker(this.#context, queue, options, onClosed),
        options,
      );
    if (options.topics !== undefined)
      throw invalidRequest(`queue "${queue.name}" has its topic in its definition; remove topics`);
    return new JobQueue(queue, {
      clock: this.#context.runtime.clock,
      producer: () => (this.#jobProducer ??= this.producer()),
      createWorker: () => this.queue(queue.name, { ...options, topics: [queue.topic] }),
    });
  }

  /**
   * Produces a record at each occurrence of a cron expression. Call it in every instance of the
   * application: each occurrence is produced once. It resolves when this instance is active or
   * standing by.
   *
   * @example
   * await hw.schedule('digest', { cron: '0 7 * * *', timeZone: 'Europe/Berlin', topic: 'emails', value: 'digest' });
   */
  async schedule<T extends string | Topic = string>(
    name: string,
    options: ScheduleOptions<T>,
  ): Promise<Schedule> {
    const settings = await scheduleSettings<T>(name, options, this.#context.runtime.clock.wall());
    this.#checkOpen();
    const schedule = this.#track(
      (onClosed) => new Schedule(this.#context, this.#lockManager, settings, onClosed),
    );
    await schedule.start(this.admin);
    return schedule;
  }

  /** Creates a reader, which reads a topic without a consumer group. */
  reader<T extends string | Topic = string>(options: ReaderOptions<T>): Reader<RecordOf<T>> {
    this.#checkOpen();
    return this.#track((onClosed) => new Reader(this.#context, options, onClosed));
  }

  /**
   * Acquires a lock, waiting behind those who asked first. It is renewed until it is released or the
   * client is closed. Locks are not reentrant: a second call waits for the first.
   *
   * @example
   * await using lock = await hw.lock('indexer');
   * await lock.fence('index');
   * await producer.send({ topic: 'index', value }, { guard: lock });
   */
  lock(name: string, options: LockOptions = {}): Promise<Lock> {
    return this.#lockManager.acquire(name, options);
  }

  /** Like {@link lock}, but resolves to undefined if the lock has a holder or waiters. */
  tryLock(name: string, options: LockOptions = {}): Promise<Lock | undefined> {
    return this.#lockManager.tryAcquire(name, options);
  }

  /**
   * Yields a lock's holder, or undefined while it has none: at once, and then after each change. It
   * may skip short-lived holders, but never goes back to an earlier one. It ends when the signal
   * aborts or the client is closed.
   */
  watchLock(
    name: string,
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<LockHolder | undefined> {
    return this.#lockManager.watch(name, options);
  }

  /**
   * Returns this client's default session or, given a token from {@link Session.token}, a new
   * session that continues from it. Pass that session to producers and readers.
   */
  session(token?: string): Session {
    return token === undefined ? this.#context.session : new Session(token);
  }

  /**
   * Closes the client's consumers, queue workers, schedules, producers, readers, locks and connections. It
   * resolves within `timeoutMs`, even during an outage. Running handlers get four fifths of that time,
   * and pending sends most of the rest.
   *
   * The default of 25 seconds grows to fit any longer `closeTimeoutMs` that you have set. Awaited
   * inside a handler, it only starts the close, which ends after that handler.
   */
  close(options: CloseOptions = {}): Promise<void> {
    this.#context.runtime.checkTimers?.();
    for (const resource of this.#resources)
      if (resource instanceof Producer)
        resource.checkOutsideTransaction(
          'close()',
          'close the client after transaction() has resolved',
        );
    this.#closeStages.limit(options);
    return closeWithoutDeadlock(
      this.#context.runtime.clock,
      (owner) => this.#resources.has(owner as Closeable),
      () => (this.#closing ??= this.#close()),
    );
  }

  /** Calls {@link close}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(): Promise<void> {
    // Consumers and workers close first: their handlers may still use or create producers and readers.
    const consumers = [...this.#resources].filter(
      (resource) =>
        resource instanceof Consumer ||
        resource instanceof QueueWorker ||
        resource instanceof Schedule,
    );
    const stages = this.#closeStages;
    await stages.run('handlers', consumers);
    await stages.run('leaving', consumers);
    this.#isClosed = true;
    for (const consumer of consumers) this.#resources.delete(consumer);
    await stages.run('sends', [...this.#resources]);
    // Locks go last, because they may guard the writes that were just flushed.
    await stages.run('locks', [this.#lockManager]);
    if (stages.isLate)
      this.#context.log.warn(
        'HIGHWATER_CLOSE_TIMED_OUT',
        'The client closed before its work had finished. Unfinished records and jobs will be delivered again, and unacknowledged sends have failed. To wait longer, raise timeoutMs in close().',
      );
    this.#credentials.close();
    this.#context.metadata.close();
    await this.#context.channels.close();
  }

  #monitorReachability({ connector, clock, warn }: ClientRuntime, log: ClientLog): RpcConnector {
    if (warn === undefined) return connector;
    const monitor = new ReachabilityMonitor({
      clock,
      liveBrokerAt: (address) => {
        // During an outage the metadata cannot be trusted, and `outage` already reports the
        // problem.
        if (this.#closing !== undefined || this.outage !== undefined) return undefined;
        const brokers = [...this.#context.metadata.view.brokers.values()];
        return brokers.find((broker) => !broker.fenced && formatHostPort(broker) === address);
      },
      warn: (text) => log.warn('HIGHWATER_BROKER_UNREACHABLE', text),
    });
    return observeConnector(connector, (address, purpose) => monitor.observeCall(address, purpose));
  }

  #track<Resource extends Closeable>(
    open: (onClosed: () => void) => Resource,
    options: { readonly closeTimeoutMs?: Duration } = {},
  ): Resource {
    const resource: Resource = open(() => this.#resources.delete(resource));
    this.#resources.add(resource);
    this.#closeStages.allow(options.closeTimeoutMs);
    return resource;
  }

  #checkOpen(): void {
    this.#context.runtime.checkTimers?.();
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'the client is closed');
  }
}

/**
 * Creates a client on a real or simulated runtime, and waits until it is connected. Without
 * `needsMetadata`, it settles for a broker that has not registered with a controller.
 */
export async function openClient(
  runtime: ClientRuntime,
  userOptions: ClientOptions,
  { needsMetadata = true } = {},
): Promise<Client> {
  const options = withDurations(normalizeBrokers(userOptions));
  const problem = findInvalidOption(options);
  if (problem !== undefined) throw new HighwaterError('INVALID_CONFIG', problem);
  if (options.signal?.aborted === true) throw abortError(options.signal);
  const credentials = new ClientCredentials(
    options,
    runtime,
    new ClientLog(runtime, options.logger),
  );
  if (typeof options.token === 'function')
    await credentials.fetchToken(
      options.connectTimeoutMs ?? defaultConnectTimeoutMs,
      options.signal,
    );
  const client = new Client(runtime, options, credentials);
  try {
    await client.connected(options);
    return client;
  } catch (caught) {
    if (!needsMetadata && HighwaterError.from(caught).details['unregistered'] !== undefined)
      return client;
    await client.close();
    throw caught;
  }
}

/** Splits comma-separated addresses, as from an environment variable, and brackets IPv6 hosts. */
function normalizeBrokers(options: ClientOptions): ClientOptions {
  const { brokers } = options;
  if (!Array.isArray(brokers)) return options;
  const normalized = brokers.flatMap((entry: unknown) =>
    typeof entry === 'string'
      ? entry.split(',').map((text) => normalizeAddress(text.trim()))
      : entry,
  );
  return { ...options, brokers: normalized as readonly string[] };
}

function normalizeAddress(text: string): string {
  const address = isHostPort(text) ? parseHostPort(text) : undefined;
  return address === undefined ? text : formatHostPort(address);
}

/** Describes the first invalid option. */
function findInvalidOption(options: ClientOptions): string | undefined {
  const { brokers, connectTimeoutMs = 0, clientId = '' } = options;
  if (!Array.isArray(brokers) || brokers.length === 0)
    return "brokers: expected a list of host:port, as in brokers: ['127.0.0.1:9092']";
  const invalidIndex = brokers.findIndex((address: string) => !isHostPort(address));
  if (invalidIndex >= 0)
    return `brokers: invalid address ${formatValue(brokers[invalidIndex])}; expected host:port`;
  if (typeof connectTimeoutMs !== 'number' || !(connectTimeoutMs >= 0))
    return `connectTimeoutMs ${formatValue(connectTimeoutMs)}: expected a number >= 0`;
  if (!isHeaderText(clientId))
    return 'clientId: expected printable ASCII without leading or trailing whitespace';
  return findInvalidCredentials(options);
}
