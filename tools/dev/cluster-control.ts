/** Executes the web console's fault-injection buttons, on in-process nodes or child processes. */
import { setTimeout as delay } from 'node:timers/promises';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type ControlledNode, demoTimes, type NodeAction } from '../console/messages.ts';
import type { InProcessCluster } from '../testing/in-process-cluster.ts';
import type { Network } from '../testing/network.ts';
import type { ProcessNode } from '../testing/process-node.ts';

export interface ClusterControl {
  /** Each node's condition and the actions available for it. */
  nodes(): readonly ControlledNode[];
  /** A node's HTTP address. */
  http(id: number): string;
  /** Throws at once if the action is not available. Otherwise resolves when it is complete. */
  act(id: number, action: NodeAction): Promise<void>;
}

type Condition = ControlledNode['condition'];
/** The actions that depend on how the nodes are run. */
type HostAction = Exclude<NodeAction, 'lag' | 'kill-in-flight'>;

const availableActions: Readonly<Record<Condition, readonly NodeAction[]>> = {
  running: ['kill', 'freeze', 'lag', 'isolate', 'slow', 'restart', 'kill-in-flight'],
  killed: ['restart'],
  frozen: ['resume', 'kill'],
  lagging: ['heal', 'kill', 'restart'],
  isolated: ['heal', 'kill', 'restart'],
  slowed: ['heal', 'kill', 'restart'],
  starting: [],
};

const conditionAfter: Readonly<Record<NodeAction, Condition>> = {
  kill: 'killed',
  'kill-in-flight': 'killed',
  freeze: 'frozen',
  resume: 'running',
  lag: 'lagging',
  isolate: 'isolated',
  slow: 'slowed',
  heal: 'running',
  restart: 'starting',
};

/** Longer than a follower can take to notice that its leader has been killed. */
const neverMs = 3_600_000;

abstract class BaseControl implements ClusterControl {
  protected readonly network: Network;
  /** The last action on each node, by ID. A finished restart counts as none. */
  readonly #lastActions: Map<number, NodeAction>;

  constructor(ids: readonly number[], network: Network) {
    this.network = network;
    this.#lastActions = new Map(ids.map((id) => [id, 'heal']));
  }

  abstract http(id: number): string;
  protected abstract isRunning(id: number): boolean;
  protected abstract apply(id: number, action: HostAction): Promise<unknown> | void;

  nodes(): readonly ControlledNode[] {
    return Array.from(this.#lastActions, ([id, action]) => {
      const intended = conditionAfter[action];
      // A node that has failed on its own is shown as killed.
      const condition = intended === 'starting' || this.isRunning(id) ? intended : 'killed';
      return { id, condition, actions: availableActions[condition] };
    });
  }

  act(id: number, action: NodeAction): Promise<void> {
    const node = this.nodes().find((each) => each.id === id);
    if (node === undefined)
      throw new HighwaterError('UNKNOWN_BROKER', `the cluster has no node ${id}`);
    if (node.actions.includes(action)) return this.#perform(id, action);
    const message = `cannot ${action} node ${id}: it is ${node.condition}`;
    throw new HighwaterError('INVALID_REQUEST', message);
  }

  async #perform(id: number, action: NodeAction): Promise<void> {
    this.#record(id, action);
    if (action === 'lag') return;
    if (action === 'kill-in-flight') await delay(demoTimes.inFlightMs);
    try {
      await this.apply(id, action === 'kill-in-flight' ? 'kill' : action);
    } finally {
      if (action === 'restart') this.#record(id, 'heal');
    }
  }

  #record(id: number, action: NodeAction): void {
    this.#lastActions.set(id, action);
    for (const [from, sender] of this.#lastActions)
      for (const [to, receiver] of this.#lastActions) {
        const lagMs = receiver === 'lag' ? demoTimes.lagMs : 0;
        if (from !== to)
          this.network.delayReplication(from, to, sender === 'kill-in-flight' ? neverMs : lagMs);
      }
  }
}

/** Delay added to the incoming traffic of a slowed in-process node. */
const slowMs = 200;

/** Controls nodes that run in this process. */
export class InProcessControl extends BaseControl {
  readonly #cluster: InProcessCluster;
  readonly #http: readonly string[];

  constructor(cluster: InProcessCluster) {
    const http = cluster.httpAddresses;
    super(
      Array.from(http.keys(), (index) => index + 1),
      cluster.network,
    );
    this.#cluster = cluster;
    this.#http = http;
  }

  http(id: number): string {
    return this.#http[id - 1] ?? '';
  }

  protected isRunning(id: number): boolean {
    return this.#cluster.isRunning(id);
  }

  protected apply(id: number, action: HostAction): Promise<unknown> | void {
    if (action === 'slow') return this.#cluster.slow(id, slowMs);
    if (action === 'heal') this.#cluster.slow(id, 0);
    return this.#cluster[action === 'freeze' ? 'pause' : action](id);
  }
}

/** Bandwidth of a slowed node's links: enough for heartbeats, too little for a busy partition. */
const slowBytesPerSecond = 64 * 1024;

/**
 * Controls child processes with SIGKILL, SIGSTOP and the test network. Isolation only cuts peer
 * links; clients can still reach the node.
 */
export class ProcessControl extends BaseControl {
  readonly #nodes: ReadonlyMap<number, ProcessNode>;

  constructor(nodes: readonly ProcessNode[], network: Network) {
    super(
      nodes.map(({ id }) => id),
      network,
    );
    this.#nodes = new Map(nodes.map((node) => [node.id, node]));
  }

  http(id: number): string {
    return this.#node(id).http;
  }

  protected isRunning(id: number): boolean {
    return this.#node(id).isRunning;
  }

  protected apply(id: number, action: HostAction): Promise<unknown> | void {
    const node = this.#node(id);
    switch (action) {
      case 'kill':
        return node.kill('SIGKILL');
      case 'freeze':
        return node.pause();
      case 'resume':
        return node.resume();
      case 'isolate':
        return this.network.cutBoth(id, 'nodes');
      case 'slow':
        return this.#slowBetween(id, 'nodes');
      case 'heal':
        return this.#heal(id);
      case 'restart':
        return this.#restart(node);
    }
  }

  async #restart(node: ProcessNode): Promise<void> {
    await node.kill('SIGKILL');
    this.#heal(node.id);
    node.start();
    await node.ready(60_000);
  }

  #slowBetween(id: number, other: number | 'nodes'): void {
    this.network.slow(id, other, slowBytesPerSecond);
    this.network.slow(other, id, slowBytesPerSecond);
  }

  /** Restores a node's links, except those to a peer that is itself isolated or slowed. */
  #heal(id: number): void {
    for (const { id: other, condition } of this.nodes()) {
      if (other === id || condition === 'isolated') continue;
      this.network.heal(id, other);
      this.network.heal(other, id);
      if (condition === 'slowed') this.#slowBetween(id, other);
    }
  }

  #node(id: number): ProcessNode {
    const node = this.#nodes.get(id);
    if (node === undefined)
      throw new HighwaterError('UNKNOWN_BROKER', `the cluster has no node ${id}`);
    return node;
  }
}
