/**
 * The controller's own decisions in place of the twin, for one partition: what a walk asks is decided by
 * the production functions, replayed onto the image, and told to the brokers as their images tell it.
 * The twin's fields follow the image, so that the checks read both alike.
 */

import type { IsrProposal, SendElectionReport } from '../../../broker/replication/core/effects.ts';
import type { ProposalOutcome } from '../../../broker/replication/core/inputs.ts';
import { partitionMetadata } from '../../../broker/replication/partition-metadata.ts';
import type { PartitionProposal } from '../../../controller/state/core/alter-partitions.ts';
import { decideAlterPartitions } from '../../../controller/state/core/alter-partitions.ts';
import { fence } from '../../../controller/state/core/brokers/fencing.ts';
import { decideHeartbeat } from '../../../controller/state/core/brokers/heartbeat.ts';
import { decideRegistration } from '../../../controller/state/core/brokers/registration.ts';
import type { Outcome } from '../../../controller/state/core/decision.ts';
import {
  decideElections,
  recordReports,
} from '../../../controller/state/core/elections/election-tracker.ts';
import {
  createMaintenanceState,
  defaultMaintenanceOptions,
  type MaintenanceState,
  trackImage,
} from '../../../controller/state/core/maintenance.ts';
import type { ClusterRules } from '../../../controller/state/core/rules.ts';
import { deltaBetween } from '../../../proto/metadata/delta.ts';
import type { HostedPartition, MetadataImage } from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { replay } from '../../../proto/metadata/replay.ts';
import {
  incarnationId,
  type NodeId,
  partitionNumber,
  storageId,
} from '../../../proto/model/ids.ts';
import { type BrokerEpoch, type Revision, revision } from '../../../proto/model/offset.ts';
import { InvariantChecker } from '../../controller/state/invariants.ts';
import { after, clusterOf, state, theTopic, uuid } from '../../proto/metadata/metadata-builders.ts';
import type { Controller, ControllerOptions } from './controller-twin.ts';
import { Violation } from './violation.ts';

export class ProductionController {
  image: MetadataImage;
  /** Of each version that was told. */
  readonly revisions: Revision[] = [];
  readonly #upkeep: MaintenanceState;
  readonly #rules: ClusterRules;
  readonly #checker = new InvariantChecker();
  /** Counts directories and processes: each has a name of its own. */
  #names = 0;

  constructor(nodes: readonly NodeId[], options: ControllerOptions, rules: ClusterRules) {
    const { roundRules, minInsyncReplicas, semiSyncReplicas } = options;
    this.#rules = rules;
    this.#upkeep = createMaintenanceState({
      ...defaultMaintenanceOptions,
      graceMs: 0,
      ...(roundRules === undefined ? {} : { roundRules }),
    });
    const config = new Map([
      ['min.insync.replicas', `${minInsyncReplicas}`],
      ['semi.sync.replicas', `${semiSyncReplicas}`],
    ]);
    const partitions = [state([...nodes])];
    const created = { topicId: theTopic, name: 'orders', isInternal: false, config, partitions };
    this.image = after(clusterOf(...nodes), record('topicCreated', created));
  }

  /** The session of a broker ended. */
  fence(node: NodeId): boolean {
    const broker = this.image.brokers.get(node);
    if (broker === undefined || broker.state === 'fenced') return false;
    const why = { fences: this.#upkeep.fences, reason: 'walked' };
    const { records, events } = fence(this.image, broker, why, this.#rules);
    this.#commit({ kind: 'decided', records, events, response: undefined });
    return true;
  }

  /** A heartbeat of some incarnation, which has applied so much: what it is due for is committed. */
  heartbeat(nodeId: NodeId, epoch: BrokerEpoch, applied: Revision): void {
    const storageStamp = this.image.brokers.get(nodeId)?.storageStamp ?? 0;
    const flags = { wantsShutdown: false, diskFailing: false };
    const request = { nodeId, brokerEpoch: epoch, revision: applied, storageStamp, ...flags };
    const terms = { ...this.#upkeep, renewsStamp: false };
    this.#commit(decideHeartbeat(this.image, request, terms, this.#rules));
  }

  register(nodeId: NodeId, hasLostStorage: boolean): void {
    const before = this.image.brokers.get(nodeId);
    const name = ++this.#names;
    const request = {
      nodeId,
      incarnationId: incarnationId(uuid(1_000_000 + name)),
      storageId: hasLostStorage
        ? storageId(uuid(2_000_000 + name))
        : (before?.storageId ?? storageId(uuid(nodeId))),
      lastBrokerEpoch: before?.brokerEpoch,
      storageStamp: before?.storageStamp ?? 0,
      // Stored records are never lost silently here. test/exhaustive/tail-loss.ts covers that.
      cleanStop: true,
      kernelChanged: false,
      rack: '',
      host: 'localhost',
      port: 9_000,
      peerHost: 'localhost',
      peerPort: 9_100,
      featureMin: 1,
      featureMax: 1,
      damaged: [],
    };
    this.#commit(decideRegistration(this.image, request, 'gone', this.#rules));
  }

  propose(from: NodeId, asked: IsrProposal): ProposalOutcome {
    const { leaderEpoch, partitionEpoch, isr, semiSync, semiSyncReplicas, offeredTo } = asked;
    const outcome = this.#alter(from, asked.leaderBrokerEpoch, {
      leaderEpoch,
      partitionEpoch,
      isr,
      semiSync: semiSync === 'keep' ? 'unspecified' : semiSync,
      semiSyncReplicas,
      offeredTo,
    });
    const current = this.#hosted().partition.partitionEpoch;
    if (outcome.kind === 'rejected') return { kind: 'rejected', partitionEpoch: current };
    const [answer] = outcome.response;
    if (answer === undefined) return { kind: 'unknown' };
    return answer.code === '' ? { ...answer, kind: 'accepted' } : { ...answer, kind: 'rejected' };
  }

  /** The leader of this epoch says that it may not lead. */
  resign(from: NodeId, epoch: BrokerEpoch, leaderEpoch: IsrProposal['leaderEpoch']): void {
    this.#alter(from, epoch, { leaderEpoch, resigns: true });
  }

  answer(nodeId: NodeId, answered: SendElectionReport): void {
    const { leaderEpoch, verifiedEpoch, storedEnd, isSuspect: suspect } = answered;
    const partition = partitionNumber(0);
    const answer = { topicId: theTopic, partition, leaderEpoch, verifiedEpoch, storedEnd, suspect };
    const from = { nodeId, brokerEpoch: answered.brokerEpoch };
    recordReports(this.#upkeep.elections, this.image, from, [answer]);
  }

  /** Judges the open round. */
  elect(): void {
    const { elections: rounds } = this.#upkeep;
    this.#commit(decideElections(rounds, this.image, rounds.open.values(), 0));
  }

  /** The twin's fields as the image has them, and the image as brokers are told it. */
  tell(controller: Controller): void {
    if (this.revisions.at(-1) === this.image.revision) return;
    const { topic, partition } = this.#hosted();
    controller.leader = partition.leader;
    controller.leaderEpoch = partition.leaderEpoch;
    controller.partitionEpoch = partition.partitionEpoch;
    controller.isr = partition.isr;
    controller.elr = partition.elr;
    controller.semiSyncMembers = partition.semiSyncMembers;
    controller.suspects = partition.suspects;
    for (const { nodeId, brokerEpoch: epoch } of this.image.brokers.values()) {
      controller.registered.set(nodeId, epoch);
    }
    controller.versions.push(partitionMetadata(this.image, topic, partition));
    this.revisions.push(this.image.revision);
  }

  #alter(nodeId: NodeId, epoch: BrokerEpoch, change: Partial<PartitionProposal>) {
    const { partitionEpoch, leaderEpoch } = this.#hosted().partition;
    const proposal: PartitionProposal = {
      topicId: theTopic,
      partition: partitionNumber(0),
      leaderEpoch,
      partitionEpoch,
      isr: [],
      semiSync: 'unspecified',
      semiSyncReplicas: 0,
      resigns: false,
      reason: '',
      evidence: new Map(),
      ...change,
    };
    const request = { nodeId, brokerEpoch: epoch, partitions: [proposal] };
    const outcome = decideAlterPartitions(this.image, request, this.#rules);
    this.#commit(outcome);
    return outcome;
  }

  #commit(outcome: Outcome<unknown>): void {
    if (outcome.kind === 'rejected' || outcome.records.length === 0) return;
    const next = replay(this.image, revision(this.image.revision + 1), outcome.records);
    if (next.rejected !== undefined) throw new Violation(`S10 ${next.rejected.reason}`);
    const delta = deltaBetween(this.image, next.image);
    this.image = next.image;
    this.#checker.check(this.image);
    trackImage(this.#upkeep, delta, 0);
  }

  #hosted(): HostedPartition {
    const topic = this.image.topics.get(theTopic);
    const partition = topic?.partitions.get(partitionNumber(0));
    if (topic === undefined || partition === undefined) throw new Error('the partition is gone');
    return { topic, partition };
  }
}
