/**
 * Formats an empty data directory by joining a cluster or bootstrapping a new one.
 *
 * A node that reaches any formatted voter of `--quorum` joins its cluster. If all voters are
 * reachable and empty, they bootstrap:
 * 1. The voter with the lowest ID proposes a cluster ID, a feature level and the voters' storage IDs.
 * 2. Every other voter formats its directory and confirms.
 * 3. The proposer formats its own directory.
 *
 * Storage IDs and the proposal are durable before they are sent, so a crash at any point leads to
 * the same cluster.
 */
import type {
  DiscoverResponse,
  Formation,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import { PeerClient, serveMethod } from '../../proto/link/calls.ts';
import { controlMethods } from '../../proto/link/methods.ts';
import { acceptRequests } from '../../proto/link/requests.ts';
import { defaultLinkTimings } from '../../proto/link/timings.ts';
import { featureLevels } from '../../proto/model/cluster/feature-levels.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type ClusterId, clusterId, type NodeId, type StorageId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import { readBootstrapProposal, writeBootstrapProposal } from './bootstrap-file.ts';

export interface BootstrapOptions {
  readonly nodeId: NodeId;
  readonly isVoter: boolean;
  readonly quorum: readonly PeerAddress[];
  readonly directory: DataDirectory;
  readonly endpoint: LinkEndpoint;
  readonly storageId: StorageId;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly signal: AbortSignal;
  readonly initialFeatureLevel?: number | undefined;
}

/** A first request may spend this on dialling. The link stays open, so its retry takes one round trip. */
const requestTimeoutMs = defaultLinkTimings.dialMs;
const retryMs = 50;
/** Time for the last response to be written, not delivered: closing a link flushes it. */
const lingerMs = 5;

/** Resolves once the directory is formatted or the signal aborts. */
export async function joinOrBootstrap(options: BootstrapOptions): Promise<void> {
  const { directory, endpoint, clock, logger, nodeId, signal } = options;
  const bootstrap = new Bootstrap(options);
  acceptRequests(
    endpoint,
    'control',
    () => ({
      calls: new Map([
        serveMethod(controlMethods.discover, (request) => bootstrap.handleDiscover(request)),
        serveMethod(controlMethods.register, rejectRegistration),
      ]),
    }),
    { clock, logger },
  );
  logger.info(
    'cluster-awaited',
    'The data directory is empty; looking for a cluster to join or for the voters to bootstrap one.',
    { nodeId },
  );
  while (directory.identity === undefined && !signal.aborted) {
    await bootstrap.attempt();
    if (directory.identity === undefined) await bootstrap.waitBeforeRetry();
  }
  // The proposer may still be waiting for this node's confirmation.
  await sleep(clock, lingerMs);
  bootstrap.close();
}

/**
 * Brokers try to register with every configured voter. A retriable error keeps them trying, whereas
 * an unknown method would look like a version mismatch.
 */
function rejectRegistration(): Promise<never> {
  return Promise.reject(
    new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'this node has not joined a cluster yet'),
  );
}

class Bootstrap {
  readonly #options: BootstrapOptions;
  readonly #peers: PeerClient;
  /** The latest responses of the voters that are still unformatted. */
  readonly #emptyVoters = new Map<NodeId, DiscoverResponse>();
  #lastLoggedAbsent = '';
  /** Ensures a single format: a node can receive a proposal and discover the cluster at once. */
  #formatting: Promise<void> | undefined;
  /** Ends the retry delay early when a voter appears or the directory has been formatted. */
  #wake: () => void = () => undefined;

  constructor(options: BootstrapOptions) {
    this.#options = options;
    this.#peers = new PeerClient(options);
  }

  /** Reports this node's storage and cluster IDs, after accepting any proposal that includes it. */
  async handleDiscover(request: {
    readonly nodeId: NodeId;
    readonly formation?: Formation | undefined;
  }): Promise<DiscoverResponse> {
    const { directory, storageId: localStorageId } = this.#options;
    if (!this.#emptyVoters.has(request.nodeId)) this.#wake();
    if (directory.identity === undefined && request.formation !== undefined)
      await this.#accept(request.formation);
    // A node that is being formatted must not report itself as empty.
    await this.#formatting;
    const { maxFeatureLevel } = featureLevels;
    return { storageId: localStorageId, clusterId: directory.identity?.clusterId, maxFeatureLevel };
  }

  /** Contacts every voter once, then joins their cluster or proposes one if all are empty. */
  async attempt(): Promise<void> {
    const { quorum, nodeId, directory, isVoter } = this.#options;
    // If formatting failed in `handleDiscover`, only the peer saw the error. Fail start-up as well.
    await this.#formatting;
    const others = quorum.filter((voter) => voter.nodeId !== nodeId);
    const found = await Promise.all(others.map((voter) => this.#discover(voter, undefined)));
    const cluster = found.find((id) => id !== undefined);
    if (directory.identity !== undefined) return;
    if (cluster !== undefined) return this.#format(cluster);
    if (isVoter) this.#logAbsent(others);
    const lowest = Math.min(...quorum.map((voter) => voter.nodeId));
    if (!isVoter || nodeId !== lowest || this.#emptyVoters.size < others.length) return;
    await this.#propose(await this.#prepareProposal(others), others);
  }

  #logAbsent(others: readonly PeerAddress[]): void {
    const absent = others
      .map((voter) => voter.nodeId)
      .filter((voter) => !this.#emptyVoters.has(voter));
    if (absent.length === 0 || absent.join() === this.#lastLoggedAbsent) return;
    this.#lastLoggedAbsent = absent.join();
    const message =
      'Waiting for unreachable voters; all voters are needed to bootstrap a new cluster.';
    this.#options.logger.info('voters-awaited', message, { absent });
  }

  waitBeforeRetry(): Promise<void> {
    const { clock } = this.#options;
    return new Promise((resolve) => {
      const timer = clock.after(retryMs, resolve);
      this.#wake = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  close(): void {
    this.#peers.disconnect();
  }

  /**
   * Returns a durable proposal, so that the same one is made again after a crash. A stored proposal
   * with different storage IDs or another feature level is replaced: all current voters are empty,
   * so none of them accepted it.
   */
  async #prepareProposal(others: readonly PeerAddress[]): Promise<Formation> {
    const { directory, random, nodeId: self, storageId: localStorageId } = this.#options;
    const peers = others.map((voter) => ({
      nodeId: voter.nodeId,
      storageId: this.#emptyVoters.get(voter.nodeId)?.storageId ?? localStorageId,
    }));
    const voters = [{ nodeId: self, storageId: localStorageId }, ...peers];
    const featureLevel = Math.min(
      this.#options.initialFeatureLevel ?? featureLevels.maxFeatureLevel,
      ...Array.from(this.#emptyVoters.values(), ({ maxFeatureLevel }) => maxFeatureLevel),
    );
    const stored = await readBootstrapProposal(directory);
    const storages = new Set(stored?.voters.map((voter) => voter.storageId));
    const includesAll = voters.every((voter) => storages.has(voter.storageId));
    if (stored?.featureLevel === featureLevel && includesAll && storages.size === voters.length)
      return stored;
    const proposal = { clusterId: clusterId(random.uuid()), featureLevel, voters };
    await writeBootstrapProposal(directory, localStorageId, proposal);
    return proposal;
  }

  async #propose(formation: Formation, others: readonly PeerAddress[]): Promise<void> {
    const clusterIds = await Promise.all(others.map((voter) => this.#discover(voter, formation)));
    if (clusterIds.every((cluster) => cluster === formation.clusterId))
      await this.#format(formation.clusterId);
  }

  async #accept(formation: Formation): Promise<void> {
    const { nodeId, storageId: localStorageId, directory } = this.#options;
    const isIncluded = formation.voters.some(
      (voter) => voter.nodeId === nodeId && voter.storageId === localStorageId,
    );
    if (!isIncluded) return;
    this.#formatting ??= writeBootstrapProposal(directory, localStorageId, formation).then(() =>
      this.#formatAs(formation.clusterId),
    );
    await this.#formatting;
  }

  #format(cluster: ClusterId): Promise<void> {
    this.#formatting ??= this.#formatAs(cluster);
    return this.#formatting;
  }

  async #formatAs(cluster: ClusterId): Promise<void> {
    const { directory, nodeId, storageId: localStorageId, logger } = this.#options;
    await directory.format({ clusterId: cluster, nodeId, storageId: localStorageId });
    logger.info('directory-formatted', 'Formatted the data directory.', {
      clusterId: cluster,
      nodeId,
    });
    this.#wake();
  }

  /** Returns the voter's cluster ID, or undefined if it is unformatted or unreachable. */
  async #discover(
    voter: PeerAddress,
    formation: Formation | undefined,
  ): Promise<ClusterId | undefined> {
    const { nodeId, storageId: localStorageId } = this.#options;
    try {
      const request = { nodeId, storageId: localStorageId, formation };
      const response = await this.#peers.call(
        voter,
        controlMethods.discover,
        request,
        requestTimeoutMs,
      );
      if (response.clusterId !== undefined) return clusterId(response.clusterId);
      this.#emptyVoters.set(voter.nodeId, response);
    } catch {
      this.#emptyVoters.delete(voter.nodeId);
    }
    return undefined;
  }
}
