/** Puts a test cluster together: its nodes, the interception of their requests, and the helpers. */

import type { BrokerApi } from '../../broker/api/broker-api.ts';
import type { NodeConfig } from '../../broker/config/node-settings.ts';
import { createKafkaRouter } from '../../broker/listeners/kafka/routes.ts';
import { type RunningNode, startLifecycle } from '../../broker/main/lifecycle.ts';
import { createFrontends } from '../../broker/main/node.ts';
import type { StartConsole } from '../../broker/main/node-http.ts';
import type { NodeRuntime } from '../../broker/main/node-runtime.ts';
import { createAuthenticator } from '../../broker/security/access-setup.ts';
import { emptyImage } from '../../proto/metadata/image.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type {
  Cluster,
  CoordinatorKey,
  GroupWaitOptions,
  MoveOptions,
  ReadOptions,
  TopicRecord,
} from './cluster.ts';
import type { ClusterPlan } from './cluster-plan.ts';
import { Brokers, type ServingBroker } from './helpers/brokers.ts';
import { ClusterContents } from './helpers/contents.ts';
import { expelMember, rebalance, waitForGroup } from './helpers/groups.ts';
import {
  coordinatorPartition,
  findLaggingReplica,
  findLeader,
  moveLeader,
  replaceVoters,
} from './helpers/leaders.ts';
import { readTopic, waitForRecords } from './helpers/records.ts';
import { NotYet, type WaitOptions, Waits } from './helpers/wait.ts';
import { type ClusterParts, createNetwork, InProcessCluster } from './in-process-cluster.ts';
import { defaultNodeCount } from './layout.ts';
import type { Machines } from './machines.ts';
import { openMemoryMachines } from './memory-machines.ts';
import type { RouteState } from './network.ts';
import { ClientActivity } from './requests/client-activity.ts';
import type { RequestFaults } from './requests/fault.ts';
import { interceptGrpc } from './requests/grpc-requests.ts';
import { Interceptor } from './requests/interceptor.ts';
import { interceptKafka } from './requests/kafka-requests.ts';
import { withUnsignedTokens } from './unsigned-tokens.ts';
import { Watchdog } from './watchdog.ts';

/** Leaves room for a slow machine, and for a node that has to be fenced first. */
const recovery = { timeoutMs: 60_000 };

export function startInMemory(plan: ClusterPlan, startConsole?: StartConsole): Promise<Cluster> {
  const { nodes = defaultNodeCount, port, diskBytes } = plan;
  const openMachines = () => openMemoryMachines({ nodes, port, diskBytes });
  return startTestCluster(plan, nodes, openMachines, startConsole);
}

export async function startTestCluster(
  plan: ClusterPlan,
  nodes: number,
  openMachines: () => Promise<Machines>,
  startConsole: StartConsole | undefined,
): Promise<Cluster> {
  const origin = plan.isLongLived ? undefined : callerStack();
  const network = createNetwork(plan.network, nodes);
  const machines = await openMachines();
  const watchdog = new Watchdog({ origin, warn });
  const waits = new Waits(watchdog.touch, warn);
  const interceptor = new Interceptor(waits, new ClientActivity(), watchdog.touch);
  const apis = new WeakMap<RunningNode, BrokerApi>();
  const shared = { plan, watchdog, waits, interceptor, apis, startConsole };
  const startNode: ClusterParts['startNode'] = (...node) => startInterceptedNode(shared, ...node);
  const { settings } = plan;
  const cluster = new TestCluster({ machines, network, settings, warn, startNode }, shared);
  await cluster.start();
  return cluster;
}

interface Shared {
  readonly plan: ClusterPlan;
  readonly watchdog: Watchdog;
  readonly waits: Waits;
  readonly interceptor: Interceptor;
  readonly apis: WeakMap<RunningNode, BrokerApi>;
  readonly startConsole: StartConsole | undefined;
}

/** Starts an unmodified node whose listeners are wrapped. */
async function startInterceptedNode(
  { plan, interceptor, apis, startConsole }: Shared,
  config: NodeConfig,
  base: NodeRuntime,
  signal: AbortSignal,
): Promise<RunningNode> {
  const started: { node?: RunningNode; api?: BrokerApi } = {};
  const image = () => started.node?.broker?.image ?? emptyImage;
  const host = { interceptor, node: config.nodeId, image };
  const runtime: NodeRuntime = {
    ...base,
    createRpcServer: (...options) => interceptGrpc(base.createRpcServer(...options), host),
    ...(plan.acceptsUnsignedTokens && {
      authenticator: withUnsignedTokens(createAuthenticator(config, base), base.clock),
    }),
  };
  const routerFor = (api: BrokerApi) => {
    started.api = api;
    const router = createKafkaRouter(api, runtime.fetchSessionBytes);
    return interceptKafka(router, host, plan.failsFirstLookup);
  };
  const frontends = createFrontends(config, runtime, routerFor, startConsole);
  started.node = await startLifecycle(config, runtime, signal, frontends);
  if (started.api !== undefined) apis.set(started.node, started.api);
  return started.node;
}

class TestCluster extends InProcessCluster implements Cluster {
  readonly faults: RequestFaults;
  readonly #shared: Shared;
  readonly #brokers: Brokers;
  readonly #contents: ClusterContents;
  readonly #firstRoutes: readonly RouteState[];
  /** Nodes whose disk was emptied, and which have not taken their place in the quorum again. */
  readonly #wiped = new Set<number>();

  constructor(parts: ClusterParts, shared: Shared) {
    super(parts);
    this.#shared = shared;
    this.faults = shared.interceptor.faults;
    this.#brokers = new Brokers(() => this.#servingBrokers(), shared.waits);
    this.#contents = new ClusterContents(shared.plan.contents, this.#brokers);
    this.#firstRoutes = this.network.routes.map(({ state }) => state);
  }

  override async start(): Promise<void> {
    await super.start();
    try {
      await this.#contents.create(recovery);
    } catch (caught) {
      this.#shared.waits.abandon();
      await this.close();
      throw caught;
    }
    this.#shared.watchdog.start(() =>
      this.#servingBrokers()
        .filter(({ api, role }) => role.replicaManager && api.admin.measureDisk().spareBytes === 0)
        .map(({ id }) => id),
    );
  }

  read(topic: string, options: ReadOptions = {}): Promise<TopicRecord[]> {
    return readTopic(this.#brokers, topic, options);
  }

  waitForRecords(topic: string, count = 1, options: ReadOptions = {}): Promise<TopicRecord[]> {
    return waitForRecords(this.#brokers, topic, count, options);
  }

  waitForGroup(group: string, options: GroupWaitOptions = {}): Promise<void> {
    return waitForGroup(this.#brokers, this.#shared.interceptor.activity, group, options);
  }

  async leaderOf(topic: string, partition = 0, options: WaitOptions = {}): Promise<number> {
    return findLeader(this.#brokers, { topic, partition }, options);
  }

  async moveLeader(topic: string, partition = 0, options: MoveOptions = {}): Promise<number> {
    return moveLeader(this.#brokers, { topic, partition }, options);
  }

  async coordinatorOf(key: CoordinatorKey, options: WaitOptions = {}): Promise<number> {
    const partition = await coordinatorPartition(this.#brokers, key, options);
    return findLeader(this.#brokers, partition, options);
  }

  async moveCoordinator(key: CoordinatorKey, options: MoveOptions = {}): Promise<number> {
    const partition = await coordinatorPartition(this.#brokers, key, options);
    return moveLeader(this.#brokers, partition, options);
  }

  rebalance(group: string, options: WaitOptions = {}): Promise<void> {
    return rebalance(this.#brokers, group, options);
  }

  expelMember(group: string, member?: string, options: WaitOptions = {}): Promise<string> {
    return expelMember(this.#brokers, group, member, options);
  }

  override async wipe(node: number): Promise<void> {
    await super.wipe(node);
    // A single node forms a new cluster.
    if (this.brokers.length > 1) this.#wiped.add(node);
  }

  /** Also does for a wiped node what `highwater cluster replace` would. */
  override async ready(options: WaitOptions = {}): Promise<void> {
    const wait = this.#shared.waits.begin({ ...recovery, ...options }, 'ready');
    const returned = this.servingNodes.filter(({ nodeId }) => this.#wiped.has(nodeId));
    await replaceVoters(this.#brokers, returned, wait);
    for (const { nodeId } of returned) this.#wiped.delete(nodeId);
    await wait.until('the nodes to be ready', () => {
      const reason = this.whyNotReady() ?? findLaggingReplica(this.#brokers);
      if (reason !== undefined) throw new NotYet(reason);
    });
  }

  async reset(options: WaitOptions = {}): Promise<void> {
    const { interceptor, waits } = this.#shared;
    waits.cancelAll('the cluster was reset');
    const release = interceptor.resetAndHold();
    try {
      await this.#recoverNodes();
      await this.ready(options);
      await this.#contents.restore(interceptor.activity, { ...recovery, ...options });
      await this.#letNewsReachClients();
    } finally {
      release();
    }
  }

  override close(): Promise<void> {
    const closing = super.close();
    this.#shared.watchdog.stop();
    this.#shared.waits.close();
    this.#shared.interceptor.reset();
    return closing;
  }

  async #recoverNodes(): Promise<void> {
    const nodes = this.brokers.map((_, index) => index + 1);
    for (const node of nodes.filter((each) => this.isRunning(each))) {
      this.resume(node);
      this.heal(node);
      this.slow(node, 0);
    }
    const { routes } = this.network;
    this.network.restore(
      this.#firstRoutes.map((state, at) => ({ ...state, resets: routes[at]?.state.resets ?? 0 })),
    );
    await Promise.all(
      nodes.filter((node) => !this.isRunning(node)).map((node) => this.restart(node)),
    );
  }

  /** Highwater's client is told of new topics, and until then writes to the deleted ones. */
  async #letNewsReachClients(): Promise<void> {
    const routes = this.network.routes.filter(({ to }) => to === 'client');
    const delayMs = Math.max(...routes.map(({ state }) => state.delayMs + state.jitterMs));
    if (delayMs > 0) await sleep(nodeClock, 2 * delayMs);
  }

  #servingBrokers(): ServingBroker[] {
    return this.servingNodes.flatMap((node) => {
      const [api, role] = [this.#shared.apis.get(node), node.broker];
      return api === undefined || role === undefined ? [] : { id: node.nodeId, api, role };
    });
  }
}

function warn(message: string): void {
  process.emitWarning(message, 'HighwaterTestingWarning');
}

/** The frames of the test that called `startCluster`. */
function callerStack(): string {
  const frames = (new Error('started').stack ?? '').split('\n').slice(1);
  const entry = frames.findLastIndex((frame) => /\bstartCluster\b/.test(frame));
  return frames.slice(entry + 1, entry + 4).join('\n');
}
