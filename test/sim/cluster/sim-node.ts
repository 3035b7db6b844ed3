/** A virtual node as the simulator uses it, with a trace, coverage counters and further faults. */

import type { NodeConfig } from '../../../broker/config/node-settings.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import type { NodeRuntime } from '../../../broker/main/node-runtime.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { FileSystemError } from '../../../broker/storage/disk/file-system.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { startConsole } from '../../../tools/console/server/start-console.ts';
import type { FileOperation } from '../../../tools/testing/virtual/disk-faults.ts';
import type { MemoryRpcNetwork } from '../../../tools/testing/virtual/rpc/memory-rpc-network.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { VirtualClock } from '../../../tools/testing/virtual/virtual-clock.ts';
import {
  type MachineStorage,
  VirtualNode,
  type VirtualNodeOptions,
} from '../../../tools/testing/virtual/virtual-node.ts';
import type { MemoryBucket } from '../../support/runtime/memory-bucket.ts';
import { watchDescriptors } from '../checkers/descriptors.ts';
import type { LeasedBroker } from '../checkers/leases.ts';
import { formatError, type World } from '../world.ts';
import { damageLogTails, type TailDamage } from './tail-damage.ts';

export interface SimNodeOptions
  extends Pick<VirtualNodeOptions, 'id' | 'settings' | 'flushMs' | 'crashMode'> {
  readonly bucket?: MemoryBucket | undefined;
  /** Overrides of the product's internal limits. */
  readonly bounds?: Partial<NodeRuntime>;
  /** How fast the node's clock runs, and how far its wall clock is off. */
  readonly clockRate: number;
  readonly wallSkewMs: number;
}

export class SimNode extends VirtualNode {
  /** The message of the error that ended the latest process, if one did. */
  failure: string | undefined;
  /** Called before each disk operation. */
  onOperation: ((kind: string, path: string) => void) | undefined;
  /** Changed settings, which take effect at the next start. */
  readonly overrides = new Map<string, string>();
  readonly #world: World;
  readonly #options: SimNodeOptions;
  readonly #files = new Map<string, string>();
  #reloadListeners: (() => void)[] = [];
  #disks = 0;
  #damagedDisk: number | undefined;

  constructor(world: World, rpc: MemoryRpcNetwork, options: SimNodeOptions) {
    super(world, rpc, {
      ...options,
      createLogger: (clock) => createTraceLogger(world, options.id, clock),
      onFatalError: (error) => this.#onFatalError(error),
      onChange: (change) => this.#note(change),
      clockOptions: (process) => ({
        rate: options.clockRate,
        wallSkewMs: options.wallSkewMs,
        preempt: world.preemptionOf(process),
      }),
    });
    this.#world = world;
    this.#options = options;
    this.#onNewDisk();
  }

  /** The metadata revision that the broker has applied. */
  get revision(): number {
    return this.running?.broker?.image.revision ?? 0;
  }

  /** Current time on the process's clock. */
  get now(): number {
    return this.clock?.now() ?? 0;
  }

  get wallMs(): number {
    return this.clock?.wall() ?? 0;
  }

  get replicas(): Iterable<PartitionDriver> {
    return this.running?.broker?.replicas() ?? [];
  }

  /** The lease of the current broker process. */
  get lease(): LeasedBroker {
    const { running, id, clock } = this;
    return {
      id,
      now: () => clock?.now() ?? 0,
      leaseUntil: () => running?.broker?.metadata.leaseUntilMs ?? 0,
    };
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

  override start(): void {
    if (this.state === 'down') this.failure = undefined;
    super.start();
  }

  override loseDisk(replacement?: MachineStorage): void {
    super.loseDisk(replacement);
    this.#onNewDisk();
  }

  /** Damages the end of every log while the node is down. It counts as a loss of storage. */
  damageLogTails(kind: TailDamage): void {
    this.#disks++;
    this.#damagedDisk = this.#disks;
    this.#note(`log tails damaged: ${kind}`);
    damageLogTails(this.disk, kind);
  }

  /** Writes a file that a setting names. A running node reloads it, as on SIGHUP. */
  writeFile(path: string, text: string): void {
    this.#files.set(path, text);
    if (this.running !== undefined) for (const reload of this.#reloadListeners) reload();
  }

  jumpWall(ms: number): void {
    this.clock?.jumpWall(ms);
  }

  protected override onStopped(): void {
    this.#world.reach('clean shutdown');
    super.onStopped();
  }

  protected override latencyOf(operation: FileOperation): number {
    const { kind, path } = operation;
    if (path.includes('journal')) this.#reachJournal(kind);
    if (kind === 'read' && path.endsWith('.log') && this.running !== undefined)
      this.#world.reach('segment read while serving');
    this.onOperation?.(kind, path);
    return super.latencyOf(operation);
  }

  protected override settings(): ReadonlyMap<string, string> {
    return new Map([...super.settings(), ...this.overrides]);
  }

  protected override createRuntime(clock: VirtualClock, random: SeededRandom): NodeRuntime {
    const { bounds, bucket } = this.#options;
    const runtime = super.createRuntime(clock, random);
    const maxOpenFiles = bounds?.logLimits?.maxOpenFiles;
    const isServing = (): boolean => this.running !== undefined;
    if (maxOpenFiles !== undefined)
      watchDescriptors(this.#world, runtime.fileSystem, {
        disk: this.disk,
        maxOpenFiles,
        isServing,
      });
    return { ...bounds, ...runtime, objectStore: bucket?.mount(clock) };
  }

  /** Starts the complete node, with Kafka's listener, ACLs and metrics. */
  protected override startProcess(config: NodeConfig, runtime: NodeRuntime): Promise<RunningNode> {
    this.#reloadListeners = [];
    const complete: NodeRuntime = {
      ...runtime,
      createHttpServer: () => noopHttpServer,
      readText: (path) => this.#files.get(path) ?? '',
      onReload: (listener) => this.#reloadListeners.push(listener),
    };
    return startNode(config, complete, new AbortController().signal, startConsole);
  }

  #onNewDisk(): void {
    this.#disks++;
    this.disk.allowsInlineWrite = () => this.id % 2 === 0;
    this.disk.allowsInlineRead = () => {
      const isCached = this.id % 2 === 1;
      if (isCached) this.#world.reach('segment read from the page cache');
      return isCached;
    };
  }

  #reachJournal(kind: string): void {
    if (kind === 'sync') this.#world.reach('journal flushed');
    if (kind === 'read' && this.running === undefined) this.#world.reach('journal replayed');
  }

  #onFatalError(error: unknown): void {
    const { code, message } = HighwaterError.from(error);
    this.failure = message;
    this.#note(`failed ${code} ${message}`);
    this.#world.reach(`node-failed ${code}`);
    // A full disk may fail start-up or shutdown, which write out the flush journal, but never a
    // serving node.
    const isServing = this.state === 'up' && this.running !== undefined;
    const isExpectedDiskFull = error instanceof FileSystemError && error.isFull && !isServing;
    if (code === 'INTERNAL' && !isExpectedDiskFull)
      this.#world.fail('no-defect', `node ${this.id}: ${formatError(error)}`);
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
    // The controller survives a failed assertion in a decision, but the run must not.
    if (event === 'decision-not-committed' && 'code' in fields && fields.code === 'INTERNAL')
      world.fail('no-defect', `node ${node}: ${JSON.stringify(fields)}`);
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
