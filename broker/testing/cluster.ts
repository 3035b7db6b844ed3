/**
 * A whole cluster in one process: real nodes, real gRPC and links, on free ports. For tests, which kill,
 * pause, isolate and slow its nodes, and for `highwater dev`.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { rejectUnknownOptions, validateOptions } from '../../client/validation.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { readNodeSettings } from '../../proto/model/node-settings.ts';
import { startNode } from '../main/node.ts';
import type { RunningNode } from '../main/running-node.ts';
import { type DevLayout, type DevNode, devLayout, devSettings } from './dev/layout.ts';
import { type Disturbance, disturbedMachine } from './faults/disturbed-machine.ts';

export interface ClusterOptions {
  /** How many nodes, each with both roles; 3 if not said. */
  readonly nodes?: number;
  /** Where data is kept; a temporary directory, removed at the end, if not said. */
  readonly data?: string;
  /** The first of its ports, if they are free; any by default. */
  readonly port?: number;
  /** Settings of every node, by name: `{ 'session-ms': '500' }`. */
  readonly settings?: Readonly<Record<string, string>>;
}

const names: Readonly<Record<keyof ClusterOptions, true>> = {
  nodes: true,
  data: true,
  port: true,
  settings: true,
};

/** Told of a node that ends by itself, as its process would: what it relies on has failed. */
type OnFailure = (failure: HighwaterError) => void;

/** A running cluster. Nodes are numbered from 1. */
export class Cluster implements AsyncDisposable {
  readonly #layout: DevLayout;
  readonly #options: ClusterOptions;
  readonly #directory: string;
  readonly #nodes = new Map<number, OneNode>();
  /**
   * The last of what is done to a node, one thing after the other: one that starts or ends has its ports and
   * its data until that is over.
   */
  readonly #turns = new Map<number, Promise<void>>();
  /** Why nodes have ended by themselves, until they are killed or started again. */
  readonly #failures = new Map<number, HighwaterError>();
  readonly #onFailure: OnFailure;
  readonly #stop = new AbortController();
  #closing: Promise<void> | undefined;

  private constructor(
    layout: DevLayout,
    directory: string,
    options: ClusterOptions,
    onFailure: OnFailure,
  ) {
    this.#onFailure = onFailure;
    this.#layout = layout;
    this.#directory = directory;
    this.#options = options;
  }

  /** Resolves once every node is ready; `signal` ends the wait for that, and the cluster. */
  static async start(
    options: ClusterOptions = {},
    signal?: AbortSignal,
    onFailure: OnFailure = (failure) => process.emitWarning(failure.message),
  ): Promise<Cluster> {
    const { nodes = 1 } = validateOptions(options, 'startCluster');
    rejectUnknownOptions(options, names, 'startCluster');
    if (!Number.isInteger(nodes) || nodes < 1)
      throw new HighwaterError('INVALID_REQUEST', `nodes ${nodes}: expected a whole number from 1`);
    const directory = options.data ?? mkdtempSync(join(tmpdir(), 'highwater-'));
    const layout = await devLayout(directory, {
      count: options.nodes,
      ...(options.port === undefined ? {} : { port: options.port }),
    });
    if (layout.hasProxies)
      throw new HighwaterError(
        'INVALID_CONFIG',
        `${directory} holds a cluster of processes: start it with highwater dev --processes`,
      );
    const cluster = new Cluster(layout, directory, options, onFailure);
    try {
      await Promise.all(cluster.#layout.nodes.map(({ id }) => cluster.restart(id)));
      await cluster.#ready(signal);
    } catch (caught) {
      await cluster.close();
      throw caught;
    }
    return cluster;
  }

  /** Addresses for `connect({ brokers })`. */
  get brokers(): readonly string[] {
    return this.#layout.nodes.map((node) => node.grpc);
  }

  /** A port for the dashboard of them all. */
  get frontPort(): number {
    return this.#layout.front;
  }

  /** Where each node's dashboard listens. */
  get dashboards(): readonly string[] {
    return this.#layout.nodes.map((node) => node.http);
  }

  /** False for a node that was killed, or has failed. */
  isRunning(id: number): boolean {
    return this.#nodes.has(id);
  }

  /** Resolves once every node serves that runs, but for those that are paused or isolated; rejects if one has failed. */
  ready(): Promise<void> {
    return this.#ready();
  }

  async #ready(signal?: AbortSignal): Promise<void> {
    const isWaiting = ({ node }: OneNode, _at: number, all: readonly OneNode[]): boolean =>
      !node.readiness.isReady ||
      // Who was cut off does not know yet that it was fenced meanwhile: the others do.
      all.some((other) => other.node.broker?.image.brokers.get(node.nodeId)?.state === 'fenced');
    const isServing = (): boolean =>
      ![...this.#nodes.values()].filter(({ held }) => held.size === 0).some(isWaiting);
    for (;;) {
      const [failure] = this.#failures.values();
      if (failure !== undefined) throw failure;
      if (isServing()) return;
      if (signal?.aborted === true)
        throw new HighwaterError('CANCELLED', 'stopped before the nodes were ready');
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  }

  /** Ends a node at once, as a crash would; what it had written stays. */
  async kill(id: number): Promise<void> {
    this.#layoutOf(id);
    await this.#inTurn(id, () => this.#end(id));
  }

  /** Starts a node again with its data; a running one is killed first. */
  async restart(id: number): Promise<void> {
    const node = this.#layoutOf(id);
    await this.#inTurn(id, async () => {
      await this.#end(id);
      await this.#start(node);
    });
  }

  /** Holds a node's clock and everything that reaches it, as a stop of its process would. */
  pause(id: number): void {
    const { held, disturbance } = this.#running(id);
    held.add('paused');
    disturbance.pause();
  }

  /** Lets a paused node go on, with all that waited. */
  resume(id: number): void {
    const { held, disturbance } = this.#running(id);
    held.delete('paused');
    disturbance.resume();
  }

  /** Destroys a node's connections, to clients and to the other nodes, and refuses others. */
  isolate(id: number): void {
    const { held, disturbance } = this.#running(id);
    held.add('isolated');
    disturbance.isolate(true);
  }

  /** Lets an isolated node be reached again. */
  heal(id: number): void {
    const { held, disturbance } = this.#running(id);
    held.delete('isolated');
    disturbance.isolate(false);
  }

  /** Whatever reaches the node, from clients and other nodes, takes so much longer; 0 ends that. */
  slow(id: number, ms: number): void {
    if (!Number.isFinite(ms) || ms < 0)
      throw new HighwaterError('INVALID_REQUEST', `slow ${ms}: expected milliseconds from 0`);
    this.#running(id).disturbance.slow(ms);
  }

  /** Ends every node, also one that is about to start; a temporary directory goes with it. Always returns. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#layout.nodes.map(({ id }) => this.kill(id)));
    if (this.#options.data === undefined) rmSync(this.#directory, { recursive: true, force: true });
  }

  /** Does it at once, or when what is being done to the node is over, however that ends. */
  #inTurn(id: number, act: () => Promise<void>): Promise<void> {
    const turn = this.#turns.get(id)?.then(act, act) ?? act();
    const over = (): void => {
      if (this.#turns.get(id) === turn) this.#turns.delete(id);
    };
    this.#turns.set(id, turn);
    turn.then(over, over);
    return turn;
  }

  /** Ends a node, if it runs; `failure`: why, where nobody has asked for it. */
  async #end(id: number, failure?: HighwaterError): Promise<void> {
    if (failure === undefined) this.#failures.delete(id);
    else this.#failures.set(id, failure);
    const one = this.#nodes.get(id);
    if (one === undefined) return;
    this.#nodes.delete(id);
    one.disturbance.beginEnd();
    await one.node.kill();
    await one.disturbance.end();
  }

  async #start(node: DevNode): Promise<void> {
    if (this.#stop.signal.aborted) throw new HighwaterError('CLOSED', 'the cluster is closed');
    const given = new Map([
      ['log-level', 'silent'],
      ['disk-reserve-bytes', '0'],
      ...devSettings(this.#layout, node),
      ...Object.entries(this.#options.settings ?? {}),
    ]);
    const read = readNodeSettings(given);
    if ('refusals' in read) throw new HighwaterError('INVALID_CONFIG', read.refusals.join('; '));
    const { machine, disturbance } = disturbedMachine(read.settings);
    const running = await startNode(read.settings, machine, this.#stop.signal);
    this.#nodes.set(node.id, { node: running, disturbance, held: new Set() });
    void running.failed.then((cause) =>
      this.#inTurn(node.id, () => this.#endFailed(running, cause)),
    );
  }

  /** It would go on as one that serves, and hold nothing. */
  async #endFailed(node: RunningNode, cause: unknown): Promise<void> {
    const id = node.nodeId;
    // What fails of one that was killed is the kill.
    if (this.#nodes.get(id)?.node !== node) return;
    const { code, message } = HighwaterError.from(cause);
    const failure = new HighwaterError(code, `node ${id} has failed and ends: ${message}`, {
      cause,
    });
    this.#onFailure(failure);
    // What has failed may fail again as it is closed.
    await this.#end(id, failure).catch(() => undefined);
  }

  #running(id: number): OneNode {
    this.#layoutOf(id);
    const one = this.#nodes.get(id);
    if (one === undefined)
      throw new HighwaterError(
        'UNKNOWN_BROKER',
        `node ${id} does not run; restart(${id}) starts it`,
      );
    return one;
  }

  #layoutOf(id: number): DevNode {
    const node = this.#layout.nodes.find((one) => one.id === id);
    if (node === undefined) throw new HighwaterError('UNKNOWN_BROKER', `there is no node ${id}`);
    return node;
  }
}

interface OneNode {
  readonly node: RunningNode;
  readonly disturbance: Disturbance;
  /** What keeps it from serving; it may be paused and isolated. */
  readonly held: Set<'paused' | 'isolated'>;
}

/** Starts a cluster for a test: `await using cluster = await startCluster({ nodes: 3 })`. */
export function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  return Cluster.start(options);
}
