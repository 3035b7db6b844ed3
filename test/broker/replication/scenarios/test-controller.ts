/**
 * The controller of a test world, for a single partition. By default it is a minimal model that
 * uses only the production election function. With `isProduction`, every decision is production
 * code.
 */

import type {
  IsrProposal,
  SendElectionReport,
} from '../../../../broker/replication/core/effects.ts';
import type { ProposalOutcome } from '../../../../broker/replication/core/inputs.ts';
import type { PartitionMetadata } from '../../../../broker/replication/core/metadata.ts';
import { partitionMetadata } from '../../../../broker/replication/partition-metadata.ts';
import { decideAlterPartitions } from '../../../../controller/state/core/alter-partitions.ts';
import { fence as decideFence } from '../../../../controller/state/core/brokers/fencing.ts';
import { decideHeartbeat } from '../../../../controller/state/core/brokers/heartbeat.ts';
import { decideRegistration } from '../../../../controller/state/core/brokers/registration.ts';
import type { Outcome } from '../../../../controller/state/core/decision.ts';
import {
  type ElectionReport,
  type ElectionVerdict,
  evaluateElection,
} from '../../../../controller/state/core/elections/election.ts';
import {
  decideElections,
  recordReports,
} from '../../../../controller/state/core/elections/election-tracker.ts';
import {
  createMaintenanceState,
  defaultMaintenanceOptions,
  type MaintenanceState,
  trackImage,
} from '../../../../controller/state/core/maintenance.ts';
import type { PartitionProposal } from '../../../../proto/generated/highwater/peer/v1/control.ts';
import { deltaBetween } from '../../../../proto/metadata/delta.ts';
import type { HostedPartition, MetadataImage } from '../../../../proto/metadata/image.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { replay } from '../../../../proto/metadata/replay.ts';
import { featureLevels } from '../../../../proto/model/cluster/feature-levels.ts';
import {
  incarnationId,
  type NodeId,
  partitionNumber,
  storageId,
} from '../../../../proto/model/ids.ts';
import {
  type BrokerEpoch,
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
  type Revision,
  revision,
} from '../../../../proto/model/offset.ts';
import { InvariantChecker } from '../../../controller/state/invariants.ts';
import {
  after,
  clusterOf,
  state,
  theTopic,
  uuid,
} from '../../../proto/metadata/metadata-builders.ts';
import { Violation } from './violation.ts';

export interface ControllerOptions {
  readonly minInsyncReplicas: number;
  readonly semiSyncReplicas: number;
  readonly semiSyncOnTimeout?: 'fail' | 'degrade';
  /** Uses the production controller instead of the model. */
  readonly isProduction?: boolean;
}

export interface Controller {
  readonly options: ControllerOptions;
  readonly replicas: readonly NodeId[];
  leader: NodeId | undefined;
  leaderEpoch: number;
  partitionEpoch: number;
  isr: readonly NodeId[];
  elr: readonly NodeId[];
  semiSyncMembers: readonly NodeId[];
  suspects: readonly NodeId[];
  successor: NodeId | undefined;
  reports: ElectionReport[];
  registered: Map<NodeId, number>;
  lastBrokerEpoch: number;
  /** Everything committed, oldest first. Brokers apply it in order. */
  versions: PartitionMetadata[];
  /** If set, makes all decisions in place of the model. */
  readonly production?: ProductionController;
}

export function createController(
  replicas: readonly NodeId[],
  options: ControllerOptions,
): Controller {
  const production =
    options.isProduction === true ? new ProductionController(replicas, options) : undefined;
  const controller: Controller = {
    ...(production === undefined ? {} : { production }),
    options,
    replicas,
    leader: replicas[0],
    leaderEpoch: 1,
    partitionEpoch: 0,
    isr: replicas,
    elr: [],
    semiSyncMembers: [],
    suspects: [],
    successor: undefined,
    reports: [],
    registered: new Map(replicas.map((node) => [node, node])),
    lastBrokerEpoch: replicas.length,
    versions: [],
  };
  if (production === undefined) publish(controller);
  else production.publish(controller);
  return controller;
}

export function currentMetadata(controller: Controller): PartitionMetadata {
  const metadata = controller.versions.at(-1);
  if (metadata === undefined) throw new Error('nothing was committed');
  return metadata;
}

/** Commits "epoch + 1, no leader". */
export function openElection(controller: Controller, successor?: NodeId): void {
  if (controller.leader === undefined) return;
  if (controller.production !== undefined) {
    fence(controller, controller.leader);
    return;
  }
  controller.leader = undefined;
  controller.leaderEpoch++;
  controller.reports = [];
  controller.successor = successor;
  change(controller);
}

/** Fails over to another controller, which has none of the election reports. */
export function replaceController(controller: Controller): void {
  controller.reports = [];
}

export function receiveReport(
  controller: Controller,
  from: NodeId,
  report: SendElectionReport,
): void {
  controller.production?.report(from, report);
  if (controller.leader !== undefined || report.leaderEpoch !== controller.leaderEpoch) return;
  if (controller.registered.get(from) !== report.brokerEpoch) return;
  const { brokerEpoch, verifiedEpoch, storedEnd, isSuspect } = report;
  controller.reports = controller.reports.filter(({ nodeId }) => nodeId !== from);
  controller.reports.push({
    nodeId: from,
    brokerEpoch,
    verifiedEpoch,
    storedEnd,
    isSuspect,
    logStart: offset(0),
  });
}

/** Decides the open election, if enough reports have arrived. */
export function decide(controller: Controller): ElectionVerdict | undefined {
  const { options, leader, replicas, isr, elr, semiSyncMembers, suspects, production } = controller;
  if (leader !== undefined) return undefined;
  if (production !== undefined) {
    production.elect();
    production.publish(controller);
    return undefined;
  }
  const preferred = controller.successor;
  const first = preferred === undefined ? [] : [preferred];
  const verdict = evaluateElection(
    {
      replicas: [...first, ...replicas.filter((node) => node !== preferred)],
      isr,
      elr,
      semiSyncMembers,
      semiSyncReplicas: options.semiSyncReplicas,
      minInsyncReplicas: options.minInsyncReplicas,
      suspects,
      unconfirmed: [],
      reports: controller.reports,
      reachable: [],
      decidableSinceMs: undefined,
      graceMs: 0,
      hasStaleSets: false,
      mayLackHolders: false,
      uncleanRecovery: 'wait',
    },
    0,
  );
  if (verdict.kind !== 'elected') return verdict;
  controller.leader = verdict.leader;
  controller.isr = verdict.isr;
  controller.elr = verdict.elr;
  controller.semiSyncMembers = verdict.semiSyncMembers;
  change(controller);
  return verdict;
}

/**
 * Compare and set (rules proposals-need-current-epochs and reject-ineligible-members). Broker epoch 0,
 * which only a mutant sends, matches any.
 */
export function decideProposal(
  controller: Controller,
  from: NodeId,
  proposal: IsrProposal,
  isUp: (node: NodeId) => boolean,
): ProposalOutcome {
  const { registered, production } = controller;
  if (production !== undefined) {
    const outcome = production.propose(from, proposal);
    production.publish(controller);
    return outcome;
  }
  const isCurrent =
    controller.leader === from &&
    proposal.leaderEpoch === controller.leaderEpoch &&
    proposal.partitionEpoch === controller.partitionEpoch &&
    registered.get(from) === proposal.leaderBrokerEpoch;
  const added = proposal.isr.filter(({ nodeId }) => !controller.isr.includes(nodeId));
  const areEligible = added.every(
    ({ nodeId, brokerEpoch: named }) =>
      isUp(nodeId) && (named === 0 || named === registered.get(nodeId)),
  );
  if (!isCurrent || !areEligible) {
    return { kind: 'rejected', partitionEpoch: partitionEpoch(controller.partitionEpoch) };
  }
  const isr = proposal.isr.map(({ nodeId }) => nodeId);
  setIsr(controller, isr);
  controller.suspects = controller.suspects.filter((node) => !isr.includes(node));
  if (proposal.semiSync === 'open') {
    controller.semiSyncMembers = union(controller.semiSyncMembers, isr);
  } else if (proposal.semiSync === 'settle') controller.semiSyncMembers = isr;
  else if (proposal.semiSync === 'close') controller.semiSyncMembers = [];
  change(controller);
  const { semiSyncMembers, semiSyncReplicas, partitionEpoch: epoch } = currentMetadata(controller);
  return { kind: 'accepted', partitionEpoch: epoch, isr, semiSyncMembers, semiSyncReplicas };
}

/** Removes a broker from the ISR because its session expired. */
export function fence(controller: Controller, node: NodeId): boolean {
  const { isr, leader, production } = controller;
  if (production !== undefined) {
    const isFenced = production.fence(node);
    production.publish(controller);
    return isFenced;
  }
  if (leader === undefined || node === leader || !isr.includes(node)) return false;
  setIsr(
    controller,
    isr.filter((member) => member !== node),
  );
  change(controller);
  return true;
}

/** Registers a new incarnation, which is suspect if it has lost its storage. */
export function register(controller: Controller, node: NodeId, hasLostStorage: boolean): void {
  const { production } = controller;
  if (production !== undefined) {
    production.register(node, hasLostStorage);
    production.publish(controller);
    return;
  }
  controller.lastBrokerEpoch++;
  controller.registered.set(node, controller.lastBrokerEpoch);
  controller.reports = controller.reports.filter(({ nodeId }) => nodeId !== node);
  if (!hasLostStorage) return publish(controller);
  controller.suspects = union(controller.suspects, [node]);
  // A registration raises the partition epoch only if it removes a member.
  if (![...controller.isr, ...controller.elr].includes(node)) return publish(controller);
  controller.isr = controller.isr.filter((member) => member !== node);
  controller.elr = controller.elr.filter((member) => member !== node);
  change(controller);
}

function setIsr(controller: Controller, isr: readonly NodeId[]): void {
  const left = controller.isr.filter((node) => !isr.includes(node));
  controller.isr = isr;
  const isShort = isr.length < controller.options.minInsyncReplicas;
  const kept = controller.elr.filter((node) => !isr.includes(node));
  controller.elr = isShort ? union(kept, left) : [];
  if (controller.semiSyncMembers.length > 0) {
    controller.semiSyncMembers = union(controller.semiSyncMembers, isr);
  }
}

function change(controller: Controller): void {
  controller.partitionEpoch++;
  publish(controller);
}

function publish(controller: Controller): void {
  const { options, registered } = controller;
  controller.versions.push({
    leader: controller.leader,
    leaderEpoch: leaderEpoch(controller.leaderEpoch),
    partitionEpoch: partitionEpoch(controller.partitionEpoch),
    replicas: controller.replicas.map((node) => ({
      nodeId: node,
      brokerEpoch: brokerEpoch(registered.get(node) ?? 0),
      isEligible: true,
    })),
    isr: controller.isr,
    elr: controller.elr,
    semiSyncMembers: controller.semiSyncMembers,
    semiSyncReplicas: options.semiSyncReplicas,
    uncleanEpoch: undefined,
    settings: {
      minInsyncReplicas: options.minInsyncReplicas,
      semiSyncReplicas: options.semiSyncReplicas,
      semiSyncTimeoutMs: 10_000,
      semiSyncOnTimeout: options.semiSyncOnTimeout ?? 'fail',
      maxLagTimeMs: 5_000,
    },
  });
}

function union(a: readonly NodeId[], b: readonly NodeId[]): readonly NodeId[] {
  return [...new Set([...a, ...b])];
}

/**
 * Runs the production controller cores on a real metadata image. `publish` mirrors that image into
 * the model's fields, so that the checks work the same for both.
 */
class ProductionController {
  image: MetadataImage;
  /** The revision of each published version. */
  readonly revisions: Revision[] = [];
  readonly #maintenance: MaintenanceState;
  readonly #checker = new InvariantChecker();
  /** A counter for unique storage and incarnation IDs. */
  #lastId = 0;

  constructor(nodes: readonly NodeId[], options: ControllerOptions) {
    const { minInsyncReplicas, semiSyncReplicas } = options;
    this.#maintenance = createMaintenanceState({
      ...defaultMaintenanceOptions,
      graceMs: 0,
    });
    const config = new Map([
      ['min.insync.replicas', `${minInsyncReplicas}`],
      ['semi.sync.replicas', `${semiSyncReplicas}`],
    ]);
    const partitions = [state([...nodes])];
    const created = { topicId: theTopic, name: 'orders', isInternal: false, config, partitions };
    this.image = after(clusterOf(...nodes), record('topicCreated', created));
  }

  /** Expires a broker's session. */
  fence(node: NodeId): boolean {
    const broker = this.image.brokers.get(node);
    if (broker === undefined || broker.state === 'fenced') return false;
    const reason = { fences: this.#maintenance.fences, reason: 'session expired' };
    const { records, events } = decideFence(this.image, broker, reason);
    this.#commit({ kind: 'decided', records, events, response: undefined });
    return true;
  }

  /** Handles a heartbeat and commits whatever it triggers. */
  heartbeat(nodeId: NodeId, epoch: BrokerEpoch, applied: Revision): void {
    const storageStamp = this.image.brokers.get(nodeId)?.storageStamp ?? 0;
    const flags = { wantsShutdown: false, diskFailing: false };
    const request = { nodeId, brokerEpoch: epoch, revision: applied, storageStamp, ...flags };
    const terms = { ...this.#maintenance, renewsStamp: false };
    this.#commit(decideHeartbeat(this.image, request, terms));
  }

  register(nodeId: NodeId, hasLostStorage: boolean): void {
    const before = this.image.brokers.get(nodeId);
    const name = ++this.#lastId;
    const request = {
      nodeId,
      incarnationId: incarnationId(uuid(1_000_000 + name)),
      storageId: hasLostStorage
        ? storageId(uuid(2_000_000 + name))
        : (before?.storageId ?? storageId(uuid(nodeId))),
      lastBrokerEpoch: before?.brokerEpoch,
      storageStamp: before?.storageStamp ?? 0,
      // Stored records are never lost silently here. test/broker/replication/exhaustive/tail-loss.ts covers that.
      cleanStop: true,
      kernelChanged: false,
      rack: '',
      host: 'localhost',
      port: 9_000,
      listeners: [],
      peerHost: 'localhost',
      peerPort: 9_100,
      ...featureLevels,
      damaged: [],
    };
    this.#commit(decideRegistration(this.image, request, 'gone'));
  }

  propose(from: NodeId, proposal: IsrProposal): ProposalOutcome {
    const { leaderEpoch, partitionEpoch, isr, semiSync, semiSyncReplicas, offeredTo } = proposal;
    const outcome = this.#alter(from, proposal.leaderBrokerEpoch, {
      leaderEpoch,
      partitionEpoch,
      isr,
      semiSync: semiSync === 'keep' ? 'unspecified' : semiSync,
      semiSyncReplicas,
      offeredTo,
    });
    const current = this.#hosted().partition.partitionEpoch;
    if (outcome.kind === 'rejected') return { kind: 'rejected', partitionEpoch: current };
    const [result] = outcome.response;
    if (result === undefined) return { kind: 'unknown' };
    return result.code === '' ? { ...result, kind: 'accepted' } : { ...result, kind: 'rejected' };
  }

  resign(from: NodeId, epoch: BrokerEpoch, leaderEpoch: IsrProposal['leaderEpoch']): void {
    this.#alter(from, epoch, { leaderEpoch, resigns: true });
  }

  report(nodeId: NodeId, effect: SendElectionReport): void {
    const { leaderEpoch, verifiedEpoch, storedEnd, isSuspect: suspect } = effect;
    const partition = partitionNumber(0);
    const report = {
      topicId: theTopic,
      partition,
      leaderEpoch,
      verifiedEpoch,
      storedEnd,
      suspect,
      logStart: offset(0),
    };
    const from = { nodeId, brokerEpoch: effect.brokerEpoch };
    recordReports(this.#maintenance.elections, this.image, from, [report]);
  }

  elect(): void {
    const { elections } = this.#maintenance;
    this.#commit(decideElections(elections, this.image, elections.open.values(), 0));
  }

  /** Copies the image into the model's fields and publishes it to the brokers. */
  publish(controller: Controller): void {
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
      details: new Map(),
      ...change,
    };
    const request = { nodeId, brokerEpoch: epoch, partitions: [proposal] };
    const outcome = decideAlterPartitions(this.image, request);
    this.#commit(outcome);
    return outcome;
  }

  #commit(outcome: Outcome<unknown>): void {
    if (outcome.kind === 'rejected' || outcome.records.length === 0) return;
    const next = replay(this.image, revision(this.image.revision + 1), outcome.records);
    if (next.rejected !== undefined)
      throw new Violation(`rule replica-sets-agree: ${next.rejected.reason}`);
    const delta = deltaBetween(this.image, next.image);
    this.image = next.image;
    this.#checker.check(this.image);
    trackImage(this.#maintenance, delta, 0);
  }

  #hosted(): HostedPartition {
    const topic = this.image.topics.get(theTopic);
    const partition = topic?.partitions.get(partitionNumber(0));
    if (topic === undefined || partition === undefined) throw new Error('the partition is gone');
    return { topic, partition };
  }
}
