/**
 * One node: a process, or part of one, with either or both roles. Starts from its directory and its
 * settings, ends in order or at the first failure of what it rests on.
 */
import { noCluster } from '../../proto/link/hello.ts';
import { createLinkEndpoint } from '../../proto/link/link-endpoint.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { featureLevels } from '../../proto/model/feature-levels.ts';
import type { Address } from '../../proto/model/host-port.ts';
import {
  type ClusterId,
  type IncarnationId,
  incarnationId,
  type NodeId,
  nodeId,
  type StorageId,
} from '../../proto/model/ids.ts';
import type { NodeSettings } from '../../proto/model/node-settings.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { RpcServer } from '../../proto/runtime/rpc.ts';
import { joinOrForm } from '../cluster/bootstrap.ts';
import { ensureStorageId } from '../cluster/bootstrap-file.ts';
import { NamedPeers } from '../cluster/cluster-id-check.ts';
import { ClusterTime } from '../cluster/cluster-time.ts';
import { chooseAuthorizer } from '../security/access-control.ts';
import type { Authorizer } from '../security/authorizer.ts';
import { DataDirectory } from '../storage/data-directory.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { addressText, advertised, hostAndPort, parseQuorum } from './addresses.ts';
import { BrokerRole } from './broker-role.ts';
import { ControllerRole } from './controller-role.ts';
import { tellStopAtStart } from './incident-log.ts';
import type { Machine } from './machine.ts';
import { NodeHttp } from './node-http.ts';
import { NodeReadiness } from './node-readiness.ts';
import type { RunningNode } from './running-node.ts';
import { openStores } from './stores.ts';

/** Starts a node; resolves once it listens, perhaps before it is ready. */
export async function startNode(
  settings: NodeSettings,
  machine: Machine,
  signal: AbortSignal,
): Promise<RunningNode> {
  const starting = new NodeStart(settings, machine, signal);
  using _told = tellStopAtStart(machine.logger, signal);
  try {
    return await starting.run();
  } catch (caught) {
    await starting.undo();
    throw caught;
  }
}

class NodeStart {
  readonly #settings: NodeSettings;
  readonly #machine: Machine;
  readonly #signal: AbortSignal;
  readonly #incarnation: IncarnationId;
  readonly #failed: Promise<unknown>;
  #fail: (error: unknown) => void = () => undefined;
  #directory: DataDirectory | undefined;
  #meta: KeyValueStore | undefined;
  #index: KeyValueStore | undefined;
  #logs: LogDirectory | undefined;
  #endpoint: LinkEndpoint | undefined;
  #rpc: RpcServer | undefined;
  #http: NodeHttp | undefined;
  #controller: ControllerRole | undefined;
  #broker: BrokerRole | undefined;

  constructor(settings: NodeSettings, machine: Machine, signal: AbortSignal) {
    this.#settings = settings;
    this.#machine = machine;
    this.#signal = signal;
    this.#incarnation = incarnationId(machine.random.uuid());
    this.#failed = new Promise((resolve) => {
      this.#fail = resolve;
    });
  }

  async run(): Promise<RunningNode> {
    const self = nodeId(this.#number('node-id'));
    const authorizer = chooseAuthorizer(this.#settings, this.#machine);
    const directory = await DataDirectory.open(
      this.#machine.fileSystem,
      this.#machine.absolutePath(this.#text('data')),
    );
    this.#directory = directory;
    directory.assertIdentity(undefined, self);
    const readiness = new NodeReadiness(directory);
    this.#http = await NodeHttp.listen(this.#settings, this.#machine, readiness);
    const peerAt = hostAndPort(this.#text('peer-listen'));
    const quorum = parseQuorum(this.#text('quorum'), { nodeId: self, ...peerAt });
    await this.#joinCluster(self, directory, quorum, peerAt);
    const identity = directory.identity;
    if (identity === undefined)
      throw new HighwaterError('CANCELLED', 'stopped before a cluster was found');
    const endpoint = this.#createEndpoint(self, identity.storageId, identity.clusterId);
    const time = new ClusterTime(self, this.#machine);
    await this.#openStores(directory, time);
    if (this.#has('controller')) await this.#openController(self, identity, quorum);
    const clients = this.#has('broker')
      ? await this.#openBroker({
          nodeId: self,
          storageId: identity.storageId,
          directory,
          time,
          controllers: quorum,
          authorizer,
          readiness,
        })
      : undefined;
    const peerBound = await endpoint.listen(peerAt.host, peerAt.port);
    const peers = advertised(this.#text('advertised-peer-listen'), peerAt, peerBound);
    const { logger } = this.#machine;
    const named = new NamedPeers({ nodeId: self, endpoint, quorum, logger });
    readiness.follow(this.#broker ?? this.#controller, named);
    const parts = { nodeId: self, readiness, broker: this.#broker, controller: this.#controller };
    this.#http.serve({
      ...parts,
      settings: this.#settings,
      machine: this.#machine,
      endpoint,
      quorum,
      authorizer,
    });
    if (clients !== undefined) this.#broker?.start({ clients, peers });
    const roles = this.#text('roles');
    const http = this.#http.address;
    logger.info('node-started', 'The node listens.', { roles, clients, peers, http });
    return {
      ...parts,
      addresses: { grpc: addressText(clients), peer: addressText(peers), http },
      failed: this.#failed,
      stop: () => this.#stop(),
      kill: () => this.abandon(),
    };
  }

  /** Lets go of everything, as far as it was begun. */
  async abandon(): Promise<void> {
    this.#broker?.close();
    this.#controller?.close();
    await this.#rpc?.stop(0);
    await this.#release();
  }

  /** Of a start that failed. It wrote no record, so that whoever stopped in order before it still did. */
  async undo(): Promise<void> {
    const before = this.#directory?.cleanShutdown;
    if (before !== undefined) await this.#logs?.close(before).catch(() => undefined);
    await this.abandon();
  }

  async #stop(): Promise<void> {
    this.#machine.logger.info('node-stopping', 'Stopping: leaderships move away first.');
    // A disk that fails here keeps nobody from handing over what it leads.
    void this.#directory?.releaseShutdownSpace().catch(() => undefined);
    const granted = await this.#broker?.stop(this.#number('shutdown-ms'));
    // Never registered, it hands on what it found: whoever stopped in order before it still did.
    const brokerEpoch = granted ?? this.#directory?.cleanShutdown?.brokerEpoch;
    // Streams end once they owe nothing: this second is for callers that are slow to take their answers.
    await this.#rpc?.stop(1_000);
    await this.#controller?.stop();
    await this.#logs?.close({ brokerEpoch });
    await this.#release();
    this.#machine.logger.info('node-stopped', 'Stopped in order.');
  }

  async #release(): Promise<void> {
    await this.#http?.close();
    await this.#endpoint?.close();
    await this.#meta?.close();
    await this.#index?.close();
    await this.#directory?.release();
  }

  /** Formats an empty directory. Where any port will do, the one that is let go here may be another's a moment later. */
  async #joinCluster(
    self: NodeId,
    directory: DataDirectory,
    quorum: readonly PeerAddress[],
    at: Address,
  ): Promise<void> {
    if (directory.identity !== undefined) return;
    const { clock, random, logger } = this.#machine;
    const storageId = await ensureStorageId(directory, random);
    const endpoint = this.#createEndpoint(self, storageId, noCluster);
    await endpoint.listen(at.host, at.port);
    const isVoter = this.#has('controller') && quorum.some((voter) => voter.nodeId === self);
    await joinOrForm({
      nodeId: self,
      isVoter,
      quorum,
      directory,
      endpoint,
      storageId,
      clock,
      random,
      logger,
      signal: this.#signal,
    });
    await endpoint.close();
  }

  #createEndpoint(self: NodeId, storageId: StorageId, clusterId: ClusterId): LinkEndpoint {
    const ids = { clusterId, nodeId: self, storageId, incarnationId: this.#incarnation };
    this.#endpoint = createLinkEndpoint({
      ...this.#machine,
      identity: { ...ids, ...featureLevels },
      configuredPeers: parseQuorum(this.#text('quorum')),
      timings: { hangUpMs: this.#number('session-ms') },
    });
    return this.#endpoint;
  }

  async #openStores(directory: DataDirectory, time: ClusterTime): Promise<void> {
    const stores = await openStores({
      directory,
      time,
      machine: this.#machine,
      settings: this.#settings,
      topicOf: (topicId) => this.#broker?.image.topics.get(topicId),
      onFatal: (caught) => this.#fail(caught),
    });
    ({ meta: this.#meta, index: this.#index, logs: this.#logs } = stores);
  }

  async #openController(
    self: NodeId,
    { clusterId, storageId }: { readonly clusterId: ClusterId; readonly storageId: StorageId },
    quorum: readonly PeerAddress[],
  ): Promise<void> {
    const directory = this.#directory;
    const endpoint = this.#endpoint;
    const store = this.#meta;
    if (directory === undefined || endpoint === undefined || store === undefined) return;
    this.#controller = await ControllerRole.open({
      machine: this.#machine,
      nodeId: self,
      clusterId,
      storageId,
      store,
      endpoint,
      quorum,
      directory,
      sessionMs: this.#number('session-ms'),
      electionMs: this.#number('election-ms'),
      onFailure: this.#fail,
    });
  }

  /** Serves clients; resolves to where they are told to come. */
  async #openBroker(given: {
    readonly nodeId: NodeId;
    readonly storageId: StorageId;
    readonly directory: DataDirectory;
    readonly time: ClusterTime;
    readonly controllers: readonly PeerAddress[];
    readonly authorizer: Authorizer;
    readonly readiness: NodeReadiness;
  }): Promise<Address> {
    if (this.#logs === undefined || this.#endpoint === undefined)
      throw new HighwaterError('INTERNAL', 'a broker needs its logs');
    this.#broker = new BrokerRole({
      ...given,
      machine: this.#machine,
      incarnationId: this.#incarnation,
      logs: this.#logs,
      endpoint: this.#endpoint,
      voters: this.#controller?.quorum.status.voters,
      rack: this.#text('rack'),
      sessionMs: this.#number('session-ms'),
      heartbeatMs: this.#number('heartbeat-ms'),
      moveBytesPerSecond: this.#number('reassignment-bytes-per-second'),
      offsetsRetentionMs: this.#number('offsets-retention-ms'),
      onFailure: this.#fail,
    });
    const at = hostAndPort(this.#text('listen'));
    const isReady = () => given.readiness.isReady;
    this.#rpc = this.#machine.createRpcServer(isReady, (by) => given.authorizer.authenticate(by));
    this.#broker.serve(this.#rpc);
    const port = await this.#rpc.listen(at.host, at.port);
    return advertised(this.#text('advertised-listen'), at, port);
  }

  #has(role: 'broker' | 'controller'): boolean {
    return this.#text('roles').includes(role);
  }

  #text(name: string): string {
    return this.#settings.get(name) ?? '';
  }

  #number(name: string): number {
    return Number(this.#text(name));
  }
}
