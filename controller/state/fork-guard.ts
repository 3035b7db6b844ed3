/**
 * Keeps a controller from carrying on after the metadata has forked, and from helping to fork it.
 *
 * Voters send their history with every Raft message, and brokers when they subscribe. If one has forked
 * from this controller's, the message is dropped and the controller halts: it stores the fork, tells
 * the other voters, and neither votes, leads nor publishes until an operator has chosen a history
 * (rule halt-on-forks).
 *
 * A history also says how much each voter is known to have stored. A voter that has less was rolled
 * back, and learns that from the same message that asks for its vote (rule detect-rolled-back-voters).
 */

import { Fork } from '../../proto/generated/highwater/metadata/v1/records.ts';
import type { ReportForkRequest } from '../../proto/generated/highwater/peer/v1/control.ts';
import { PeerClient, type PeerClientOptions } from '../../proto/link/calls.ts';
import { controlMethods } from '../../proto/link/methods.ts';
import { type History, haveForked, spansSince, storedBy } from '../../proto/metadata/history.ts';
import { featureLevels } from '../../proto/model/cluster/feature-levels.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { logIndex, revision } from '../../proto/model/offset.ts';
import { encodeStored } from '../../proto/model/primitives/stored.ts';
import { DeadlineTimer } from '../../proto/runtime/clock.ts';
import type { Envelope } from '../raft/core/messages.ts';
import { latestConfiguration } from '../raft/core/step-context.ts';
import { nodeIdOf, storageIdOf, type VoterId, voterId, voterTag } from '../raft/core/voter.ts';
import type { Quorum } from '../raft/quorum.ts';
import type { MessageGuard } from '../raft/transport.ts';
import { describeFork, isEndedBy, withNode } from './core/fork.ts';
import type { MetadataStateMachine } from './metadata-state-machine.ts';

export interface ForkGuardOptions extends PeerClientOptions {
  readonly self: VoterId;
  readonly stateMachine: MetadataStateMachine;
  readonly quorum: () => Quorum;
}

/** Also the timeout of a report. One that misses it, as on a new link to a distant voter, is repeated. */
const reportEveryMs = 1_000;

export class ForkGuard implements MessageGuard {
  readonly #options: ForkGuardOptions;
  readonly #peers: PeerClient;
  readonly #timer: DeadlineTimer;
  readonly #tag: number;
  /** The history in each voter's last message on its current link. */
  readonly #latest = new Map<VoterId, History>();
  /** By voter tag, the highest revision that this process has heard the voter to have stored. */
  readonly #stored = new Map<number, number>();
  #fork: Fork | undefined;

  constructor(options: ForkGuardOptions) {
    this.#options = options;
    this.#peers = new PeerClient(options);
    this.#timer = new DeadlineTimer(options.clock, () => this.#tellVoters());
    this.#tag = voterTag(storageIdOf(options.self));
    options.endpoint.watch({
      onUp: ({ nodeId, storageId, metadataRevision }) => {
        this.#latest.delete(voterId(nodeId, storageId));
        if (metadataRevision !== undefined) this.#noteStored(voterTag(storageId), metadataRevision);
      },
      onDown: () => undefined,
    });
    options.stateMachine.watch({
      onChange: () => undefined,
      onRestored: () => this.#resumeIfEnded(),
      onForeignChange: () => this.onConflict(options.quorum().state.leader ?? options.self),
    });
  }

  /** Restores a stored fork. Call it before the quorum starts. */
  start(): void {
    const { halt } = this.#options.quorum().state.hard;
    if (halt !== undefined) this.#halt(Fork.decode(halt));
  }

  close(): void {
    this.#timer.cancel();
    this.#peers.disconnect();
  }

  /** Describes the fork and what to do, while there is one. */
  get problem(): string | undefined {
    return this.#fork && describeFork(this.#fork);
  }

  historyFor(peer: VoterId): History | undefined {
    const own = this.#history;
    const voter = voterTag(storageIdOf(peer));
    const stored = Math.max(storedBy(own.stored, voter), this.#stored.get(voter) ?? 0);
    if (own.revision === 0 && stored === 0) return undefined;
    const spans = spansSince(own, this.#latest.get(peer)?.revision ?? 0);
    return { ...own, spans, stored: [{ voter, revision: revision(stored) }] };
  }

  admits({ from, history }: Envelope): boolean {
    if (history === undefined) return this.#fork === undefined;
    this.#latest.set(from, history);
    this.#noteStored(voterTag(storageIdOf(from)), history.revision);
    const isChosen = this.#fork !== undefined && isEndedBy(this.#fork, history);
    return isChosen || this.agreesWith(nodeIdOf(from), history);
  }

  /** Compares a node's history with this controller's. Returns false if there is any fork. */
  agreesWith(node: NodeId, history: History): boolean {
    if (this.#fork !== undefined || haveForked(this.#history, history)) {
      this.onOtherHistory(node, history);
      return false;
    }
    if (this.#isMember(node)) {
      for (const each of history.stored) this.#noteStored(each.voter, each.revision);
      this.#options.quorum().expectStored(logIndex(storedBy(history.stored, this.#tag)));
    }
    return true;
  }

  /** Halts for the node's history, or adds it to the known fork. A removed node cannot cause a halt. */
  onOtherHistory(node: NodeId, history: History): void {
    if (this.#fork !== undefined) this.#halt(withNode(this.#fork, node, history));
    else if (this.#isMember(node)) this.#haltFor(node, history);
  }

  /** Handles a leader whose log contradicts what this controller knows to be committed. */
  onConflict(leader: VoterId): void {
    // An image that is empty, or is still replaying the changes of version 0.1.0, has no history.
    const { featureLevel } = this.#options.stateMachine.image;
    if (this.#fork === undefined && featureLevel >= featureLevels.minFeatureLevel)
      this.#haltFor(nodeIdOf(leader), this.#latest.get(leader));
  }

  /** Handles another controller's report. One that predates a choice is ignored. */
  onReport({ nodeId, history, fork }: ReportForkRequest): void {
    if (fork === undefined || history === undefined || isEndedBy(fork, this.#history)) return;
    if (!this.#isMember(nodeId)) return;
    const known = withNode(this.#fork ?? fork, nodeId, history);
    this.#halt(withNode(known, nodeIdOf(this.#options.self), this.#history));
  }

  get #history(): History {
    return this.#options.stateMachine.image.history;
  }

  #isMember(node: NodeId): boolean {
    const { stateMachine, quorum } = this.#options;
    const { voters } = latestConfiguration(quorum().state);
    return stateMachine.image.brokers.has(node) || voters.some(({ nodeId }) => nodeId === node);
  }

  #noteStored(voter: number, stored: number): void {
    this.#stored.set(voter, Math.max(stored, this.#stored.get(voter) ?? 0));
  }

  #haltFor(node: NodeId, history: History | undefined): void {
    const self = nodeIdOf(this.#options.self);
    this.#halt({
      sides: [
        { nodes: [self], history: this.#history },
        { nodes: [node], history },
      ],
    });
  }

  #halt(fork: Fork): void {
    if (fork === this.#fork) return;
    const { logger, clock, quorum } = this.#options;
    if (this.#fork === undefined) {
      logger.error('metadata-forked', describeFork(fork));
      this.#timer.arm(clock.now());
    }
    this.#fork = fork;
    quorum().halt(encodeStored(Fork, fork));
  }

  #resumeIfEnded(): void {
    if (this.#fork === undefined || !isEndedBy(this.#fork, this.#history)) return;
    this.#fork = undefined;
    this.close();
    this.#options.quorum().halt(undefined);
    const message = 'Received the chosen metadata history. This controller takes part again.';
    this.#options.logger.info('metadata-fork-ended', message);
  }

  #tellVoters(): void {
    const { self, clock, quorum } = this.#options;
    const report = { nodeId: nodeIdOf(self), history: this.#history, fork: this.#fork };
    for (const voter of quorum().status.voters) {
      if (voter.id === self) continue;
      this.#peers
        .call(voter, controlMethods.reportFork, report, reportEveryMs)
        .catch(() => undefined);
    }
    this.#timer.arm(clock.now() + reportEveryMs);
  }
}
