/**
 * `highwater/testing`: a whole cluster in one process, with real nodes and real connections on free
 * ports. Tests can kill, pause, isolate and slow its nodes, and put a network between them.
 * `highwater dev` uses it too.
 * @module highwater/testing
 */

import { mkdtempSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createNodeConfig } from '../../broker/config/node-settings.ts';
import { type RunningNode, startNode } from '../../broker/main/node.ts';
import { rejectUnknownOptions, validateOptions } from '../../client/validation.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { rejectFakeTimers } from '../../proto/runtime/node/fake-timers.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { rejectOldNode } from '../../proto/runtime/node/node-version.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { endOfTick } from '../../proto/runtime/tick.ts';
import { distanceWarnings } from './distance-warnings.ts';
import { createFaultyRuntime, type FaultInjector } from './faults/faulty-runtime.ts';
import { type DevLayout, type DevNode, devLayout, devNodeCount, devSettings } from './layout.ts';
import { Network, type NetworkDescription } from './network.ts';

export type {
  Bandwidth,
  LinkEnd,
  Network,
  NetworkDescription,
  NetworkLink,
  NetworkPreset,
} from './network.ts';

import { startConsole } from '../console/server/start-console.ts';

export interface ClusterOptions {
  /**
   * Number of nodes, each both a broker and a controller.
   * @defaultValue 3
   */
  readonly nodes?: number;
  /** Data directory. By default, a temporary directory that `close` removes. */
  readonly data?: string;
  /** First of a range of ports to use if it is free. By default, any free ports. */
  readonly port?: number;
  /** Settings for every node, such as `{ 'session-ms': '500' }`. */
  readonly settings?: Readonly<Record<string, string>>;
  /**
   * The distances between the nodes and to the clients, such as `'regions'`. Without it there are
   * none, and only the links between nodes can be changed later.
   */
  readonly network?: NetworkDescription;
}

const optionNames: Readonly<Record<keyof ClusterOptions, true>> = {
  nodes: true,
  data: true,
  port: true,
  settings: true,
  network: true,
};

/** Called when a node stops on a fatal error, where a real process would have exited. */
type OnFailure = (failure: HighwaterError) => void;

/** A running cluster. Nodes are numbered from 1. */
export class Cluster implements AsyncDisposable {
  /** Changes, slows, cuts and resets links while the cluster runs. */
  readonly network: Network;
  readonly #layout: DevLayout;
  readonly #options: ClusterOptions;
  readonly #directory: string;
  readonly #nodes = new Map<number, HostedNode>();
  /**
   * The latest start or stop of each node. These run one at a time per node, because each holds the
   * node's ports and data directory until it finishes.
   */
  readonly #operations = new Map<number, Promise<void>>();
  /** The fatal error of each failed node, until the node is killed or restarted. */
  readonly #failures = new Map<number, HighwaterError>();
  readonly #onFailure: OnFailure;
  readonly #stop = new AbortController();
  #closing: Promise<void> | undefined;

  private constructor(
    { layout, directory, network }: { layout: DevLayout; directory: string; network: Network },
    options: ClusterOptions,
    onFailure: OnFailure,
  ) {
    this.network = network;
    this.#onFailure = onFailure;
    this.#layout = layout;
    this.#directory = directory;
    this.#options = options;
  }

  /**
   * Resolves once every node is ready. Aborting `signal` before then closes the cluster.
   * @internal
   */
  static async start(
    options: ClusterOptions = {},
    signal?: AbortSignal,
    warn = (message: string): void => process.emitWarning(message),
  ): Promise<Cluster> {
    rejectOldNode();
    rejectFakeTimers();
    const { nodes = 1 } = validateOptions(options, 'startCluster');
    rejectUnknownOptions(options, optionNames, 'startCluster');
    if (!Number.isInteger(nodes) || nodes < 1)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `invalid node count ${nodes}: expected a positive integer`,
      );
    const network = new Network(
      options.network,
      devNodeCount(options.data, options.nodes),
      options.network === undefined ? 'if-described' : 'always',
    );
    for (const warning of distanceWarnings(network, options.settings)) warn(warning);
    const directory = options.data ?? mkdtempSync(join(tmpdir(), 'highwater-'));
    const layout = await devLayout(directory, {
      count: options.nodes,
      ...(options.port === undefined ? {} : { port: options.port }),
    });
    const cluster = new Cluster({ layout, directory, network }, options, ({ message }) =>
      warn(message),
    );
    // Nodes that cannot reach each other never finish starting.
    const stop = (): void => cluster.#stop.abort();
    signal?.addEventListener('abort', stop);
    try {
      if (signal?.aborted === true) stop();
      await Promise.all(cluster.#layout.nodes.map(({ id }) => cluster.restart(id)));
      await cluster.#ready(signal);
    } catch (caught) {
      await cluster.close();
      throw caught;
    } finally {
      signal?.removeEventListener('abort', stop);
    }
    return cluster;
  }

  /** Addresses for `connect({ brokers })`. */
  get brokers(): readonly string[] {
    return this.#layout.nodes.map((node) => node.grpc);
  }

  /** A port reserved for the cluster-wide web console of `highwater dev`. */
  get consolePort(): number {
    return this.#layout.consolePort;
  }

  /** The HTTP address of each node, which serves its web console, metrics and health checks. */
  get httpAddresses(): readonly string[] {
    return this.#layout.nodes.map((node) => node.http);
  }

  /** False for a node that was killed, or has failed. */
  isRunning(id: number): boolean {
    return this.#nodes.has(id);
  }

  /**
   * Resolves once all running nodes are ready, except paused or isolated ones. Rejects if a node
   * has failed.
   */
  ready(): Promise<void> {
    return this.#ready();
  }

  async #ready(signal?: AbortSignal): Promise<void> {
    const isWaiting = ({ node }: HostedNode, _at: number, all: readonly HostedNode[]): boolean =>
      !node.readiness.isReady ||
      // A node that was cut off may not know yet that it has been fenced, but the others do.
      all.some((other) => other.node.broker?.image.brokers.get(node.nodeId)?.state === 'fenced');
    const isServing = (): boolean =>
      ![...this.#nodes.values()].filter(({ outages }) => outages.size === 0).some(isWaiting);
    for (;;) {
      rejectFakeTimers();
      const [failure] = this.#failures.values();
      if (failure !== undefined) throw failure;
      if (isServing()) return;
      if (signal?.aborted === true)
        throw new HighwaterError(
          'CANCELLED',
          'the cluster was stopped before its nodes were ready',
        );
      await sleep(nodeClock, 5);
    }
  }

  /** Stops a node immediately, as in a crash. Its data is kept. */
  async kill(id: number): Promise<void> {
    this.#requireNode(id);
    rejectFakeTimers();
    await this.#enqueue(id, () => this.#killNow(id));
  }

  /** Starts a node again with its existing data, killing it first if it is running. */
  async restart(id: number): Promise<void> {
    const node = this.#requireNode(id);
    rejectFakeTimers();
    await this.#enqueue(id, async () => {
      await this.#killNow(id);
      await this.#start(node);
    });
  }

  /** Suspends a node's timers and incoming traffic, like SIGSTOP. */
  pause(id: number): void {
    const { outages, faults } = this.#requireRunning(id);
    outages.add('paused');
    faults.pause();
  }

  /** Resumes a paused node and delivers everything that was held back. */
  resume(id: number): void {
    const { outages, faults } = this.#requireRunning(id);
    outages.delete('paused');
    faults.resume();
  }

  /** Cuts and resets a node's links to the other nodes, and refuses its clients. */
  isolate(id: number): void {
    const { outages, faults } = this.#requireRunning(id);
    outages.add('isolated');
    this.network.cutBoth(id, 'nodes');
    this.network.reset(id, 'nodes');
    faults.refuseClients(true);
  }

  /** Reconnects an isolated node. */
  heal(id: number): void {
    const { outages, faults } = this.#requireRunning(id);
    if (!outages.delete('isolated')) return;
    const others = this.#layout.nodes
      .map((node) => node.id)
      .filter((other) => !this.#nodes.get(other)?.outages.has('isolated'));
    this.network.heal(id, others);
    this.network.heal(others, id);
    faults.refuseClients(false);
  }

  /**
   * Adds `ms` to the delay of every link to a node. Pass 0 to remove it. Clients have links only in
   * a cluster that was started with a `network`.
   */
  slow(id: number, ms: number): void {
    if (!Number.isFinite(ms) || ms < 0)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `invalid delay ${ms}: expected a non-negative number of milliseconds`,
      );
    const hosted = this.#requireRunning(id);
    for (const { from, to, state } of this.network.routes)
      if (to === id && (from !== 'client' || this.network.hasClientLinks))
        this.network.set({ from, to, delay: Math.max(0, state.delayMs + ms - hosted.slowedMs) });
    hosted.slowedMs = ms;
  }

  /** Kills every node, including those still starting, and removes a temporary data directory. */
  close(): Promise<void> {
    rejectFakeTimers();
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(): Promise<void> {
    this.#stop.abort();
    // kafkajs resolves `disconnect` before its sockets have closed, and logs a reset as an error.
    // The close takes a tick each to be sent, received and answered.
    for (let tick = 0; tick < 3; tick++) await endOfTick(nodeClock);
    await Promise.all(this.#layout.nodes.map(({ id }) => this.kill(id)));
    // Lets the clients learn that their connections have closed.
    this.network.healAll();
    if (this.#options.data === undefined)
      await rm(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }

  /** Runs `operation` once the node's previous operation has settled. */
  #enqueue(id: number, operation: () => Promise<void>): Promise<void> {
    const pending = this.#operations.get(id)?.then(operation, operation) ?? operation();
    const cleanUp = (): void => {
      if (this.#operations.get(id) === pending) this.#operations.delete(id);
    };
    this.#operations.set(id, pending);
    pending.then(cleanUp, cleanUp);
    return pending;
  }

  /** Kills a node if it is running. `failure` is set if the cause was a fatal error. */
  async #killNow(id: number, failure?: HighwaterError): Promise<void> {
    if (failure === undefined) this.#failures.delete(id);
    else this.#failures.set(id, failure);
    const entry = this.#nodes.get(id);
    if (entry === undefined) return;
    this.heal(id);
    if (entry.slowedMs > 0) this.slow(id, 0);
    this.#nodes.delete(id);
    entry.faults.beforeKill();
    await entry.node.kill();
    await entry.faults.afterKill();
  }

  async #start(node: DevNode): Promise<void> {
    if (this.#stop.signal.aborted) throw new HighwaterError('CLOSED', 'the cluster is closed');
    const config = createNodeConfig({
      'log-level': 'silent',
      'disk-reserve-bytes': '0',
      rack: this.network.rackOf(node.id),
      ...Object.fromEntries(devSettings(this.#layout, node)),
      ...this.#options.settings,
    });
    const { runtime, faults } = createFaultyRuntime(config, this.network);
    const running = await startNode(config, runtime, this.#stop.signal, startConsole);
    this.#nodes.set(node.id, { node: running, faults, outages: new Set(), slowedMs: 0 });
    void running.failed.then((cause) =>
      this.#enqueue(node.id, () => this.#onNodeFailed(running, cause)),
    );
  }

  /** Kills a failed node, which would otherwise keep serving without working storage. */
  async #onNodeFailed(node: RunningNode, cause: unknown): Promise<void> {
    const id = node.nodeId;
    // Errors from a node that was already killed are caused by the kill.
    if (this.#nodes.get(id)?.node !== node) return;
    const { code, message } = HighwaterError.from(cause);
    const failure = new HighwaterError(code, `node ${id} stopped after a fatal error: ${message}`, {
      cause,
    });
    this.#onFailure(failure);
    // The failed component may fail again while closing.
    await this.#killNow(id, failure).catch(() => undefined);
  }

  #requireRunning(id: number): HostedNode {
    this.#requireNode(id);
    const entry = this.#nodes.get(id);
    if (entry === undefined)
      throw new HighwaterError(
        'UNKNOWN_BROKER',
        `node ${id} is not running; start it with restart(${id})`,
      );
    return entry;
  }

  #requireNode(id: number): DevNode {
    const node = this.#layout.nodes.find((entry) => entry.id === id);
    if (node === undefined)
      throw new HighwaterError('UNKNOWN_BROKER', `the cluster has no node ${id}`);
    return node;
  }
}

interface HostedNode {
  readonly node: RunningNode;
  readonly faults: FaultInjector;
  /** The faults that currently keep the node from serving. */
  readonly outages: Set<'paused' | 'isolated'>;
  slowedMs: number;
}

/** Starts a cluster for a test: `await using cluster = await startCluster({ nodes: 3 })`. */
export function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  return Cluster.start(options);
}
