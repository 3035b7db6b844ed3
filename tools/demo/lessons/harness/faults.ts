/** The faults that a lesson injects into its cluster. Each is recorded and narrated as it happens. */
import { rm } from 'node:fs/promises';
import type { NodeCondition } from '../../../console/lesson-messages.ts';
import type { ProcessCluster } from '../../../testing/process-cluster.ts';
import type { ClusterRecorder } from '../../recorder/cluster-recorder.ts';
import { formatCount, formatMs, formatNodes } from '../../recorder/wording.ts';
import type { DiskCommand } from './node-reporter.ts';

type Condition = NodeCondition['condition'];

const networkConditions: readonly Condition[] = ['isolated', 'throttled', 'cut off'];
const restartTimeoutMs = 60_000;

export class Faults {
  readonly #processes: ProcessCluster;
  readonly #recorder: ClusterRecorder;
  readonly #conditions = new Map<number, Condition>();

  constructor(processes: ProcessCluster, recorder: ClusterRecorder) {
    this.#processes = processes;
    this.#recorder = recorder;
  }

  /** Also discards what the nodes had sent but not delivered, as a machine crash would. */
  async kill(...nodes: readonly number[]): Promise<void> {
    // The nodes' byte counts would die with them.
    await this.#processes.network.sync();
    this.#record(nodes, 'killed', `${subject(nodes)} killed with SIGKILL.`);
    await Promise.all(nodes.map((id) => this.#processes.node(id).kill('SIGKILL')));
    this.#processes.network.reset(nodes, 'nodes');
  }

  async shutDown(node: number): Promise<void> {
    this.#record([node], 'stopped', `Node ${node} is asked to shut down with SIGTERM.`);
    await this.#processes.node(node).kill('SIGTERM');
  }

  /** Deletes the data of nodes that are down. */
  async wipe(...nodes: readonly number[]): Promise<void> {
    for (const id of nodes)
      await rm(this.#processes.node(id).data, { recursive: true, force: true });
    for (const id of nodes) this.#recorder.onWiped(id);
    this.#recorder.onFault(new Map(), 'fault', `All data of ${formatNodes(nodes)} is deleted.`);
  }

  /** Resolves once the nodes are ready. */
  async restart(...nodes: readonly number[]): Promise<void> {
    this.#record(nodes, 'starting', `${subject(nodes)} started again.`);
    await Promise.all(
      nodes.map(async (id) => {
        this.#processes.node(id).start();
        await this.#processes.node(id).ready(restartTimeoutMs);
      }),
    );
  }

  freeze(node: number): void {
    this.#record(
      [node],
      'frozen',
      `Node ${node} is frozen with SIGSTOP. Its connections stay open.`,
    );
    this.#processes.node(node).pause();
  }

  resume(node: number): void {
    this.#record([node], 'running', `Node ${node} is allowed to run again.`);
    this.#processes.node(node).resume();
  }

  /** Cuts the node's links to `peers`, by default all other nodes. Clients can still reach it. */
  async isolate(
    node: number,
    peers = this.#processes.nodes.map(({ id }) => id).filter((id) => id !== node),
  ): Promise<void> {
    this.#record(
      [node],
      'isolated',
      `Node ${node} is cut off from ${formatNodes(peers)}. Clients can still reach it.`,
    );
    this.#processes.network.cutBoth(node, peers);
    await this.#processes.network.sync();
  }

  throttle(leader: number, follower: number, bytesPerSecond: number): void {
    this.#record(
      [follower],
      'throttled',
      `Replication from node ${leader} to node ${follower} is throttled to ${formatCount(bytesPerSecond / 1e3)} KB/s.`,
    );
    this.#processes.network.slow(leader, follower, bytesPerSecond);
  }

  async blockReplication(leader: number, followers: readonly number[]): Promise<void> {
    this.#record(
      followers,
      'cut off',
      `Replication from node ${leader} to ${formatNodes(followers)} is blocked.`,
    );
    this.#processes.network.cut(leader, followers);
    await this.#processes.network.sync();
  }

  healNetwork(): void {
    const affected = [...this.#conditions].filter(([, condition]) =>
      networkConditions.includes(condition),
    );
    const nodes = affected.map(([node]) => node);
    const wasThrottle =
      nodes.length > 0 && affected.every(([, condition]) => condition === 'throttled');
    this.#record(
      nodes,
      'running',
      wasThrottle
        ? `Replication to ${formatNodes(nodes)} is no longer throttled.`
        : 'The links between the nodes work again.',
    );
    this.#processes.network.healAll();
  }

  /** Delays every flush of the node's logs. */
  slowDisk(node: number, flushDelayMs: number): void {
    this.#record(
      [node],
      'slow disk',
      `Every flush on node ${node} now takes ${formatMs(flushDelayMs)} longer.`,
    );
    this.#processes.node(node).send({ flushDelayMs } satisfies DiskCommand);
  }

  healDisk(node: number): void {
    this.#record([node], 'running', `The disk of node ${node} is fast again.`);
    this.#processes.node(node).send({ flushDelayMs: 0 } satisfies DiskCommand);
  }

  #record(nodes: readonly number[], condition: Condition, text: string): void {
    for (const node of nodes) this.#conditions.set(node, condition);
    const style = condition === 'running' || condition === 'starting' ? 'repair' : 'fault';
    this.#recorder.onFault(new Map(nodes.map((node) => [node, condition])), style, text);
  }
}

/** "Node 1 is" or "Nodes 2 and 3 are". */
function subject(nodes: readonly number[]): string {
  return `N${formatNodes(nodes).slice(1)} ${nodes.length === 1 ? 'is' : 'are'}`;
}
