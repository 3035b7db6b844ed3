/**
 * How a directory without a cluster gets one. Voters of `--quorum` that all meet empty form a cluster:
 * the one with the lowest id proposes the cluster id and the voters' storages, every other one formats
 * its directory and says so, then the proposer formats its own. Whoever meets a formatted node joins
 * that cluster and never forms another.
 *
 * Each step is durable before it is told: an empty node keeps the storage id that it has shown, and the
 * proposer keeps its proposal, so a crash anywhere ends in the same cluster.
 */
import type { Formation } from '../../proto/generated/highwater/peer/v1/control.ts';
import { callControl, controlHandler, controlMethods } from '../../proto/link/control-methods.ts';
import { acceptRequests, type LinkRequests, openRequests } from '../../proto/link/requests.ts';
import { defaultLinkTimings } from '../../proto/link/timings.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type ClusterId, clusterId, type NodeId, type StorageId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import { readFormation, writeFormation } from './bootstrap-file.ts';

export interface FormationOptions {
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
}

/** As long as a dial, which takes a round trip too: whoever can be reached has the time to answer. */
const askMs = defaultLinkTimings.dialMs;
const retryMs = 50;
/** Time for an answer to leave before its link is closed. */
const answeredMs = 5;

/** Resolves once the directory is formatted. */
export async function joinOrForm(options: FormationOptions): Promise<void> {
  const { directory, endpoint, clock, logger, nodeId, signal } = options;
  const meeting = new Meeting(options);
  acceptRequests(
    endpoint,
    'control',
    () => ({
      calls: new Map([
        controlHandler(controlMethods.meet, (request) => meeting.answer(request)),
        controlHandler(controlMethods.register, refuseBroker),
      ]),
    }),
    { clock, logger },
  );
  logger.info(
    'cluster-awaited',
    'The directory is empty: looking for a cluster, or for the voters to form one.',
    { nodeId },
  );
  while (directory.identity === undefined && !signal.aborted) {
    await meeting.round();
    if (directory.identity === undefined) await meeting.pause();
  }
  // Whoever told this node of the cluster waits to hear that it has formatted its directory.
  await new Promise<void>((resolve) => void clock.after(answeredMs, resolve));
  meeting.close();
}

/** A node with a cluster asks wherever it may find a controller: it is to ask on, not to doubt its version. */
function refuseBroker(): Promise<never> {
  return Promise.reject(new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no cluster here yet'));
}

class Meeting {
  readonly #options: FormationOptions;
  readonly #requests = new Map<NodeId, LinkRequests>();
  /** Voters that were met empty, with the storage they showed. */
  readonly #met = new Map<NodeId, StorageId>();
  #toldAbsent = '';
  /** The one attempt to format: a node may be told of the cluster and find it at the same moment. */
  #formatting: Promise<void> | undefined;
  /** A voter has come up, or this node belongs to a cluster. */
  #onNews: () => void = () => undefined;

  constructor(options: FormationOptions) {
    this.#options = options;
  }

  /** What this node says of itself; a formation that names its storage formats it first. */
  async answer(request: {
    readonly nodeId: NodeId;
    readonly formation?: Formation | undefined;
  }): Promise<{ storageId: StorageId; clusterId?: string }> {
    const { directory, storageId: own } = this.#options;
    if (!this.#met.has(request.nodeId)) this.#onNews();
    if (directory.identity === undefined && request.formation !== undefined)
      await this.#take(request.formation);
    // Whoever is about to belong to a cluster does not say that it is empty.
    await this.#formatting;
    const cluster = directory.identity?.clusterId;
    return cluster === undefined ? { storageId: own } : { storageId: own, clusterId: cluster };
  }

  /** Asks everybody once; joins, or proposes when all voters are there. */
  async round(): Promise<void> {
    const { quorum, nodeId, directory, isVoter } = this.#options;
    // What failed in an answer was told to the caller alone: it ends this start.
    await this.#formatting;
    const others = quorum.filter((voter) => voter.nodeId !== nodeId);
    const found = await Promise.all(others.map((voter) => this.#meet(voter, undefined)));
    const cluster = found.find((one) => one !== undefined);
    if (directory.identity !== undefined) return;
    if (cluster !== undefined) return this.#format(cluster);
    if (isVoter) this.#tellAbsent(others);
    const lowest = Math.min(...quorum.map((voter) => voter.nodeId));
    if (!isVoter || nodeId !== lowest || this.#met.size < others.length) return;
    await this.#propose(await this.#proposal(others), others);
  }

  #tellAbsent(others: readonly PeerAddress[]): void {
    const absent = others.map((voter) => voter.nodeId).filter((voter) => !this.#met.has(voter));
    if (absent.length === 0 || absent.join() === this.#toldAbsent) return;
    this.#toldAbsent = absent.join();
    const said = 'A new cluster is formed once all voters have met; these have not answered yet.';
    this.#options.logger.info('voters-awaited', said, { absent });
  }

  /** Before the next round: no longer than until there is news. */
  pause(): Promise<void> {
    const { clock } = this.#options;
    return new Promise((resolve) => {
      const timer = clock.after(retryMs, resolve);
      this.#onNews = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  close(): void {
    for (const requests of this.#requests.values()) requests.close();
  }

  /**
   * The proposal, durable before it is told: after a crash the same one is made again. One that names others
   * than those who are there now, all of them empty, was taken by nobody who is left: it would never be again.
   */
  async #proposal(others: readonly PeerAddress[]): Promise<Formation> {
    const { directory, random, nodeId: self, storageId: own } = this.#options;
    const met = others.map((voter) => ({
      nodeId: voter.nodeId,
      storageId: this.#met.get(voter.nodeId) ?? own,
    }));
    const voters = [{ nodeId: self, storageId: own }, ...met];
    const kept = await readFormation(directory);
    const storages = new Set(kept?.voters.map((voter) => voter.storageId));
    const isOfThese = voters.every((voter) => storages.has(voter.storageId));
    if (kept !== undefined && isOfThese && storages.size === voters.length) return kept;
    const made = { clusterId: clusterId(random.uuid()), voters };
    await writeFormation(directory, own, made);
    return made;
  }

  async #propose(formation: Formation, others: readonly PeerAddress[]): Promise<void> {
    const answers = await Promise.all(others.map((voter) => this.#meet(voter, formation)));
    if (answers.every((cluster) => cluster === formation.clusterId))
      await this.#format(formation.clusterId);
  }

  async #take(formation: Formation): Promise<void> {
    const { nodeId, storageId: own, directory } = this.#options;
    const isNamed = formation.voters.some(
      (voter) => voter.nodeId === nodeId && voter.storageId === own,
    );
    if (!isNamed) return;
    this.#formatting ??= writeFormation(directory, own, formation).then(() =>
      this.#formatAs(formation.clusterId),
    );
    await this.#formatting;
  }

  #format(cluster: ClusterId): Promise<void> {
    this.#formatting ??= this.#formatAs(cluster);
    return this.#formatting;
  }

  async #formatAs(cluster: ClusterId): Promise<void> {
    const { directory, nodeId, storageId: own, logger } = this.#options;
    await directory.format({ clusterId: cluster, nodeId, storageId: own });
    logger.info('directory-formatted', 'The directory belongs to a cluster from here on.', {
      clusterId: cluster,
      nodeId,
    });
    this.#onNews();
  }

  /** The cluster of a peer, if it has one. */
  async #meet(
    voter: PeerAddress,
    formation: Formation | undefined,
  ): Promise<ClusterId | undefined> {
    const { nodeId, storageId: own } = this.#options;
    try {
      const requests = this.#requestsTo(voter);
      const shown = { nodeId, storageId: own, formation };
      const answer = await callControl(requests, controlMethods.meet, shown, askMs);
      if (answer.clusterId !== undefined) return clusterId(answer.clusterId);
      this.#met.set(voter.nodeId, answer.storageId);
    } catch {
      this.#met.delete(voter.nodeId);
    }
    return undefined;
  }

  #requestsTo(voter: PeerAddress): LinkRequests {
    const open = this.#requests.get(voter.nodeId);
    if (open !== undefined) return open;
    const { endpoint, clock, logger } = this.#options;
    const onClose = (): void => void this.#requests.delete(voter.nodeId);
    const link = { to: voter, kind: 'control' } as const;
    const requests = openRequests(endpoint, link, { onClose }, { clock, logger });
    this.#requests.set(voter.nodeId, requests);
    return requests;
  }
}
