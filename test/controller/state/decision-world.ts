import {
  decideAlterPartitions,
  type ProposalResult,
} from '../../../controller/state/core/alter-partitions.ts';
import {
  decideHeartbeat,
  type Heartbeat,
  type HeartbeatResult,
} from '../../../controller/state/core/brokers/heartbeat.ts';
import {
  decideRegistration,
  type Registration,
} from '../../../controller/state/core/brokers/registration.ts';
import type { Decided, Outcome, Rejection } from '../../../controller/state/core/decision.ts';
import {
  decideElections,
  recordReports,
} from '../../../controller/state/core/elections/election-tracker.ts';
import { decideElectLeader } from '../../../controller/state/core/elections/operator-election.ts';
import {
  createMaintenanceState,
  decideMaintenance,
  defaultMaintenanceOptions,
  isMaintenanceDue,
  type MaintenanceOptions,
  trackImage,
} from '../../../controller/state/core/maintenance.ts';
import {
  type CreateTopic,
  decideCreateTopic,
} from '../../../controller/state/core/topics/topics.ts';
import type { PartitionProposal } from '../../../proto/generated/highwater/peer/v1/control.ts';
import { deltaBetween } from '../../../proto/metadata/delta.ts';
import {
  emptyImage,
  type MetadataImage,
  type TopicImage,
  topicNamed,
} from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import { replay } from '../../../proto/metadata/replay.ts';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import {
  incarnationId,
  nodeId,
  partitionNumber,
  storageId,
  topicId,
} from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, revision } from '../../../proto/model/offset.ts';
import { Violation } from '../../broker/replication/scenarios/violation.ts';
import { clusterOf, uuid } from '../../proto/metadata/metadata-builders.ts';

type ReportedLog = { readonly verified: number; readonly end: number; readonly suspect: boolean };

/** The controller core without Raft. Every decision is committed immediately. */
export class DecisionWorld {
  image: MetadataImage;
  nowMs = 0;
  readonly maintenance;
  readonly events: Decided<unknown>['events'][number][] = [];
  #topics = 0;

  constructor(brokers: number[] = [1, 2, 3], options: Partial<MaintenanceOptions> = {}) {
    this.maintenance = createMaintenanceState({ ...defaultMaintenanceOptions, ...options });
    this.image = clusterOf(...brokers);
    trackImage(this.maintenance, deltaBetween(emptyImage, this.image), 0);
  }

  /** Commits a decision. Throws on a rejection or an invalid change. */
  commit<Response>(outcome: Outcome<Response>): Response {
    if (outcome.kind === 'rejected') throw new Error(`${outcome.code}: ${outcome.message}`);
    if (outcome.records.length > 0) {
      const next = replay(this.image, revision(this.image.revision + 1), outcome.records);
      if (next.rejected !== undefined)
        throw new Violation(`rule replica-sets-agree: ${next.rejected.reason}`);
      const delta = deltaBetween(this.image, next.image);
      this.image = next.image;
      trackImage(this.maintenance, delta, this.nowMs);
    }
    this.events.push(...outcome.events);
    return outcome.response;
  }

  /** Runs all due maintenance and returns the number of changes. */
  settle(): number {
    for (let changes = 0; ; changes++) {
      const isDue = isMaintenanceDue(this.maintenance, this.image, this.nowMs);
      const decision = decideMaintenance(this.maintenance, this.image, this.nowMs);
      if (!isDue && decision.records.length + decision.events.length > 0)
        throw new Error('isMaintenanceDue returned false although work was due');
      if (decision.records.length === 0 && decision.events.length === 0) return changes;
      if (changes > 1000) throw new Error('maintenance did not settle after 1000 changes');
      this.commit(decision);
    }
  }

  createTopic(name: string, request: Partial<CreateTopic> = {}): TopicImage {
    const id = topicId(uuid(5000 + this.#topics++));
    this.commit(
      decideCreateTopic(
        this.image,
        {
          name,
          partitions: undefined,
          replicationFactor: undefined,
          config: new Map(),
          assignment: [],
          validateOnly: false,
          isInternal: false,
          ...request,
        },
        { topicId: id, random: 0 },
      ),
    );
    return this.topic(name);
  }

  topic(name: string): TopicImage {
    const topic = topicNamed(this.image, name);
    if (topic === undefined) throw new Error(`no topic ${name}`);
    return topic;
  }

  partition(name: string, number = 0): PartitionState {
    const partition = this.topic(name).partitions.get(partitionNumber(number));
    if (partition === undefined) throw new Error(`no partition ${name}/${number}`);
    return partition;
  }

  broker(id: number) {
    const broker = this.image.brokers.get(nodeId(id));
    if (broker === undefined) throw new Error(`no broker ${id}`);
    return broker;
  }

  heartbeat(id: number, change: Partial<Heartbeat> = {}, renewsStamp = false): HeartbeatResult {
    const { brokerEpoch, storageStamp } = this.broker(id);
    return this.commit(
      decideHeartbeat(
        this.image,
        {
          nodeId: nodeId(id),
          brokerEpoch,
          revision: this.image.revision,
          wantsShutdown: false,
          storageStamp,
          diskFailing: false,
          ...change,
        },
        { ...this.maintenance, renewsStamp },
      ),
    );
  }

  register(id: number, incarnation: number, change: Partial<Registration> = {}) {
    return decideRegistration(this.image, this.registration(id, incarnation, change), 'gone');
  }

  /** Builds the registration of a broker that restarts with intact storage. */
  registration(id: number, incarnation: number, change: Partial<Registration> = {}): Registration {
    const before = this.image.brokers.get(nodeId(id));
    return {
      nodeId: nodeId(id),
      incarnationId: incarnationId(uuid(id * 1000 + incarnation)),
      storageId: storageId(uuid(id)),
      lastBrokerEpoch: before?.brokerEpoch,
      storageStamp: before?.storageStamp ?? 0,
      cleanStop: false,
      kernelChanged: false,
      rack: `rack-${id}`,
      machine: before?.machine,
      host: 'localhost',
      port: 9000 + id,
      listeners: [],
      peerHost: 'localhost',
      peerPort: 9100 + id,
      ...featureLevels,
      damaged: [],
      ...change,
    };
  }

  /** Registers a new incarnation and unfences it. */
  restart(id: number, incarnation: number, change: Partial<Registration> = {}): void {
    this.commit(this.register(id, incarnation, change));
    this.heartbeat(id);
  }

  /** Builds a proposal for partition 0 with the current epochs. */
  proposal(
    name: string,
    isr: number[],
    change: Partial<PartitionProposal> = {},
  ): PartitionProposal {
    const state = this.partition(name);
    return {
      topicId: this.topic(name).topicId,
      partition: state.partition,
      leaderEpoch: state.leaderEpoch,
      partitionEpoch: state.partitionEpoch,
      isr: isr.map((id) => ({
        nodeId: nodeId(id),
        brokerEpoch: this.image.brokers.get(nodeId(id))?.brokerEpoch ?? brokerEpoch(0),
      })),
      semiSync: 'unspecified',
      semiSyncReplicas: 0,
      resigns: false,
      reason: 'test',
      details: new Map(),
      ...change,
    };
  }

  /** Sends one proposal as its leader, or as another broker. */
  propose(proposal: PartitionProposal, as?: number): ProposalResult {
    const topic = this.image.topics.get(proposal.topicId);
    const sender = as ?? topic?.partitions.get(proposal.partition)?.leader ?? 1;
    const request = {
      nodeId: nodeId(sender),
      brokerEpoch: this.broker(sender).brokerEpoch,
      partitions: [proposal],
    };
    const [result] = this.commit(decideAlterPartitions(this.image, request));
    if (result === undefined) throw new Error('AlterPartitions returned no result');
    return result;
  }

  /** Sends the leader's report that it has verified its log. */
  verify(name: string): ProposalResult {
    return this.propose(this.proposal(name, [], { isVerified: true }));
  }

  /** Sends a replica's election report and commits any resulting election. */
  report(name: string, id: number, verified: number, end: number): void {
    this.reportWith(name, id, { verified, end, suspect: false });
  }

  /** Like `report`, but the replica can declare itself suspect. */
  reportWith(name: string, id: number, { verified, end, suspect }: ReportedLog): void {
    const state = this.partition(name);
    const from = { nodeId: nodeId(id), brokerEpoch: this.broker(id).brokerEpoch };
    const touched = recordReports(this.maintenance.elections, this.image, from, [
      {
        topicId: this.topic(name).topicId,
        partition: state.partition,
        leaderEpoch: state.leaderEpoch,
        verifiedEpoch: leaderEpoch(verified),
        storedEnd: offset(end),
        suspect,
        logStart: offset(0),
      },
    ]);
    this.commit(decideElections(this.maintenance.elections, this.image, touched, this.nowMs));
  }

  /** Advances time by the election grace period. */
  passGrace(): void {
    this.nowMs += this.maintenance.options.graceMs;
    this.commit(
      decideElections(
        this.maintenance.elections,
        this.image,
        this.maintenance.elections.open.values(),
        this.nowMs,
      ),
    );
  }

  /** Reports to every open election from this broker only, and lets the grace period pass. */
  electAll(id: number): void {
    for (const election of this.maintenance.elections.open.values()) {
      election.reports.set(nodeId(id), {
        nodeId: nodeId(id),
        brokerEpoch: this.broker(id).brokerEpoch,
        verifiedEpoch: election.leaderEpoch,
        storedEnd: offset(0),
        isSuspect: false,
        logStart: offset(0),
      });
    }
    this.passGrace();
    this.passGrace();
  }
}

/** Asserts that the outcome is a rejection and returns it. */
export function rejection(outcome: Outcome<unknown>): Rejection {
  if (outcome.kind === 'decided')
    throw new Error('expected a rejection, but the request was accepted');
  return outcome;
}

/** A topic with replicas on three of four brokers. */
export function fourBrokers(config: [string, string][] = []): DecisionWorld {
  const world = new DecisionWorld([1, 2, 3, 4]);
  world.createTopic('orders', {
    assignment: [[1, 2, 3].map(nodeId)],
    config: new Map(config),
  });
  return world;
}

/** A topic on three brokers whose leader was just fenced, so an election is open. */
export function leaderless(config: [string, string][] = []): DecisionWorld {
  const world = new DecisionWorld();
  world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)], config: new Map(config) });
  world.heartbeat(1, { diskFailing: true });
  return world;
}

/** Advances time, runs maintenance and returns the leader of `orders/0`. */
export function leaderAfter(world: DecisionWorld, ms: number): number | undefined {
  world.nowMs += ms;
  world.settle();
  return world.partition('orders').leader;
}

/** Three brokers that all host `orders/0`, led by broker 1. */
export function worldWithTopic(config: [string, string][] = []): DecisionWorld {
  const world = new DecisionWorld();
  world.createTopic('orders', {
    assignment: [[nodeId(1), nodeId(2), nodeId(3)]],
    config: new Map(config),
  });
  return world;
}

export function requestTransfer(world: DecisionWorld, successor: number): void {
  const leader = nodeId(successor);
  const request = { topic: 'orders', partition: partitionNumber(0), unclean: false, dryRun: false };
  world.commit(decideElectLeader(world.image, world.maintenance.elections, { ...request, leader }));
}

/** Runs a transfer of `orders/0` up to the start of its election. */
export function transferUntilElection(world: DecisionWorld, successor: number): void {
  requestTransfer(world, successor);
  world.propose(world.proposal('orders', [1, 2, 3], { transferredTo: nodeId(successor) }));
}

/** Brings a lagging controller to another's image in one step, as a snapshot would. */
export function restoreSnapshot(behind: DecisionWorld, { image }: DecisionWorld): void {
  trackImage(behind.maintenance, deltaBetween(behind.image, image), behind.nowMs);
  behind.image = image;
}
