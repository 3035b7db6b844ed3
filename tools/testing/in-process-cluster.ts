/**
 * A whole cluster in one process, with real nodes and real connections. Its nodes can be killed,
 * paused, isolated and slowed. `highwater dev` and test clusters are both built on it.
 */

import { createNodeConfig, type NodeConfig } from '../../broker/config/node-settings.ts';
import type { RunningNode } from '../../broker/main/lifecycle.ts';
import type { NodeRuntime } from '../../broker/main/node-runtime.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { rejectFakeTimers } from '../../proto/runtime/node/fake-timers.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { endOfTick } from '../../proto/runtime/tick.ts';
import { distanceWarnings } from './distance-warnings.ts';
import { createFaultyRuntime, type FaultInjector } from './faults/faulty-runtime.ts';
import { type DevLayout, type DevNode, devSettings } from './layout.ts';
import type { Machines } from './machines.ts';
import { Network, type NetworkDescription } from './network.ts';

export interface ClusterParts {
  readonly machines: Machines;
  readonly network: Network;
  /** Settings for every node. */
  readonly settings: Readonly<Record<string, string>>;
  /** Also reports a node that stops on a fatal error, where a real process would have exited. */
  readonly warn: (message: string) => void;
  startNode(config: NodeConfig, runtime: NodeRuntime, signal: AbortSignal): Promise<RunningNode>;
}

interface HostedNode {
  readonly node: RunningNode;
  readonly faults: FaultInjector;
  /** The faults that currently keep the node from serving. */
  readonly outages: Set<'paused' | 'isolated'>;
  slowedMs: number;
}

/** Without a description, clients connect directly, because their relay costs CPU. */
export function createNetwork(description: NetworkDescription | undefined, nodes: number): Network {
  return new Network(description, nodes, description === undefined ? 'if-described' : 'always');
}

/** Nodes are numbered from 1. */
export class InProcessCluster implements AsyncDisposable {
  readonly network: Network;
  readonly #parts: ClusterParts;
  readonly #layout: DevLayout;
  readonly #nodes = new Map<number, HostedNode>();
  /**
   * The latest start or stop of each node. These run one at a time per node, because each holds the
   * node's ports and data directory until it finishes.
   */
  readonly #operations = new Map<number, Promise<void>>();
  /** The fatal error of each failed node, until the node is killed or restarted. */
  readonly #failures = new Map<number, HighwaterError>();
  /** The nodes whose links are cut because their machine is off. */
  readonly #powerless = new Set<number>();
  readonly #stop = new AbortController();
  #closing: Promise<void> | undefined;

  constructor(parts: ClusterParts) {
    this.network = parts.network;
    this.#parts = parts;
    this.#layout = parts.machines.layout;
  }

  /** Resolves once every node is ready. A failure, or aborting `signal`, closes the cluster. */
  async start(signal?: AbortSignal): Promise<void> {
    const { network, settings, warn } = this.#parts;
    // Nodes that cannot reach each other never finish starting.
    const stop = (): void => this.#stop.abort();
    signal?.addEventListener('abort', stop);
    try {
      for (const warning of distanceWarnings(network, settings)) warn(warning);
      if (signal?.aborted === true) stop();
      await Promise.all(this.#layout.nodes.map(({ id }) => this.restart(id)));
      await this.#ready(signal);
    } catch (caught) {
      await this.close();
      throw caught;
    } finally {
      signal?.removeEventListener('abort', stop);
    }
  }

  /** Addresses for `connect({ brokers })`. */
  get brokers(): string[] {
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

  /** The nodes that are running, and neither paused nor isolated. */
  protected get servingNodes(): RunningNode[] {
    return [...this.#nodes.values()]
      .filter(({ outages }) => outages.size === 0)
      .map(({ node }) => node);
  }

  /**
   * Resolves once all running nodes are ready, except paused or isolated ones. Rejects if a node
   * has failed.
   */
  ready(): Promise<void> {
    return this.#ready();
  }

  /** Undefined if the serving nodes are ready. Throws if a node has failed. */
  protected whyNotReady(): string | undefined {
    const [failure] = this.#failures.values();
    if (failure !== undefined) throw failure;
    const nodes = this.servingNodes;
    for (const { nodeId, readiness } of nodes) {
      if (!readiness.isReady) return `node ${nodeId} is not ready: ${readiness.reasons.join('; ')}`;
      // A node that was cut off may not know yet that it has been fenced, but the others do.
      if (nodes.some(({ broker }) => broker?.image.brokers.get(nodeId)?.state === 'fenced'))
        return `node ${nodeId} is still fenced`;
    }
    return undefined;
  }

  async #ready(signal?: AbortSignal): Promise<void> {
    for (;;) {
      rejectFakeTimers();
      if (this.whyNotReady() === undefined) return;
      if (signal?.aborted === true)
        throw new HighwaterError(
          'CANCELLED',
          'the cluster was stopped before its nodes were ready',
        );
      await sleep(nodeClock, 2);
    }
  }

  /** Stops a node immediately, as in a crash. Its data is kept. */
  async kill(id: number): Promise<void> {
    this.#requireNode(id);
    rejectFakeTimers();
    await this.#enqueue(id, () => this.#killNow(id));
  }

  /** Kills a node without closing its links to the others, and loses what it had not flushed. */
  async cutPower(id: number): Promise<void> {
    this.#requireNode(id);
    rejectFakeTimers();
    await this.#enqueue(id, async () => {
      this.#powerless.add(id);
      this.network.cutBoth(id, 'nodes');
      await this.#killNow(id);
      this.#parts.machines.losePower(id);
    });
  }

  /** Kills a node and empties its disk. */
  async wipe(id: number): Promise<void> {
    this.#requireNode(id);
    rejectFakeTimers();
    await this.#enqueue(id, async () => {
      await this.#killNow(id);
      await this.#parts.machines.wipe(id);
    });
  }

  /** Starts a node again with its existing data, killing it first if it is running. */
  async restart(id: number): Promise<void> {
    const node = this.#requireNode(id);
    rejectFakeTimers();
    await this.#enqueue(id, async () => {
      await this.#killNow(id);
      if (this.#powerless.delete(id)) {
        this.network.reset(id, 'nodes');
        this.#reconnect(id);
      }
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
    if (!this.#powerless.has(id)) this.#reconnect(id);
    faults.refuseClients(false);
  }

  #reconnect(id: number): void {
    const isCutOff = (other: number): boolean =>
      this.#powerless.has(other) || this.#nodes.get(other)?.outages.has('isolated') === true;
    const others = this.#layout.nodes.map((node) => node.id).filter((other) => !isCutOff(other));
    this.network.heal(id, others);
    this.network.heal(others, id);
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
    await this.#parts.machines.close();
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
    const { machines, settings } = this.#parts;
    const config = createNodeConfig({
      'log-level': 'silent',
      rack: this.network.rackOf(node.id),
      ...Object.fromEntries(devSettings(this.#layout, node)),
      ...machines.settings,
      ...settings,
    });
    const { runtime, faults } = createFaultyRuntime(
      config,
      (clock) => machines.createRuntime(config, clock),
      this.network,
    );
    const running = await this.#parts
      .startNode(config, runtime, this.#stop.signal)
      .catch(async (caught: unknown) => {
        await faults.afterKill();
        throw caught;
      });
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
    this.#parts.warn(failure.message);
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
      throw new HighwaterError(
        'UNKNOWN_BROKER',
        `the cluster has no node ${id}; its nodes are 1 to ${this.#layout.nodes.length}`,
      );
    return node;
  }
}
