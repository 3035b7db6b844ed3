/** The steps that start and stop a node, which has the broker role, the controller role or both. */
import { noCluster } from '../../proto/link/hello.ts';
import { createLinkEndpoint } from '../../proto/link/link-endpoint.ts';
import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import { featureLevels } from '../../proto/model/cluster/feature-levels.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import {
  type ClusterId,
  type IncarnationId,
  incarnationId,
  type StorageId,
} from '../../proto/model/ids.ts';
import type { LimitUsage } from '../../proto/model/limits/limit-usage.ts';
import { type Address, formatHostPort } from '../../proto/model/network/host-port.ts';
import type { NamedAddress } from '../../proto/model/network/listeners.ts';
import { isAdministrative } from '../../proto/rpc/administration.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { LinkEndpoint } from '../../proto/runtime/link.ts';
import type { RpcServer } from '../../proto/runtime/rpc.ts';
import type { BrokerApi } from '../api/broker-api.ts';
import { joinOrBootstrap } from '../cluster/bootstrap.ts';
import { ensureStorageId } from '../cluster/bootstrap-file.ts';
import { ClusterIdCheck } from '../cluster/cluster-id-check.ts';
import { ClusterTime } from '../cluster/cluster-time.ts';
import { NodeAgent } from '../cluster/node-agent.ts';
import { NodeReadiness } from '../cluster/readiness.ts';
import { checkQuorumAddresses, type NodeConfig } from '../config/node-settings.ts';
import type { Scrape } from '../listeners/http/monitoring-routes.ts';
import type { AccessControl } from '../security/access-control.ts';
import type { Principal } from '../security/authenticator.ts';
import type { PasswordsOptions } from '../security/login/passwords.ts';
import { type ListenerPolicies, listenerPolicies } from '../security/login/policy.ts';
import { DataDirectory, type DirectoryIdentity } from '../storage/data-directory.ts';
import { DescriptorShortage } from '../storage/descriptor-shortage.ts';
import { ObjectStoreError } from '../tiering/object-store/object-store.ts';
import { BrokerRole } from './broker-role.ts';
import { ControllerRole } from './controller-role.ts';
import type { NodeComponents, NodeHttp } from './node-http.ts';
import type { NodeRuntime } from './node-runtime.ts';
import { descriptorUsage } from './resource-limits.ts';
import { addChecksums, openStores, type Stores, type StoresOptions } from './stores.ts';

export interface RunningNode extends NodeComponents {
  /** `host:port` of each listener. `grpc` is empty on a controller-only node. */
  readonly addresses: { readonly grpc: string; readonly peer: string; readonly http: string };
  /** The advertised addresses of the named listeners. */
  readonly listeners: readonly NamedAddress[];
  /** Resolves with the first fatal error. The caller must then kill the node or exit. */
  readonly failed: Promise<unknown>;
  /** Responds as `/metrics` would, for a supervisor that has received the request. */
  readonly scrape: Scrape;
  /** Shuts down cleanly: transfers leadership, flushes the logs and writes the shutdown marker. */
  stop(): Promise<void>;
  /** Stops immediately, as in a crash. Data that was already written is kept. */
  kill(): Promise<void>;
}

/**
 * The parts of a node that need Node.js for sockets, cryptography or generated code. They are passed
 * in so that the rest of a node also runs in a browser.
 */
export interface Frontends {
  createAccessControl(cluster: Pick<PasswordsOptions, 'image' | 'clusterId'>): AccessControl;
  listenHttp(readiness: NodeReadiness): Promise<HttpFrontend>;
  serveKafka(
    server: RpcServer,
    api: BrokerApi,
    access: AccessControl,
    policyOf: ListenerPolicies,
  ): void;
}

type HttpFrontend = Pick<NodeHttp, 'address' | 'serve' | 'metrics' | 'close'>;

/** The results of the earlier steps of start-up, which either role needs. */
interface RoleContext extends DirectoryIdentity {
  readonly directory: DataDirectory;
  readonly endpoint: LinkEndpoint;
  readonly time: ClusterTime;
  readonly stores: Stores;
}

/**
 * At shutdown, streams end once all responses are sent. This limits the wait for slow readers, and has
 * room for the one round trip that closing takes.
 */
const responseDrainMs = 1_000;
/** How long start-up waits for remote storage to respond. After that, it logs a warning and continues. */
const remoteStorageCheckMs = 2_000;

/** Starts a node as `startNode` does, with the given front ends. */
export async function startLifecycle(
  config: NodeConfig,
  runtime: NodeRuntime,
  signal: AbortSignal,
  frontends: Frontends,
): Promise<RunningNode> {
  const node = new NodeLifecycle(config, runtime, frontends);
  const logStopRequest = (): void =>
    runtime.logger.info(
      'node-stop-requested',
      'Shutdown was requested during start-up; any log recovery will finish first.',
    );
  if (signal.aborted) logStopRequest();
  else listenForAbort(signal, logStopRequest);
  try {
    return await node.start(signal);
  } catch (caught) {
    await node.rollBack();
    throw caught;
  } finally {
    signal.removeEventListener('abort', logStopRequest);
  }
}

/** Owns a node's resources. Each is recorded as it opens, so a partial start can be undone. */
class NodeLifecycle {
  readonly #config: NodeConfig;
  readonly #runtime: NodeRuntime;
  readonly #frontends: Frontends;
  readonly #incarnation: IncarnationId;
  readonly #shortage: DescriptorShortage;
  readonly #failed: Promise<unknown>;
  #fail: (error: unknown) => void = () => undefined;
  #directory: DataDirectory | undefined;
  #stores: Stores | undefined;
  #endpoint: LinkEndpoint | undefined;
  #rpc: RpcServer | undefined;
  #http: HttpFrontend | undefined;
  #controller: ControllerRole | undefined;
  #broker: BrokerRole | undefined;
  /** The conversion of the data directory, while it runs. */
  #converting: Promise<void> | undefined;

  constructor(config: NodeConfig, runtime: NodeRuntime, frontends: Frontends) {
    this.#config = config;
    this.#runtime = runtime;
    this.#frontends = frontends;
    this.#incarnation = incarnationId(runtime.random.uuid());
    this.#shortage = new DescriptorShortage(runtime.clock, runtime.logger);
    this.#failed = new Promise((resolve) => {
      this.#fail = resolve;
    });
  }

  async start(signal: AbortSignal): Promise<RunningNode> {
    const config = this.#config;
    const runtime = this.#runtime;
    const { nodeId, roles, quorum, peerListen } = config;
    const { logger } = runtime;
    const access = this.#frontends.createAccessControl({
      image: () => this.#currentImage(),
      clusterId: () => this.#directory?.identity?.clusterId ?? noCluster,
    });
    const directory = await DataDirectory.open(
      this.#shortage.guard(runtime.fileSystem),
      runtime.absolutePath(config.dataDirectory),
    );
    this.#directory = directory;
    directory.assertIdentity(undefined, nodeId);
    checkQuorumAddresses(config);
    await checkRemoteStorage(runtime);

    // Serve health checks first. Bootstrap and log recovery can take long enough for a supervisor
    // to assume that the node is dead.
    const readiness = new NodeReadiness(directory);
    this.#http = await this.#frontends.listenHttp(readiness);

    const identity = directory.identity ?? (await this.#joinCluster(directory, signal));
    const endpoint = this.#createEndpoint(identity.storageId, identity.clusterId);
    const time = new ClusterTime(nodeId, runtime);
    this.#stores = await this.#openStores({ directory, time, endpoint, signal });

    const context = { ...identity, directory, endpoint, time, stores: this.#stores };
    if (roles.includes('controller')) await this.#openController(context);
    const agent = this.#startAgent(endpoint, readiness);
    const clients = roles.includes('broker')
      ? await this.#openBroker(context, access, { readiness, agent })
      : undefined;
    const listeners = await this.#openNamedListeners();
    // A node without a broker still serves the web console, whose sessions must end on revocation.
    if (this.#broker === undefined) this.#controller?.watchImage(() => access.onMetadataChanged());
    this.#addChecksums(directory, this.#stores);
    const peerPort = await endpoint.listen(peerListen.host, peerListen.port);
    const peers = config.advertisedPeerListen ?? { host: peerListen.host, port: peerPort };

    const clusterIdCheck = new ClusterIdCheck({ nodeId, endpoint, quorum, logger });
    const ownRoles = { broker: this.#broker, controller: this.#controller };
    const { roundTrips } = endpoint;
    const components = { nodeId, readiness, ...ownRoles, roundTrips, limitUsage: this.#limitUsage };
    const configuredVoters = quorum.map((voter) => voter.nodeId);
    readiness.follow({ ...identity, ...components, configuredVoters, clusterIdCheck, logger });
    const scrape = this.#http.serve({ ...components, config, runtime, endpoint, access });
    if (clients !== undefined) this.#broker?.start({ clients, listeners, peers });

    const http = this.#http.address;
    logger.info('node-started', 'The node is listening.', {
      roles: roles.join(),
      clients,
      ...(listeners.length > 0 && { listeners }),
      peers,
      http,
    });
    const grpc = clients === undefined ? '' : formatHostPort(clients);
    return {
      ...components,
      addresses: { grpc, peer: formatHostPort(peers), http },
      listeners,
      failed: this.#failed,
      scrape,
      stop: () => this.#stop(),
      kill: () => this.#kill(),
    };
  }

  /** Undoes a failed start. It wrote no records, so a previous clean shutdown is still valid. */
  async rollBack(): Promise<void> {
    const previous = this.#directory?.cleanShutdown;
    if (previous !== undefined) await this.#stores?.logs.close(previous).catch(() => undefined);
    await this.#kill();
  }

  /**
   * Formats an empty directory, using a temporary peer endpoint. With port 0, the final endpoint
   * gets a new port, because another process may take this one as soon as it is released.
   */
  async #joinCluster(directory: DataDirectory, signal: AbortSignal): Promise<DirectoryIdentity> {
    const { nodeId, roles, quorum, peerListen } = this.#config;
    const storageId = await ensureStorageId(directory, this.#runtime.random);
    const endpoint = this.#createEndpoint(storageId, noCluster);
    await endpoint.listen(peerListen.host, peerListen.port);
    const isVoter = roles.includes('controller') && quorum.some((voter) => voter.nodeId === nodeId);
    await joinOrBootstrap({
      ...this.#runtime,
      nodeId,
      isVoter,
      quorum,
      directory,
      endpoint,
      storageId,
      signal,
    });
    await endpoint.close();
    if (directory.identity === undefined)
      throw new HighwaterError('CANCELLED', 'the node was stopped before it joined a cluster');
    return directory.identity;
  }

  /** Empty until the node has caught up, because replayed history may hold rights that were since revoked. */
  #currentImage(): MetadataImage {
    if (this.#broker !== undefined) return this.#broker.metadata.image;
    return this.#controller?.readiness().length === 0 ? this.#controller.image : emptyImage;
  }

  readonly #limitUsage = (): LimitUsage[] => [
    descriptorUsage(this.#runtime.fileLimit, this.#shortage.isActive),
    ...(this.#rpc?.limitUsage?.() ?? []),
    ...(this.#broker?.limitUsage() ?? []),
  ];

  /** Waits for a supported level, so that a node that refuses its cluster leaves its store unconverted. */
  #addChecksums(directory: DataDirectory, { meta }: Stores): void {
    const onImage = (): void => {
      const { featureLevel } = (this.#broker ?? this.#controller)?.image ?? emptyImage;
      if (meta.hasChecksums || this.#converting !== undefined) return;
      if (featureLevel < featureLevels.minFeatureLevel) return;
      this.#converting = addChecksums(directory, meta).then(() => {
        this.#converting = undefined;
      }, this.#fail);
    };
    if (this.#broker === undefined) this.#controller?.watchImage(onImage);
    else this.#broker.metadata.watch(onImage);
  }

  #createEndpoint(storageId: StorageId, clusterId: ClusterId): LinkEndpoint {
    const { nodeId, quorum, sessionMs } = this.#config;
    const ids = { clusterId, nodeId, storageId, incarnationId: this.#incarnation };
    this.#endpoint = createLinkEndpoint({
      ...this.#runtime,
      identity: { ...ids, ...featureLevels },
      metadataRevision: () => this.#controller?.image.history.revision,
      configuredPeers: quorum,
      timings: { hangUpMs: sessionMs },
    });
    return this.#endpoint;
  }

  #openStores(
    parts: Pick<StoresOptions, 'directory' | 'time' | 'endpoint' | 'signal'>,
  ): Promise<Stores> {
    return openStores({
      ...parts,
      shortage: this.#shortage,
      runtime: this.#runtime,
      config: this.#config,
      findTopic: (topicId) => this.#broker?.image.topics.get(topicId),
      onFatal: this.#fail,
    });
  }

  async #openController(context: RoleContext): Promise<void> {
    const { quorum, sessionMs, electionMs } = this.#config;
    this.#controller = await ControllerRole.open({
      ...context,
      runtime: this.#runtime,
      store: context.stores.meta,
      quorum,
      degradation: this.#config.degradation,
      sessionMs,
      electionMs,
      autoRepairAfterMs: this.#config.autoRepairAfterMs,
      onFailure: this.#fail,
    });
  }

  #startAgent(endpoint: LinkEndpoint, readiness: NodeReadiness): NodeAgent {
    return new NodeAgent({
      ...this.#runtime,
      config: this.#config,
      endpoint,
      readiness,
      controller: this.#controller,
      brokerImage: () => this.#broker?.image,
      limitUsage: this.#limitUsage,
      metrics: (hideNames) => this.#http?.metrics(hideNames),
    });
  }

  /** Opens the client listener and returns the address to advertise for it. */
  async #openBroker(
    context: RoleContext,
    access: AccessControl,
    { readiness, agent }: { readonly readiness: NodeReadiness; readonly agent: NodeAgent },
  ): Promise<Address> {
    const config = this.#config;
    this.#broker = new BrokerRole({
      ...context,
      access,
      runtime: this.#runtime,
      incarnationId: this.#incarnation,
      logs: context.stores.logs,
      controllers: config.quorum,
      voters: this.#controller?.quorum.status.voters,
      rack: config.rack,
      machineName: config.machineName,
      sessionMs: config.sessionMs,
      heartbeatMs: config.heartbeatMs,
      reassignmentBytesPerSecond: config.reassignmentBytesPerSecond,
      offsetsRetentionMs: config.offsetsRetentionMs,
      groupTiming: config.groupTiming,
      backup: config.backup,
      transactions: config.transactions,
      autoCreateTopics: config.autoCreateTopics,
      settings: agent.settings,
      agent,
      onFailure: this.#fail,
    });
    const policyOf = listenerPolicies(config);
    this.#rpc = this.#runtime.createRpcServer(
      () => readiness.isReady,
      (call) => {
        const principal = access.signIn(call, call.remote, policyOf(call.listener));
        const payerOf = (verified: Principal) =>
          admission.quotas.payerOf(
            verified,
            isAdministrative(call.path) && admission.mayAlterQuotas(verified),
          );
        return principal instanceof Promise ? principal.then(payerOf) : payerOf(principal);
      },
    );
    const api = this.#broker.serve(this.#rpc);
    const { admission } = api;
    this.#frontends.serveKafka(this.#rpc, api, access, policyOf);
    const port = await this.#rpc.listen(config.listen.host, config.listen.port);
    return config.advertisedListen ?? { host: config.listen.host, port };
  }

  /** Returns the addresses to advertise. A node without a broker has none. */
  async #openNamedListeners(): Promise<NamedAddress[]> {
    if (this.#rpc === undefined) return [];
    const addresses: NamedAddress[] = [];
    for (const { name, listen, advertised } of this.#config.listeners) {
      const port = await this.#rpc.listen(listen.host, listen.port, name);
      addresses.push({ name, ...(advertised ?? { host: listen.host, port }) });
    }
    return addresses;
  }

  async #stop(): Promise<void> {
    const { logger } = this.#runtime;
    logger.info('node-stopping', 'Shutting down; transferring leadership first.');
    // Not awaited: a failing disk must not delay the leadership transfer.
    void this.#directory?.releaseShutdownSpace().catch(() => undefined);
    const grantedEpoch = await this.#broker?.stop(this.#config.shutdownMs);
    // If this process never registered, the epoch of the previous clean shutdown still applies.
    const brokerEpoch = grantedEpoch ?? this.#directory?.cleanShutdown?.brokerEpoch;
    await this.#rpc?.stop(responseDrainMs);
    await this.#controller?.stop();
    this.#runtime.inspectionWorker?.cancelAll();
    await this.#converting;
    await this.#stores?.logs.close({ brokerEpoch });
    await this.#release();
    logger.info('node-stopped', 'Shut down cleanly.');
  }

  async #kill(): Promise<void> {
    this.#broker?.close();
    this.#controller?.close();
    await this.#rpc?.stop(0);
    await this.#release();
  }

  async #release(): Promise<void> {
    this.#runtime.objectStore?.close();
    await this.#http?.close();
    await this.#endpoint?.close();
    await this.#converting;
    await this.#stores?.meta.close();
    await this.#stores?.index.close();
    await this.#runtime.objectStore?.settled();
    await this.#directory?.release();
  }
}

/**
 * Refuses a store that is in another format or lacks conditional writes. A slow or failing one must
 * not stop the node, and is checked again before anything is written to it.
 */
async function checkRemoteStorage({ objectStore, clock, logger }: NodeRuntime): Promise<void> {
  const checking = objectStore?.check?.();
  if (checking === undefined) return;
  const failure = await new Promise<unknown>((resolve) => {
    const timer = clock.after(remoteStorageCheckMs, () =>
      resolve(`it did not respond within ${remoteStorageCheckMs} ms`),
    );
    void checking.then(resolve, resolve).finally(() => timer.cancel());
  });
  if (failure === undefined) return;
  if (failure instanceof HighwaterError && failure.code === 'UNSUPPORTED_VERSION') throw failure;
  const { message } = HighwaterError.from(failure);
  if (failure instanceof ObjectStoreError && failure.kind === 'unsupported')
    throw new HighwaterError('INVALID_CONFIG', `remote-storage: ${message}`);
  logger.warn('remote-storage-unavailable', `Uploads will wait for the remote storage: ${message}`);
}
