/** Executes the web console's fault-injection buttons, on in-process nodes or child processes. */
import type { ControlledNode, NodeAction } from '../../../proto/console/messages.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Network } from '../../../proto/model/network.ts';
import type { Cluster } from '../cluster.ts';
import type { ProcessNode } from '../process-node.ts';

export interface ClusterControl {
  /** Each node's condition and the actions available for it. */
  nodes(): readonly ControlledNode[];
  /** A node's HTTP address. */
  http(id: number): string;
  /** Resolves when the action is complete. Throws INVALID_REQUEST if it is not available. */
  act(id: number, action: NodeAction): Promise<void>;
}

type Condition = ControlledNode['condition'];

function availableActions(condition: Condition, controlsNetwork: boolean): readonly NodeAction[] {
  const networkActions: readonly NodeAction[] = controlsNetwork ? ['isolate', 'slow'] : [];
  switch (condition) {
    case 'running':
      return ['kill', 'pause', ...networkActions, 'restart'];
    case 'killed':
      return ['restart'];
    case 'paused':
      return ['resume', 'kill'];
    case 'isolated':
    case 'slowed':
      return ['heal', 'kill', 'restart'];
    case 'starting':
      return [];
  }
}

/** Delay added to the incoming traffic of a slowed in-process node. */
const slowMs = 200;

/** Controls nodes that run in this process. */
export class InProcessControl implements ClusterControl {
  readonly #cluster: Cluster;
  readonly #http: readonly string[];
  readonly #conditions = new Map<number, Condition>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#http = cluster.httpAddresses;
  }

  nodes(): readonly ControlledNode[] {
    return this.#http.map((_, index) => {
      const condition = this.#conditionOf(index + 1);
      return { id: index + 1, condition, actions: availableActions(condition, true) };
    });
  }

  http(id: number): string {
    return this.#http[id - 1] ?? '';
  }

  async act(id: number, action: NodeAction): Promise<void> {
    const condition = this.#conditionOf(id);
    if (this.http(id) === '' || !availableActions(condition, true).includes(action))
      throw new HighwaterError(
        'INVALID_REQUEST',
        `cannot ${action} node ${id}: it is ${condition}`,
      );
    switch (action) {
      case 'kill':
        await this.#cluster.kill(id);
        this.#conditions.set(id, 'killed');
        return;
      case 'pause':
        this.#cluster.pause(id);
        this.#conditions.set(id, 'paused');
        return;
      case 'resume':
        this.#cluster.resume(id);
        this.#conditions.set(id, 'running');
        return;
      case 'isolate':
        this.#cluster.isolate(id);
        this.#conditions.set(id, 'isolated');
        return;
      case 'slow':
        this.#cluster.slow(id, slowMs);
        this.#conditions.set(id, 'slowed');
        return;
      case 'heal':
        this.#cluster.heal(id);
        this.#cluster.slow(id, 0);
        this.#conditions.set(id, 'running');
        return;
      case 'restart':
        this.#conditions.set(id, 'starting');
        try {
          await this.#cluster.restart(id);
          this.#conditions.set(id, 'running');
        } catch (caught) {
          this.#conditions.set(id, 'killed');
          throw caught;
        }
    }
  }

  /** A node that failed on its own is shown as killed. */
  #conditionOf(id: number): Condition {
    const condition = this.#conditions.get(id) ?? 'running';
    return condition !== 'starting' && !this.#cluster.isRunning(id) ? 'killed' : condition;
  }
}

/** Bandwidth of a slowed node's links: enough for heartbeats, too little for a busy partition. */
const slowBytesPerSecond = 64 * 1024;

/**
 * Controls child processes with SIGKILL, SIGSTOP and the test network. Isolation only cuts peer
 * links; clients can still reach the node.
 */
export class ProcessControl implements ClusterControl {
  readonly #nodes: readonly ProcessNode[];
  readonly #network: Network | undefined;
  readonly #conditions = new Map<number, Condition>();

  /** `network` is undefined if the links cannot be changed. */
  constructor(nodes: readonly ProcessNode[], network: Network | undefined) {
    this.#nodes = nodes;
    this.#network = network;
  }

  nodes(): readonly ControlledNode[] {
    return this.#nodes.map((node) => {
      const condition = this.#conditionOf(node);
      return {
        id: node.id,
        condition,
        actions: availableActions(condition, this.#network !== undefined),
      };
    });
  }

  http(id: number): string {
    return this.#node(id).http;
  }

  async act(id: number, action: NodeAction): Promise<void> {
    const node = this.#node(id);
    const condition = this.#conditionOf(node);
    if (!availableActions(condition, this.#network !== undefined).includes(action))
      throw new HighwaterError(
        'INVALID_REQUEST',
        `cannot ${action} node ${id}: it is ${condition}`,
      );
    switch (action) {
      case 'kill':
        this.#conditions.set(id, 'killed');
        await node.kill('SIGKILL');
        return;
      case 'pause':
        node.pause();
        this.#conditions.set(id, 'paused');
        return;
      case 'resume':
        node.resume();
        this.#conditions.set(id, 'running');
        return;
      case 'isolate':
        this.#network?.cutBoth(id, 'nodes');
        this.#conditions.set(id, 'isolated');
        return;
      case 'slow':
        this.#slow(id);
        this.#conditions.set(id, 'slowed');
        return;
      case 'heal':
        this.#heal(id);
        this.#conditions.set(id, 'running');
        return;
      case 'restart':
        await this.#restart(node);
    }
  }

  async #restart(node: ProcessNode): Promise<void> {
    this.#conditions.set(node.id, 'starting');
    await node.kill('SIGKILL');
    this.#heal(node.id);
    node.start();
    try {
      await node.ready(60_000);
    } finally {
      this.#conditions.set(node.id, 'running');
    }
  }

  #slow(id: number): void {
    for (const other of this.#others(id)) this.#slowBetween(id, other);
  }

  #slowBetween(id: number, other: number): void {
    this.#network?.slow(id, other, slowBytesPerSecond);
    this.#network?.slow(other, id, slowBytesPerSecond);
  }

  /** Restores a node's links, except those to a peer that is itself isolated or slowed. */
  #heal(id: number): void {
    for (const other of this.#others(id)) {
      const condition = this.#conditions.get(other);
      if (condition === 'isolated') continue;
      this.#network?.heal(id, other);
      this.#network?.heal(other, id);
      if (condition === 'slowed') this.#slowBetween(id, other);
    }
  }

  #others(id: number): number[] {
    return this.#nodes.map((node) => node.id).filter((other) => other !== id);
  }

  /** A process that exited on its own is shown as killed. */
  #conditionOf(node: ProcessNode): Condition {
    const condition = this.#conditions.get(node.id) ?? 'running';
    return condition !== 'starting' && !node.isRunning ? 'killed' : condition;
  }

  #node(id: number): ProcessNode {
    const node = this.#nodes.find((candidate) => candidate.id === id);
    if (node === undefined)
      throw new HighwaterError('UNKNOWN_BROKER', `the cluster has no node ${id}`);
    return node;
  }
}
