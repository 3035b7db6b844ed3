/**
 * Runs the controller's state machine without Raft, along with one subscriber that decodes and
 * replays the committed records as a broker would.
 */

import { fence } from '../../controller/state/core/brokers/fencing.ts';
import { decideHeartbeat } from '../../controller/state/core/brokers/heartbeat.ts';
import { decideRegistration } from '../../controller/state/core/brokers/registration.ts';
import type { Outcome } from '../../controller/state/core/decision.ts';
import {
  decideElections,
  recordReports,
} from '../../controller/state/core/elections/election-tracker.ts';
import {
  createMaintenanceState,
  defaultMaintenanceOptions,
  type MaintenanceState,
  trackImage,
} from '../../controller/state/core/maintenance.ts';
import { decideCreateTopic } from '../../controller/state/core/topics/topics.ts';
import { PromiseAnswersRequest } from '../../proto/generated/highwater/peer/v1/control.ts';
import { deltaBetween } from '../../proto/metadata/delta.ts';
import { emptyImage, type MetadataImage, partitionsOn } from '../../proto/metadata/image.ts';
import { eachRecord, encodeRecords } from '../../proto/metadata/records.ts';
import { replay } from '../../proto/metadata/replay.ts';
import { featureLevels } from '../../proto/model/feature-levels.ts';
import { incarnationId, type NodeId, nodeId, storageId, topicId } from '../../proto/model/ids.ts';
import { offset, revision } from '../../proto/model/offset.ts';

/** The time taken to fail over one broker, and the number of leaderships that moved. */
interface Loss {
  readonly ms: number;
  readonly moved: number;
}

export class SimulatedController {
  image: MetadataImage = emptyImage;
  /** A broker's copy of the metadata. `publish` brings it up to date with `image`. */
  subscriber: MetadataImage = emptyImage;
  /** Bytes of all committed records. */
  bytes = 0;
  readonly #maintenance: MaintenanceState = createMaintenanceState(defaultMaintenanceOptions);
  #unpublished: { bytes: Uint8Array; at: MetadataImage['revision'] }[] = [];
  #topics = 0;

  constructor(brokers: number) {
    for (let id = 1; id <= brokers; id++) this.startBroker(id, 1);
  }

  startBroker(id: number, incarnation: number): void {
    const node = nodeId(id);
    const before = this.image.brokers.get(node);
    const request = {
      nodeId: node,
      incarnationId: incarnationId(uuid(id * 1000 + incarnation)),
      storageId: storageId(uuid(id)),
      lastBrokerEpoch: before?.brokerEpoch,
      storageStamp: 0,
      cleanStop: false,
      kernelChanged: false,
      rack: `rack-${id % 3}`,
      host: '127.0.0.1',
      port: 9092,
      peerHost: '127.0.0.1',
      peerPort: 9093,
      featureMin: 0,
      featureMax: featureLevels.featureMax,
      damaged: [],
    };
    this.#commit(decideRegistration(this.image, request, 'gone'));
    const brokerEpoch = this.image.brokers.get(node)?.brokerEpoch;
    if (brokerEpoch === undefined) throw new Error('the broker has no epoch after registering');
    const { revision: at } = this.image;
    const beat = { wantsShutdown: false, storageStamp: 0, diskFailing: false };
    this.#commit(
      decideHeartbeat(
        this.image,
        { nodeId: node, brokerEpoch, revision: at, ...beat },
        { ...this.#maintenance, renewsStamp: false },
      ),
    );
  }

  createTopic(partitions: number, random: number): void {
    const number = this.#topics++;
    this.#commit(
      decideCreateTopic(
        this.image,
        {
          name: `topic-${number}`,
          partitions,
          replicationFactor: 3,
          config: new Map(),
          assignment: [],
          validateOnly: false,
          isInternal: false,
        },
        { topicId: topicId(uuid(1_000_000 + number)), random },
      ),
    );
  }

  /**
   * Fences a broker, completes the resulting elections and publishes the new leaders. The time that
   * the other brokers spend building their election reports is excluded.
   */
  loseBroker(id: number): Loss {
    const started = performance.now();
    let elsewhereMs = 0;
    for (let isFenced = false; !isFenced; ) {
      const broker = this.image.brokers.get(nodeId(id));
      if (broker === undefined) throw new Error(`broker ${id} is not registered`);
      const step = fence(this.image, broker, { fences: this.#maintenance.fences, reason: 'bench' });
      this.#commit({ kind: 'decided', records: step.records, response: undefined, events: [] });
      isFenced = step.isFenced;
    }
    this.publish();
    const rounds = this.image.leaderlessCount;
    for (const other of this.image.brokers.values()) {
      if (other.state !== 'active') continue;
      const encodeStart = performance.now();
      const message = Buffer.concat(this.#encodeReports(other.nodeId));
      elsewhereMs += performance.now() - encodeStart;
      const { nodeId: from, brokerEpoch, answers } = PromiseAnswersRequest.decode(message);
      const touched = recordReports(
        this.#maintenance.elections,
        this.image,
        { nodeId: from, brokerEpoch },
        answers,
      );
      this.#commit(decideElections(this.#maintenance.elections, this.image, touched, 0));
    }
    this.publish();
    const moved = rounds - this.image.leaderlessCount;
    return { ms: performance.now() - started - elsewhereMs, moved };
  }

  /** Replays the newly committed records on the subscriber. */
  publish(): void {
    for (const { bytes, at } of this.#unpublished) {
      const { image, rejected } = replay(this.subscriber, at, eachRecord(bytes));
      if (rejected !== undefined) throw new Error(rejected.reason);
      this.subscriber = image;
    }
    this.#unpublished = [];
  }

  #encodeReports(node: NodeId): readonly Uint8Array[] {
    const brokerEpoch = this.subscriber.brokers.get(node)?.brokerEpoch;
    if (brokerEpoch === undefined)
      throw new Error('cannot build election reports for an unregistered broker');
    const answers = [];
    for (const { topic, partition } of partitionsOn(this.subscriber, node)) {
      if (partition.leader !== undefined) continue;
      const { leaderEpoch } = partition;
      answers.push({
        topicId: topic.topicId,
        partition: partition.partition,
        leaderEpoch,
        verifiedEpoch: leaderEpoch,
        storedEnd: offset(1000),
        suspect: false,
      });
    }
    return PromiseAnswersRequest.encode({ nodeId: node, brokerEpoch, answers });
  }

  #commit<Response>(outcome: Outcome<Response>): void {
    if (outcome.kind === 'rejected') throw new Error(outcome.message);
    if (outcome.records.length === 0) return;
    const bytes = encodeRecords(outcome.records);
    this.bytes += bytes.length;
    const at = revision(this.image.revision + 1);
    const { image, rejected } = replay(this.image, at, outcome.records);
    if (rejected !== undefined) throw new Error(rejected.reason);
    trackImage(this.#maintenance, deltaBetween(this.image, image), 0);
    this.image = image;
    this.#unpublished.push({ bytes, at });
  }
}

function uuid(n: number): string {
  const hex = Math.imul(n, 0x9e3779b1) >>> 0;
  return `${hex.toString(16).padStart(8, '0')}-0000-4000-8000-${n.toString(16).padStart(12, '0')}`;
}
