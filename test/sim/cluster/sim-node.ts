/**
 * A node of the simulated cluster: the production node, as `highwater server` starts it, on a machine
 * of virtual time, memory disk and memory networks. The disk outlives the processes; a process can be
 * killed, stopped and continued, stopped in order, lose power, and find an empty disk.
 */
import type { Machine, NodeRules } from '../../../broker/main/machine.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type NodeId, nodeId } from '../../../proto/model/ids.ts';
import { parseNodeConfig } from '../../../proto/model/node-settings.ts';
import { FileSystemError } from '../../../proto/runtime/file-system.ts';
import type { MemoryRpcNetwork } from '../../support/rpc/memory-rpc-network.ts';
import { MemoryDisk } from '../../support/runtime/memory-disk.ts';
import { MemoryKeyValueStorage } from '../../support/runtime/memory-key-value.ts';
import type { VirtualClock } from '../../support/runtime/virtual-clock.ts';
import type { LeasedBroker } from '../checkers/leases.ts';
import { describe, type World } from '../world.ts';
import { emptyStorage, type MachineStorage } from './machine-storage.ts';
import { nodeStory } from './node-story.ts';
import { silentHttp } from './silent-http.ts';
import { damageLogTails, type TailDamage } from './tail-damage.ts';

export interface SimNodeOptions {
  readonly id: number;
  /** Settings by name, on top of the addresses. */
  readonly settings: ReadonlyMap<string, string>;
  /** What a flush of a file or of a store takes. */
  readonly flushMs: number;
  readonly crashMode: 'prefix' | 'random';
  /** Undefined: every rule holds. */
  readonly rules: NodeRules | undefined;
  /** Where absent, those of the product. */
  readonly bounds?: Partial<Machine>;
  /** How fast the node's clock runs, and how far its wall clock is off. */
  readonly clockRate: number;
  readonly wallSkewMs: number;
}

type NodeState = 'down' | 'up' | 'paused' | 'stopping';

export class SimNode {
  readonly id: NodeId;
  readonly host: string;
  /** The process; undefined until it listens and from its end on. */
  running: RunningNode | undefined;
  /** Processes so far. */
  starts = 0;
  disk = new MemoryDisk();
  storage = new MemoryKeyValueStorage();
  /** Told of each operation on the disk, before it. */
  onOperation: ((kind: string, path: string) => void) | undefined;
  readonly #world: World;
  readonly #rpc: MemoryRpcNetwork;
  readonly #options: SimNodeOptions;
  #state: NodeState = 'down';
  #clock: VirtualClock | undefined;
  #boots = 0;
  #disks = 0;
  #slowMs = 0;

  constructor(world: World, rpc: MemoryRpcNetwork, options: SimNodeOptions) {
    this.#world = world;
    this.#rpc = rpc;
    this.#options = options;
    this.id = nodeId(options.id);
    this.host = `host-${options.id}`;
    this.#find(emptyStorage());
  }

  get state(): NodeState {
    return this.#state;
  }

  /** What its broker has applied of the metadata. */
  get revision(): number {
    return this.running?.broker?.image.revision ?? 0;
  }

  /** By the clock of the process. */
  get now(): number {
    return this.#clock?.now() ?? 0;
  }

  get replicas(): Iterable<PartitionDriver> {
    return this.running?.broker?.replicas() ?? [];
  }

  /** The lease of the broker that runs. */
  get lease(): LeasedBroker {
    const { running, id } = this;
    const clock = this.#clock;
    return {
      id,
      now: () => clock?.now() ?? 0,
      leaseUntil: () => running?.broker?.metadata.leaseUntilMs ?? 0,
    };
  }

  /** How often its machine was without power. */
  get boots(): number {
    return this.#boots;
  }

  /** Disks so far. */
  get disks(): number {
    return this.#disks;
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
    const name = `node ${this.id} start ${++this.starts}`;
    this.#note('start');
    this.#world.network.bringBack(this.id);
    const random = this.#world.random.fork(name);
    const clock = this.#world.time.clockFor(name, {
      originMs: random.below(1_000_000),
      rate: this.#options.clockRate,
      wallSkewMs: this.#options.wallSkewMs,
    });
    this.#clock = clock;
    const machine = { ...this.#machine(clock, random), logRandom: random.fork('logs') };
    clock.soon(() => void this.#run(machine, clock));
  }

  /** SIGKILL: the page cache stays, connections are closed by the machine. */
  kill(): void {
    if (!this.#end('kill')) return;
    this.#world.network.kill(this.id);
    this.#rpc.crash(this.host, true);
    this.disk.killProcess();
    this.storage.killProcess();
  }

  /** The machine loses power: nobody is told, and what was not flushed is lost or torn. */
  losePower(): void {
    if (!this.#end('power')) return;
    this.#boots++;
    this.#world.network.vanish(this.id);
    this.#rpc.crash(this.host, false);
    const random = this.#world.random.fork(`power ${this.id} ${this.starts}`);
    this.disk.crash(random, this.#options.crashMode);
    this.storage.crash(random, 'random');
  }

  /** The machine burns down; the next start finds an empty disk, or an earlier copy. */
  loseDisk(found = emptyStorage()): void {
    this.losePower();
    this.#note('disk lost');
    this.#find(found);
  }

  /** Damages the end of every log while the node is down. It counts as a loss of storage. */
  damageLogTails(kind: TailDamage): void {
    this.#disks++;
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
      this.#world.reach('node-stopped in order');
      this.kill();
      this.start();
    };
    running.stop().then(ended, ended);
  }

  /** Every flush takes so much longer. */
  slowDown(ms: number): void {
    this.#slowMs = ms;
    this.storage.flushMs = this.#options.flushMs + ms;
  }

  jumpWall(ms: number): void {
    this.#clock?.jumpWall(ms);
  }

  #find({ disk, storage }: MachineStorage): void {
    const { flushMs } = this.#options;
    this.#disks++;
    this.disk = disk;
    this.storage = storage;
    this.disk.allowsInlineWrite = () => this.id % 2 === 0;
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
    if (kind === 'read' && this.running === undefined) this.#world.reach('journal redone');
  }

  #end(how: string): boolean {
    if (this.#state === 'down') return false;
    this.#state = 'down';
    this.running = undefined;
    this.#note(how);
    this.#clock?.stop();
    return true;
  }

  async #run(machine: Machine, clock: VirtualClock): Promise<void> {
    const read = parseNodeConfig(this.#settings());
    if ('errors' in read) throw new Error(read.errors.join('; '));
    try {
      const running = await startNode(read.config, machine, new AbortController().signal);
      if (clock.isStopped) return;
      this.running = running;
      this.#fails(await running.failed, clock);
    } catch (error) {
      this.#fails(error, clock);
    }
  }

  /** What the process rests on has failed: it ends, and its supervisor starts another. */
  #fails(error: unknown, clock: VirtualClock): void {
    if (clock.isStopped) return;
    const { code, message } = HighwaterError.from(error);
    this.#note(`failed ${code} ${message}`);
    this.#world.reach(`node-failed ${code}`);
    // A node that starts or stops may need room for what its journal keeps; one that serves goes on.
    const isServing = this.#state === 'up' && this.running !== undefined;
    const isForRoom = error instanceof FileSystemError && error.isFull && !isServing;
    if (code === 'INTERNAL' && !isForRoom)
      this.#world.fail('no-defect', `node ${this.id}: ${describe(error)}`);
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
    ]);
  }

  #machine(clock: VirtualClock, random: Machine['random']): Machine {
    const logger = nodeStory(this.#world, this.id, clock);
    const { rules, bounds } = this.#options;
    return {
      ...(rules === undefined ? {} : { rules }),
      ...bounds,
      clock,
      random,
      fileSystem: this.disk.mount(clock),
      keyValue: this.storage.mount(clock),
      logger,
      network: this.#world.network.of(this.id),
      createRpcServer: () => this.#rpc.host(this.host, clock, logger).createServer(),
      createHttpServer: () => silentHttp,
      bootId: `boot-${this.id}-${this.#boots}`,
      absolutePath: (path) => path,
      readText: () => '',
      onReload: () => undefined,
      flushLog: () => undefined,
    };
  }

  #note(what: string): void {
    this.#world.note(`n${this.id} ${what}`);
  }
}
