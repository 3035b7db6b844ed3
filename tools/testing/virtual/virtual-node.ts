/**
 * A machine that runs the production node on virtual time, with an in-memory disk and network. The
 * node can be killed, paused or shut down, and the machine can lose power or its disk.
 */

import { type NodeConfig, parseNodeConfig } from '../../../broker/config/node-settings.ts';
import { type RunningNode, startLifecycle } from '../../../broker/main/lifecycle.ts';
import type { NodeRuntime } from '../../../broker/main/node-runtime.ts';
import { AccessControl } from '../../../broker/security/access-control.ts';
import { AuditLog } from '../../../broker/security/audit-log.ts';
import { openAuthenticator } from '../../../broker/security/authenticator.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type NodeId, nodeId } from '../../../proto/model/ids.ts';
import { type Logger, silentLogger } from '../../../proto/runtime/logger.ts';
import type { FileOperation } from './disk-faults.ts';
import { MemoryDisk } from './memory-disk.ts';
import type { CrashMode } from './memory-file.ts';
import { MemoryKeyValueStorage } from './memory-key-value.ts';
import type { MemoryRpcNetwork } from './rpc/memory-rpc-network.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { VirtualClock, VirtualClockOptions } from './virtual-clock.ts';
import { hostName, type VirtualWorld } from './virtual-network.ts';

export interface VirtualNodeOptions {
  readonly id: number;
  /** Settings by name, on top of the addresses. They are read at every start. */
  readonly settings: ReadonlyMap<string, string>;
  /** Latency of a file or key-value store flush. */
  readonly flushMs: number;
  /** How a power loss treats unflushed writes. */
  readonly crashMode: CrashMode;
  /** Called for each process. A killed one may log a little more, so check `clock.isStopped`. */
  createLogger(clock: VirtualClock): Logger;
  /** Reports the error that ends a process. Another starts shortly, as under a supervisor. */
  onFatalError(error: unknown): void;
  /** Reports each change of state, such as `start`, `kill` or `pause`. */
  onChange?(change: string): void;
  /** How the clock of the named process deviates from true time. */
  clockOptions?(process: string): VirtualClockOptions;
}

/** Everything that a machine keeps while it is off. */
export interface MachineStorage {
  readonly disk: MemoryDisk;
  readonly storage: MemoryKeyValueStorage;
}

type NodeState = 'down' | 'up' | 'paused' | 'stopping';

const restartDelayMs = 100;

export class VirtualNode {
  readonly id: NodeId;
  /** Clients connect to port 9092 of this host, and peers to port 9093. */
  readonly host: string;
  /** The running process; undefined during start-up and while down. */
  running: RunningNode | undefined;
  /** The clock of the latest process. */
  clock: VirtualClock | undefined;
  /** Number of process starts. */
  starts = 0;
  /** Number of power losses. */
  boots = 0;
  disk = new MemoryDisk();
  storage = new MemoryKeyValueStorage();
  readonly #world: VirtualWorld;
  readonly #rpc: MemoryRpcNetwork;
  readonly #options: VirtualNodeOptions;
  #state: NodeState = 'down';
  #slowMs = 0;

  constructor(world: VirtualWorld, rpc: MemoryRpcNetwork, options: VirtualNodeOptions) {
    this.#world = world;
    this.#rpc = rpc;
    this.#options = options;
    this.id = nodeId(options.id);
    this.host = hostName(options.id);
    this.#attach(this);
  }

  get state(): NodeState {
    return this.#state;
  }

  start(): void {
    if (this.#state !== 'down') return;
    const name = `node ${this.id} start ${++this.starts}`;
    this.#enter('up', 'start');
    this.#world.network.bringBack(this.id);
    const random = this.#world.random.fork(name);
    const originMs = random.below(1_000_000);
    const deviation = this.#options.clockOptions?.(name);
    const clock = this.#world.time.clockFor(name, { originMs, ...deviation });
    this.clock = clock;
    const runtime = this.createRuntime(clock, random);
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
    this.boots++;
    this.#world.network.vanish(this.id);
    this.#rpc.crash(this.host, false);
    const random = this.#world.random.fork(`power ${this.id} ${this.starts}`);
    this.disk.crash(random, this.#options.crashMode);
    this.storage.crash(random, 'random');
  }

  /** Cuts the power and replaces the disk, by default with an empty one. */
  loseDisk(replacement?: MachineStorage): void {
    this.losePower();
    this.#options.onChange?.('disk lost');
    this.#attach(replacement ?? { disk: new MemoryDisk(), storage: new MemoryKeyValueStorage() });
  }

  /** SIGSTOP: time passes, but the process does nothing until it is resumed. */
  pause(): void {
    if (this.#state !== 'up') return;
    this.#enter('paused', 'pause');
    this.clock?.pause();
    this.#world.network.stop(this.id);
  }

  resume(): void {
    if (this.#state !== 'paused') return;
    this.#enter('up', 'resume');
    this.#world.network.resume(this.id);
    this.clock?.resume();
  }

  /** SIGTERM, and a new process once the old one has ended; a kill may come in between. */
  restart(): void {
    const { running, starts } = this;
    if (this.#state !== 'up' || running === undefined) return;
    this.#enter('stopping', 'stop');
    const ended = (): void => {
      if (this.starts === starts && this.#state === 'stopping') this.onStopped();
    };
    running.stop().then(ended, ended);
  }

  /** Sets the extra latency of every flush. */
  slowDown(ms: number): void {
    this.#slowMs = ms;
    this.storage.flushMs = this.#options.flushMs + ms;
  }

  protected onStopped(): void {
    this.kill();
    this.start();
  }

  protected latencyOf({ kind }: FileOperation): number {
    return kind === 'sync' ? this.#options.flushMs + this.#slowMs : 0;
  }

  protected settings(): ReadonlyMap<string, string> {
    return new Map([
      ['node-id', String(this.id)],
      ['data', '/data'],
      ['listen', `${this.host}:9092`],
      ['peer-listen', `${this.host}:9093`],
      ['http-listen', `${this.host}:9094`],
      ['insecure-listen', 'true'],
      ['disk-reserve-bytes', '0'],
      ...this.#options.settings,
    ]);
  }

  protected createRuntime(clock: VirtualClock, random: SeededRandom): NodeRuntime {
    const logger = this.#options.createLogger(clock);
    return {
      clock,
      random,
      logRandom: random.fork('logs'),
      fileSystem: this.disk.mount(clock),
      keyValue: this.storage.mount(clock),
      logger,
      logThreshold: { level: 'info' },
      version: 'simulated',
      network: this.#world.network.of(this.id),
      createRpcServer: () => this.#rpc.host(this.host, clock, logger).createServer(),
      createHttpServer: () => refuse('HTTP server'),
      bootId: `boot-${this.id}-${this.boots}`,
      absolutePath: (path) => path,
      readText: (path) => refuse(`file ${path}`),
      onReload: () => undefined,
      flushLog: () => undefined,
    };
  }

  /** Leaves out the parts that a browser cannot run: sign-in, HTTP and Kafka's protocol. */
  protected startProcess(config: NodeConfig, runtime: NodeRuntime): Promise<RunningNode> {
    const metrics = () => refuse('metrics');
    const http = { address: '', serve: () => metrics, metrics, close: () => Promise.resolve() };
    return startLifecycle(config, runtime, new AbortController().signal, {
      createAccessControl: ({ image }) =>
        config.requiresAuthentication
          ? refuse('authentication')
          : new AccessControl(openAuthenticator, image, new AuditLog(silentLogger, runtime.clock)),
      listenHttp: () => Promise.resolve(http),
      serveKafka: () => undefined,
    });
  }

  async #run(runtime: NodeRuntime, clock: VirtualClock): Promise<void> {
    const parsed = parseNodeConfig(this.settings());
    if ('errors' in parsed) throw new Error(parsed.errors.join('; '));
    try {
      const running = await this.startProcess(parsed.config, runtime);
      if (clock.isStopped) return;
      this.running = running;
      this.#fail(await running.failed, clock);
    } catch (error) {
      this.#fail(error, clock);
    }
  }

  #fail(error: unknown, clock: VirtualClock): void {
    if (clock.isStopped) return;
    this.#options.onFatalError(error);
    this.kill();
    this.#world.time.clock.after(restartDelayMs, () => this.start());
  }

  #attach({ disk, storage }: MachineStorage): void {
    this.disk = disk;
    this.storage = storage;
    disk.latency = (operation) => this.latencyOf(operation);
    this.slowDown(this.#slowMs);
  }

  #enter(state: NodeState, change: string): void {
    this.#state = state;
    this.#options.onChange?.(change);
  }

  #end(change: string): boolean {
    if (this.#state === 'down') return false;
    this.running = undefined;
    this.#enter('down', change);
    this.clock?.stop();
    return true;
  }
}

function refuse(feature: string): never {
  throw new HighwaterError('INVALID_CONFIG', `a virtual node has no ${feature}`);
}
