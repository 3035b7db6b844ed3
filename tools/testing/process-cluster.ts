/**
 * A local cluster with one process per node, for fault injection. Nodes can be killed, paused and
 * restarted. On a test network, their links can be delayed, slowed and cut.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { HighwaterError } from '../../proto/model/errors.ts';
import { ProcessNetwork } from './faults/process-network.ts';
import { freePorts } from './free-ports.ts';
import type { NetworkDescription } from './network.ts';
import { ProcessNode } from './process-node.ts';

export interface ProcessClusterOptions {
  /** Number of brokers. They are also the controllers, unless `controllers` is set. */
  readonly nodes: number;
  /** Number of controller-only nodes. Their IDs follow those of the brokers. */
  readonly controllers?: number;
  /** Settings of every node, by name. */
  readonly settings?: Readonly<Record<string, string>>;
  /**
   * The distances between the nodes. Clients connect directly, unless it mentions them. Without it,
   * the nodes are plain `highwater server` processes.
   */
  readonly network?: NetworkDescription;
  /** An empty directory, by default a temporary one. `stop` removes it in either case. */
  readonly directory?: string;
  /** Script to run for each node. Defaults to the built `highwater` executable. */
  readonly program?: string;
  /** The Node executable. Defaults to that of this process. */
  readonly execPath?: string;
  /** Defaults to the environment of this process. */
  readonly environment?: NodeJS.ProcessEnv;
  /** Receives the IPC messages of a `program` that sends any. */
  readonly onMessage?: (node: number, message: unknown) => void;
  /** Timeout for the nodes to become ready. */
  readonly readyMs?: number;
  /** Cancels start-up. */
  readonly signal?: AbortSignal;
}

const portsPerNode = 3;

/** A node's roles and ports. */
interface NodePlan {
  readonly id: number;
  readonly isBroker: boolean;
  readonly isController: boolean;
  readonly listen: number;
  readonly peerListen: number;
  readonly http: number;
}

export class ProcessCluster {
  readonly nodes: readonly ProcessNode[];
  readonly directory: string;
  /** Has no effect unless the cluster was started with a `network`. */
  readonly network: ProcessNetwork;
  readonly #brokers: readonly string[];

  private constructor(
    directory: string,
    network: ProcessNetwork,
    nodes: readonly ProcessNode[],
    brokers: readonly string[],
  ) {
    this.directory = directory;
    this.network = network;
    this.nodes = nodes;
    this.#brokers = brokers;
  }

  /** Resolves once every node is ready. */
  static async start(options: ProcessClusterOptions): Promise<ProcessCluster> {
    const network = new ProcessNetwork(options.network, options.nodes + (options.controllers ?? 0));
    const directory = options.directory ?? (await mkdtemp(join(tmpdir(), 'highwater-')));
    const plans = await planNodes(options);
    const quorum = plans
      .filter(({ isController }) => isController)
      .map(({ id, peerListen }) => `${id}@${loopback(peerListen)}`)
      .join(',');
    const nodes = plans.map(
      (plan) =>
        new ProcessNode({
          id: plan.id,
          settings: new Map([
            ...serverSettings(plan, directory, quorum),
            ...Object.entries(options.settings ?? {}),
          ]),
          logPath: join(directory, `node-${plan.id}.log`),
          directory,
          execPath: options.execPath,
          network: options.network === undefined ? undefined : network,
          onMessage: (message) => options.onMessage?.(plan.id, message),
          ...(options.program === undefined ? {} : { program: options.program }),
          ...(options.environment === undefined ? {} : { environment: options.environment }),
        }),
    );
    const brokers = plans.filter(({ isBroker }) => isBroker).map(({ listen }) => loopback(listen));
    const cluster = new ProcessCluster(directory, network, nodes, brokers);
    for (const node of nodes) node.start();
    const killAll = (): void => {
      for (const node of nodes) void node.kill('SIGKILL');
    };
    options.signal?.addEventListener('abort', killAll);
    try {
      if (options.signal?.aborted === true) killAll();
      await Promise.all(nodes.map((node) => node.ready(options.readyMs)));
    } catch (error) {
      await cluster.stop();
      throw error;
    } finally {
      options.signal?.removeEventListener('abort', killAll);
    }
    return cluster;
  }

  /** Addresses for a client. */
  get brokers(): readonly string[] {
    return this.#brokers;
  }

  node(id: number): ProcessNode {
    const node = this.nodes[id - 1];
    if (node === undefined)
      throw new HighwaterError('UNKNOWN_BROKER', `the cluster has no node ${id}`);
    return node;
  }

  /** Kills every node and removes the directory. */
  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.close('SIGKILL')));
    await rm(this.directory, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 });
  }
}

async function planNodes(options: ProcessClusterOptions): Promise<NodePlan[]> {
  const { nodes, controllers = 0 } = options;
  const ports = await freePorts((nodes + controllers) * portsPerNode);
  return Array.from({ length: nodes + controllers }, (_, index) => {
    const [listen = 0, peerListen = 0, http = 0] = ports.slice(
      index * portsPerNode,
      (index + 1) * portsPerNode,
    );
    const isBroker = index < nodes;
    return {
      id: index + 1,
      isBroker,
      isController: controllers === 0 || !isBroker,
      listen,
      peerListen,
      http,
    };
  });
}

function serverSettings(plan: NodePlan, directory: string, quorum: string): [string, string][] {
  const { id, isBroker, isController } = plan;
  const roles = [...(isBroker ? ['broker'] : []), ...(isController ? ['controller'] : [])];
  return [
    ['node-id', String(id)],
    ['roles', roles.join(',')],
    ['data', join(directory, `node-${id}`)],
    ['disk-reserve-bytes', '0'],
    ['quorum', quorum],
    ['listen', loopback(plan.listen)],
    ['peer-listen', loopback(plan.peerListen)],
    ['http-listen', loopback(plan.http)],
  ];
}

function loopback(port: number): string {
  return `127.0.0.1:${port}`;
}

/** Drops the HIGHWATER_* variables, for nodes that the user's own settings must not affect. */
export function withoutSettings(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(
    Object.entries(environment).filter(([name]) => !name.startsWith('HIGHWATER_')),
  );
}
