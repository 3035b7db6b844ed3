/**
 * The test network of a cluster of processes. The parent has the `Network`, and each node applies a
 * copy to its own connections. A node gets the first copy in its environment, and changes over IPC.
 * `highwater server` reads neither.
 */
import type { ChildProcess } from 'node:child_process';
import type { NodeRuntime } from '../../../broker/main/node-runtime.ts';
import { Network, type NetworkDescription, type RouteState } from '../network.ts';
import { withClientRelay } from './client-relay.ts';
import { GatedNetwork } from './gated-network.ts';
import { InputGate } from './input-gate.ts';
import { laggingReplication } from './lagging-replication.ts';

/** Has no HIGHWATER_ prefix, which would make it a setting. */
const variable = 'TEST_CLUSTER_NETWORK';

interface Update {
  readonly routeStates: readonly RouteState[];
}

interface FirstCopy extends Update {
  readonly nodeCount: number;
  readonly hasClientLinks: boolean;
}

/** The answer to an update: the bytes of each route since the last answer. */
interface Receipt {
  readonly routeBytes: readonly number[];
}

export function isNetworkReceipt(message: unknown): message is Receipt {
  return (message as Partial<Receipt>).routeBytes !== undefined;
}

interface Member {
  readonly child: ChildProcess;
  isPaused(): boolean;
  /** One for each update that has no receipt yet. */
  readonly waiters: (() => void)[];
}

/** Clients connect directly unless the description mentions them, because their relay costs CPU. */
export class ProcessNetwork extends Network {
  readonly #nodeCount: number;
  readonly #members = new Set<Member>();

  constructor(description: NetworkDescription | undefined, nodeCount: number) {
    super(description, nodeCount, 'if-described');
    this.#nodeCount = nodeCount;
    this.watch(() => void this.sync());
  }

  /** The variables for a node that starts now. */
  get environment(): NodeJS.ProcessEnv {
    const { hasClientLinks } = this;
    const copy: FirstCopy = { ...this.#update, nodeCount: this.#nodeCount, hasClientLinks };
    return { [variable]: JSON.stringify(copy) };
  }

  /** Sends every change to a node's process, until that ends. */
  attach(child: ChildProcess, isPaused: () => boolean): void {
    const member: Member = { child, isPaused, waiters: [] };
    this.#members.add(member);
    child.on('message', (message) => {
      if (!isNetworkReceipt(message)) return;
      for (const [at, route] of this.routes.entries()) route.bytes += message.routeBytes[at] ?? 0;
      member.waiters.shift()?.();
    });
    child.once('close', () => {
      this.#members.delete(member);
      for (const resolve of member.waiters) resolve();
    });
  }

  /**
   * Resolves once the nodes have applied every change so far, and the routes' byte counts are up to
   * date. It does not wait for paused nodes.
   */
  async sync(): Promise<void> {
    const receipts = Array.from(this.#members, async (member) => {
      member.child.send(this.#update, () => undefined);
      const receipt = new Promise<void>((resolve) => member.waiters.push(resolve));
      if (!member.isPaused()) await receipt;
    });
    await Promise.all(receipts);
  }

  get #update(): Update {
    return { routeStates: this.routes.map(({ state }) => state) };
  }
}

/** Runs in a node's process, and puts it on its parent's network, if that has one. */
export function joinParentNetwork(runtime: NodeRuntime, node: number): NodeRuntime {
  const text = process.env[variable];
  if (text === undefined) return runtime;
  const first = JSON.parse(text) as FirstCopy;
  const clientLinks = first.hasClientLinks ? 'always' : 'if-described';
  const network = new Network('local', first.nodeCount, clientLinks);
  network.restore(first.routeStates);
  process.on('message', ({ routeStates }: Partial<Update>) => {
    if (routeStates === undefined) return;
    network.restore(routeStates);
    const receipt: Receipt = { routeBytes: network.routes.map(({ bytes }) => bytes) };
    for (const route of network.routes) route.bytes = 0;
    // The callback swallows the error that follows the parent's exit.
    process.send?.(receipt, () => undefined);
  });
  return {
    ...runtime,
    network: new GatedNetwork(runtime, new InputGate(), network, node),
    wrapStream: laggingReplication(network, node, runtime.clock),
    createRpcServer: (isReady, authenticate) =>
      withClientRelay(runtime.createRpcServer(isReady, authenticate), network, node),
  };
}
