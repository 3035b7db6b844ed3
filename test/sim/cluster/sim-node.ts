/**
 * Runs the production node, as `highwater server` starts it, on virtual time with an in-memory disk
 * and network. The node can be killed, paused or shut down, and can lose power or its disk.
 */

import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import type { NodeRuntime } from '../../../broker/main/node-runtime.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type NodeId, nodeId } from '../../../proto/model/ids.ts';
import { parseNodeConfig } from '../../../proto/model/node-settings.ts';
import { FileSystemError } from '../../../proto/runtime/file-system.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { MemoryDisk } from '../../../proto/virtual/memory-disk.ts';
import { MemoryKeyValueStorage } from '../../../proto/virtual/memory-key-value.ts';
import type { MemoryRpcNetwork } from '../../../proto/virtual/rpc/memory-rpc-network.ts';
import type { VirtualClock } from '../../../proto/virtual/virtual-clock.ts';
import type { MemoryBucket } from '../../support/runtime/memory-bucket.ts';
import { watchDescriptors } from '../checkers/descriptors.ts';
import type { LeasedBroker } from '../checkers/leases.ts';
import { formatError, type World } from '../world.ts';
import { emptyStorage, type MachineStorage } from './machine-storage.ts';
import { damageLogTails, type TailDamage } from './tail-damage.ts';

export interface SimNodeOptions {
  readonly id: number;
  /** Settings by name, on top of the addresses. */
  readonly settings: ReadonlyMap<string, string>;
  /** Latency of a file or key-value store flush. */
  readonly flushMs: number;
  readonly crashMode: 'prefix' | 'random';
  readonly bucket?: MemoryBucket | undefined;
  /** Overrides of the product's internal limits. */
  readonly bounds?: Partial<NodeRuntime>;
  /** How fast the node's clock runs, and how far its wall clock is off. */
  readonly clockRate: number;
  readonly wallSkewMs: number;
}

type NodeState = 'down' | 'up' | 'paused' | 'stopping';

export class SimNode {
  readonly id: NodeId;
  readonly host: string;
  /** The running process; undefined during start-up and while down. */
  running: RunningNode | undefined;
  /** Number of process starts. */
  starts = 0;
  /** The message of the error that ended the latest process, if one did. */
  failure: string | undefined;
  disk = new MemoryDisk();
  storage = new MemoryKeyValueStorage();
  /** Called before each disk operation. */
  onOperation: ((kind: string, path: string) => void) | undefined;
  readonly #world: World;
  readonly #rpc: MemoryRpcNetwork;
  readonly #options: SimNodeOptions;
  #state: NodeState = 'down';
  #clock: VirtualClock | undefined;
  #boots = 0;
  #disks = 0;
  #damagedDisk: number | undefined;
  #slowMs = 0;
  /** Changed settings, which take effect at the next start. */
  readonly overrides = new Map<string, string>();

  constructor(world: World, rpc: MemoryRpcNetwork, options: SimNodeOptions) {
    this.#world = world;
    this.#rpc = rpc;
    this.#options = options;
    this.id = nodeId(options.id);
    this.host = `host-${options.id}`;
    this.#attachStorage(emptyStorage());
  }

  get state(): NodeState {
    return this.#state;
  }

  /** The metadata revision that the broker has applied. */
  get revision(): number {
    return this.running?.broker?.image.revision ?? 0;
  }

  /** Current time on the process's clock. */
  get now(): number {
    return this.#clock?.now() ?? 0;
  }

  get wallMs(): number {
    return this.#clock?.wall() ?? 0;
  }

  get replicas(): Iterable<PartitionDriver> {
    return this.running?.broker?.replicas() ?? [];
  }

  /** The lease of the current broker process. */
  get lease(): LeasedBroker {
    const { running, id } = this;
    const clock = this.#clock;
    return {
      id,
      now: () => clock?.now() ?? 0,
      leaseUntil: () => running?.broker?.metadata.leaseUntilMs ?? 0,
    };
  }

  /** Number of power losses. */
  get boots(): number {
    return this.#boots;
  }

  /** Incremented whenever the disk is replaced or damaged. */
  get disks(): number {
    return this.#disks;
  }

  /** Whether log tails were damaged on the current disk. */
  get hasDamagedDisk(): boolean {
    return this.#damagedDisk === this.#disks;
  }

  get isVoter(): boolean {
    return this.#options.settings.get('roles')?.includes('controller') ?? true;
  }

  get isBroker(): boolean {
    return this.#options.settings.get('roles')?.includes('broker') ?? true;
  }

  start(): void {
    if (this.#state !== 'down') return;
    this.#state = 'up';
    this.failure = undefined;
    const name = `node ${this.id} start ${++this.starts}`;
    this.#note('start');
    this.#world.network.bringBack(this.id);
    const random = this.#world.random.fork(name);
    const clock = this.#world.time.clockFor(name, {
      originMs: random.below(1_000_000),
      rate: this.#options.clockRate,
      wallSkewMs: this.#options.wallSkewMs,
      preempt: this.#world.preemptionOf(name),
    });
    this.#clock = clock;
    const runtime = { ...this.#runtime(clock, random), logRandom: random.fork('logs') };
    clock.soon(() => void this.#run(runtime, clock));
  }

  /** SIGKILL: the page cache stays, connections are closed by the machine. */
  kill(): void {
    if (!this.#end('kill')) return;
    this.#world.network.kill(this.id);
    this.#rpc.crash(this.host, true);
    this.disk.killProcess();
    this.storage.killProcess();
  }

  /** Cuts the power. Peers see no disconnect, and unflushed writes are lost or torn. */
  losePower(): void {
    if (!this.#end('power')) return;
    this.#boots++;
    this.#world.network.vanish(this.id);
    this.#rpc.crash(this.host, false);
    const random = this.#world.random.fork(`power ${this.id} ${this.starts}`);
    this.disk.crash(random, this.#options.crashMode);
    this.storage.crash(random, 'random');
  }

  /** Cuts the power and replaces the disk, by default with an empty one. */
  loseDisk(replacement = emptyStorage()): void {
    this.losePower();
    this.#note('disk lost');
    this.#attachStorage(replacement);
  }

  /** Damages the end of every log while the node is down. It counts as a loss of storage. */
  damageLogTails(kind: TailDamage): void {
    this.#disks++;
    this.#damagedDisk = this.#disks;
    this.#note(`log tails damaged: ${kind}`);
    damageLogTails(this.disk, kind);
  }

  pause(): void {
    if (this.#state !== 'up') return;
    this.#state = 'paused';
    this.#note('pause');
    this.#clock?.pause();
    this.#world.network.stop(this.id);
  }

  resume(): void {
    if (this.#state !== 'paused') return;
    this.#state = 'up';
    this.#note('resume');
    this.#world.network.resume(this.id);
    this.#clock?.resume();
  }

  /** SIGTERM, and a new process once the old one has ended; a kill may come in between. */
  restart(): void {
    const { running } = this;
    if (this.#state !== 'up' || running === undefined) return;
    this.#state = 'stopping';
    this.#note('stop');
    const { starts } = this;
    const ended = (): void => {
      if (this.starts !== starts || this.#state !== 'stopping') return;
      this.#world.reach('clean shutdown');
      this.kill();
      this.start();
    };
    running.stop().then(ended, ended);
  }

  /** Sets the extra latency of every flush. */
  slowDown(ms: number): void {
    this.#slowMs = ms;
    this.storage.flushMs = this.#options.flushMs + ms;
  }

  jumpWall(ms: number): void {
    this.#clock?.jumpWall(ms);
  }

  #attachStorage({ disk, storage }: MachineStorage): void {
    const { flushMs } = this.#options;
    this.#disks++;
    this.disk = disk;
    this.storage = storage;
    this.disk.allowsInlineWrite = () => this.id % 2 === 0;
    this.disk.allowsInlineRead = () => {
      const isCached = this.id % 2 === 1;
      if (isCached) this.#world.reach('segment read from the page cache');
      return isCached;
    };
    this.disk.latency = ({ kind, path }) => {
      if (path.includes('journal')) this.#reachJournal(kind);
      if (kind === 'read' && path.endsWith('.log') && this.running !== undefined)
        this.#world.reach('segment read while serving');
      this.onOperation?.(kind, path);
      return kind === 'sync' ? flushMs + this.#slowMs : 0;
    };
    this.storage.flushMs = flushMs + this.#slowMs;
  }

  #reachJournal(kind: string): void {
    if (kind === 'sync') this.#world.reach('journal flushed');
    if (kind === 'read' && this.running === undefined) this.#world.reach('journal replayed');
  }

  #end(how: string): boolean {
    if (this.#state === 'down') return false;
    this.#state = 'down';
    this.running = undefined;
    this.#note(how);
    this.#clock?.stop();
    return true;
  }

  async #run(runtime: NodeRuntime, clock: VirtualClock): Promise<void> {
    const parsed = parseNodeConfig(this.#settings());
    if ('errors' in parsed) throw new Error(parsed.errors.join('; '));
    try {
      const running = await startNode(parsed.config, runtime, new AbortController().signal);
      if (clock.isStopped) return;
      this.running = running;
      this.#onFatalError(await running.failed, clock);
    } catch (error) {
      this.#onFatalError(error, clock);
    }
  }

  /** Handles a fatal error as a supervisor would, by restarting the process. */
  #onFatalError(error: unknown, clock: VirtualClock): void {
    if (clock.isStopped) return;
    const { code, message } = HighwaterError.from(error);
    this.failure = message;
    this.#note(`failed ${code} ${message}`);
    this.#world.reach(`node-failed ${code}`);
    // A full disk may fail start-up or shutdown, which write out the flush journal, but never a
    // serving node.
    const isServing = this.#state === 'up' && this.running !== undefined;
    const isExpectedDiskFull = error instanceof FileSystemError && error.isFull && !isServing;
    if (code === 'INTERNAL' && !isExpectedDiskFull)
      this.#world.fail('no-defect', `node ${this.id}: ${formatError(error)}`);
    this.kill();
    this.#world.time.clock.after(100, () => this.start());
  }

  #settings(): ReadonlyMap<string, string> {
    return new Map([
      ['node-id', String(this.id)],
      ['data', '/data'],
      ['listen', `${this.host}:9092`],
      ['peer-listen', `${this.host}:9093`],
      ['http-listen', `${this.host}:9094`],
      ['insecure-listen', 'true'],
      ['disk-reserve-bytes', '0'],
      ...this.#options.settings,
      ...this.overrides,
    ]);
  }

  #runtime(clock: VirtualClock, random: NodeRuntime['random']): NodeRuntime {
    const logger = createTraceLogger(this.#world, this.id, clock);
    const { bounds } = this.#options;
    const fileSystem = this.disk.mount(clock);
    const maxOpenFiles = bounds?.logLimits?.maxOpenFiles;
    const isServing = (): boolean => this.running !== undefined;
    if (maxOpenFiles !== undefined)
      watchDescriptors(this.#world, fileSystem, { disk: this.disk, maxOpenFiles, isServing });
    return {
      ...bounds,
      clock,
      random,
      fileSystem,
      keyValue: this.storage.mount(clock),
      objectStore: this.#options.bucket?.mount(clock),
      logger,
      logThreshold: { level: 'info' },
      version: 'simulated',
      network: this.#world.network.of(this.id),
      createRpcServer: () => this.#rpc.host(this.host, clock, logger).createServer(),
      createHttpServer: () => noopHttpServer,
      bootId: `boot-${this.id}-${this.#boots}`,
      absolutePath: (path) => path,
      readText: () => '',
      onReload: () => undefined,
      flushLog: () => undefined,
    };
  }

  #note(message: string): void {
    this.#world.note(`n${this.id} ${message}`);
  }
}

/** Returns a logger that writes to the trace and the coverage counters until the process ends. */
function createTraceLogger(world: World, node: number, clock: VirtualClock): Logger {
  const log = (event: string, message: string, fields: object = {}): void => {
    if (clock.isStopped) return;
    // Broker state events carry their reason in the message.
    const reason =
      'reason' in fields ? String(fields.reason) : /^broker \d+: (.+)/.exec(message)?.[1];
    world.note(`n${node} ${event} ${JSON.stringify(fields, jsonReplacer)}`);
    world.reach(event);
    for (const listener of world.logListeners) listener(event, fields);
    if (reason !== undefined) world.reach(`${event} ${reason}`);
  };
  const logger: Logger = {
    debug() {},
    info: log,
    warn: log,
    error(event, message, fields) {
      log(event, message, fields);
      if (!clock.isStopped) world.reach(`error ${event}`);
    },
    with: () => logger,
  };
  return logger;
}

function jsonReplacer(_key: string, value: unknown): unknown {
  if (typeof value === 'bigint') return String(value);
  return value instanceof Error ? value.message : value;
}

/** Simulated nodes serve no HTTP requests. */
const noopHttpServer = {
  route: () => undefined,
  listen: (_host: string, port: number) => Promise.resolve(port),
  close: () => Promise.resolve(),
};
