import {
  decideAlterPartitions,
  type ProposalAnswer,
} from '../../../controller/state/core/alter-partitions.ts';
import type { Decided, Outcome, Refused } from '../../../controller/state/core/decision.ts';
import { decideElections } from '../../../controller/state/core/elections.ts';
import {
  decideHeartbeat,
  type Heartbeat,
  type HeartbeatAnswer,
} from '../../../controller/state/core/heartbeat.ts';
import type { PartitionProposal } from '../../../controller/state/core/isr-change.ts';
import {
  decideRegistration,
  type Registration,
} from '../../../controller/state/core/registration.ts';
import { takeAnswers } from '../../../controller/state/core/rounds.ts';
import { type ClusterRules, everyClusterRule } from '../../../controller/state/core/rules.ts';
import { type CreateTopic, decideCreateTopic } from '../../../controller/state/core/topics.ts';
import {
  createUpkeep,
  decideUpkeep,
  defaultUpkeep,
  followImage,
  isUpkeepDue,
  type UpkeepOptions,
} from '../../../controller/state/core/upkeep.ts';
import { deltaBetween } from '../../../proto/metadata/delta.ts';
import {
  emptyImage,
  type MetadataImage,
  type TopicImage,
  topicNamed,
} from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import { replay } from '../../../proto/metadata/replay.ts';
import {
  incarnationId,
  nodeId,
  partitionNumber,
  storageId,
  topicId,
} from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, revision } from '../../../proto/model/offset.ts';
import { clusterOf, uuid } from '../../proto/metadata/metadata-builders.ts';
import { Violation } from '../../scenario/replication/violation.ts';

type Said = { readonly verified: number; readonly end: number; readonly suspect: boolean };

/** A controller without its log: what is decided is committed at once. */
export class DecisionWorld {
  image: MetadataImage;
  nowMs = 0;
  /** Every rule holds, unless a test breaks one. */
  rules: ClusterRules = everyClusterRule;
  readonly upkeep;
  readonly events: Decided<unknown>['events'][number][] = [];
  #topics = 0;

  constructor(brokers: number[] = [1, 2, 3], options: Partial<UpkeepOptions> = {}) {
    this.upkeep = createUpkeep({ ...defaultUpkeep, ...options });
    this.image = clusterOf(...brokers);
    followImage(this.upkeep, deltaBetween(emptyImage, this.image), 0);
  }

  /** Commits a decision; a refusal, or a bad change, fails the test. */
  commit<Response>(outcome: Outcome<Response>): Response {
    if (outcome.kind === 'refused') throw new Error(`${outcome.code}: ${outcome.message}`);
    if (outcome.records.length > 0) {
      const next = replay(this.image, revision(this.image.revision + 1), outcome.records);
      if (next.refused !== undefined) throw new Violation(`S10 ${next.refused.reason}`);
      const delta = deltaBetween(this.image, next.image);
      this.image = next.image;
      followImage(this.upkeep, delta, this.nowMs);
    }
    this.events.push(...outcome.events);
    return outcome.response;
  }

  /** Does all upkeep that is due; returns the number of changes. */
  settle(): number {
    for (let changes = 0; ; changes++) {
      const isDue = isUpkeepDue(this.upkeep, this.image, this.nowMs);
      const decision = decideUpkeep(this.upkeep, this.image, this.nowMs);
      if (!isDue && decision.records.length + decision.events.length > 0)
        throw new Error('something was due and nobody knew');
      if (decision.records.length === 0 && decision.events.length === 0) return changes;
      if (changes > 1000) throw new Error('upkeep never ends');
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

  heartbeat(id: number, change: Partial<Heartbeat> = {}, renewsStamp = false): HeartbeatAnswer {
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
        { ...this.upkeep, renewsStamp },
      ),
    );
  }

  register(id: number, incarnation: number, change: Partial<Registration> = {}) {
    return decideRegistration(this.image, this.registration(id, incarnation, change), 'gone');
  }

  /** A restart whose storage is as it was. */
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
      host: 'localhost',
      port: 9000 + id,
      peerHost: 'localhost',
      peerPort: 9100 + id,
      featureMin: 1,
      featureMax: 1,
      damaged: [],
      ...change,
    };
  }

  /** A restart up to the point where the broker serves again. */
  restart(id: number, incarnation: number, change: Partial<Registration> = {}): void {
    this.commit(this.register(id, incarnation, change));
    this.heartbeat(id);
  }

  /** What a leader proposes for its partition, on the epochs that are committed. */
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
      evidence: new Map(),
      ...change,
    };
  }

  /** Sends one proposal as its leader, or as another broker. */
  propose(proposal: PartitionProposal, as?: number): ProposalAnswer {
    const topic = this.image.topics.get(proposal.topicId);
    const sender = as ?? topic?.partitions.get(proposal.partition)?.leader ?? 1;
    const request = {
      nodeId: nodeId(sender),
      brokerEpoch: this.broker(sender).brokerEpoch,
      partitions: [proposal],
    };
    const [answer] = this.commit(decideAlterPartitions(this.image, request));
    if (answer === undefined) throw new Error('no answer');
    return answer;
  }

  /** A replica answers the open round; what is decided by it is committed. */
  answer(name: string, id: number, verified: number, end: number): void {
    this.answerWith(name, id, { verified, end, suspect: false });
  }

  /** The same of a replica that may say that its storage is suspect. */
  answerWith(name: string, id: number, { verified, end, suspect }: Said): void {
    const state = this.partition(name);
    const from = { nodeId: nodeId(id), brokerEpoch: this.broker(id).brokerEpoch };
    const touched = takeAnswers(this.upkeep.rounds, this.image, from, [
      {
        topicId: this.topic(name).topicId,
        partition: state.partition,
        leaderEpoch: state.leaderEpoch,
        verifiedEpoch: leaderEpoch(verified),
        storedEnd: offset(end),
        suspect,
      },
    ]);
    this.commit(decideElections(this.upkeep.rounds, this.image, touched, this.nowMs));
  }

  /** Lets the grace of decided rounds pass. */
  passGrace(): void {
    this.nowMs += this.upkeep.options.graceMs;
    this.commit(
      decideElections(this.upkeep.rounds, this.image, this.upkeep.rounds.open.values(), this.nowMs),
    );
  }

  /** Every open round is answered by this broker alone, and its grace passes. */
  electAll(id: number): void {
    for (const round of this.upkeep.rounds.open.values()) {
      round.answers.set(nodeId(id), {
        nodeId: nodeId(id),
        brokerEpoch: this.broker(id).brokerEpoch,
        verifiedEpoch: round.leaderEpoch,
        storedEnd: offset(0),
        isSuspect: false,
      });
    }
    this.passGrace();
    this.passGrace();
  }
}

/** The refusal, or a failed test. */
export function refusal(outcome: Outcome<unknown>): Refused {
  if (outcome.kind === 'decided') throw new Error('decided, and should have been refused');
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

/** A topic on three brokers whose leader was just fenced: its round is open. */
export function leaderless(config: [string, string][] = []): DecisionWorld {
  const world = new DecisionWorld();
  world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)], config: new Map(config) });
  world.heartbeat(1, { diskFailing: true });
  return world;
}

/** Who leads after so much time, with nothing but upkeep in it. */
export function leaderAfter(world: DecisionWorld, ms: number): number | undefined {
  world.nowMs += ms;
  world.settle();
  return world.partition('orders').leader;
}
