/**
 * How the helpers reach a cluster: they call the broker API of its nodes directly. So they need no
 * credentials, and neither request faults nor the clients' network apply to them.
 */

import { brokerContext } from '../../../broker/api/admission.ts';
import type { BrokerApi } from '../../../broker/api/broker-api.ts';
import type { RequestContext } from '../../../broker/api/request.ts';
import type { AdminChange, ClusterChangeKind } from '../../../broker/cluster/controller-gateway.ts';
import type { BrokerRole } from '../../../broker/main/broker-role.ts';
import { type MetadataImage, type TopicImage, topicNamed } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type NodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../proto/runtime/node/node-random.ts';
import { plural } from '../../lib/command-line/output.ts';
import { listSome, NotYet, type Wait, type Waits } from './wait.ts';

/** A node that is running, and neither paused nor isolated. */
export interface ServingBroker {
  readonly id: NodeId;
  readonly api: BrokerApi;
  readonly role: BrokerRole;
}

export interface NamedPartition {
  readonly topic: string;
  readonly partition: number;
}

const callTimeoutMs = 5_000;
const livenessCheckMs = 50;

/** Methods that take no `Wait` make one attempt, and throw `NotYet` if the cluster cannot serve it. */
export class Brokers {
  readonly waits: Waits;
  readonly serving: () => readonly ServingBroker[];

  constructor(serving: () => readonly ServingBroker[], waits: Waits) {
    this.serving = serving;
    this.waits = waits;
  }

  /** The broker with the newest metadata. */
  get freshest(): ServingBroker {
    const [first] = this.serving().toSorted(
      (a, b) => b.role.image.revision - a.role.image.revision,
    );
    if (first === undefined) throw new NotYet('every node is down, paused or isolated');
    return first;
  }

  get image(): MetadataImage {
    return this.freshest.role.image;
  }

  topic(name: string): TopicImage {
    const { image } = this;
    const topic = topicNamed(image, name);
    if (topic !== undefined) return topic;
    const others = image.topics.values().filter(({ isInternal }) => !isInternal);
    const names = others.map((other) => other.name).sort();
    throw new NotYet(
      `topic "${name}" does not exist; the cluster has ${listSome(names, 10) || 'no topics'}`,
    );
  }

  partition({ topic, partition }: NamedPartition) {
    const { partitions, topicId } = this.topic(topic);
    const state = partitions.get(partitionNumber(partition));
    if (state !== undefined) return { ...state, topicId };
    throw new HighwaterError(
      'UNKNOWN_PARTITION',
      `topic "${topic}" has no partition ${partition}; it has ${plural(partitions.size, 'partition')}, numbered from 0`,
    );
  }

  leaderOf(target: NamedPartition): ServingBroker {
    const name = `${target.topic}/${target.partition}`;
    const { leader, topicId, partition } = this.partition(target);
    if (leader === undefined)
      throw new NotYet(
        `${name} has no leader. If all its replicas have lost data, it gets one only with unclean.leader.election.enable`,
      );
    const broker = this.serving().find(({ id }) => id === leader);
    if (broker === undefined)
      throw new NotYet(
        `the leader of ${name} is node ${leader}, which is down, paused or isolated`,
      );
    if (broker.role.replicaManager?.find(topicId, partition)?.isLeader !== true)
      throw new NotYet(`node ${leader} has not begun to lead ${name}`);
    return broker;
  }

  /** Calls a broker's API with all rights. A broker that stops would never answer, so that ends the call. */
  async call<Result>(
    { id, api }: ServingBroker,
    run: (api: BrokerApi, context: RequestContext) => Promise<Result>,
  ): Promise<Result> {
    const abort = new AbortController();
    const deadlineMs = nodeClock.now() + callTimeoutMs;
    const context = brokerContext(nodeClock, {
      connection: 'test:0',
      deadlineMs,
      signal: abort.signal,
    });
    const abandoned = Promise.withResolvers<never>();
    const watch = (): void => {
      const isServing = this.serving().some((broker) => broker.api === api);
      if (isServing && nodeClock.now() < deadlineMs)
        timer = nodeClock.after(livenessCheckMs, watch);
      else abandoned.reject(new HighwaterError('CONNECTION_LOST', `node ${id} did not answer`));
    };
    let timer = nodeClock.after(livenessCheckMs, watch);
    try {
      return await Promise.race([run(api, context), abandoned.promise]);
    } catch (caught) {
      abort.abort(caught);
      throw caught;
    } finally {
      timer.cancel();
    }
  }

  /** Changes the metadata, and resolves once the brokers that are in touch have the change. */
  async change<Kind extends ClusterChangeKind>(
    wait: Wait,
    subject: string,
    kind: Kind,
    change: Omit<AdminChange<Kind>, 'requestId'>,
  ): Promise<void> {
    const request = { ...change, requestId: nodeRandom.uuid() } as AdminChange<Kind>;
    const { revision } = await wait.until(subject, () =>
      this.call(this.freshest, ({ admin }, context) => admin.change(context, kind, request)),
    );
    await this.spread(wait, subject, revision);
  }

  spread(wait: Wait, subject: string, revision: number): Promise<void> {
    return wait.until(subject, () => {
      const behind = this.serving().find(
        ({ role }) => role.isInTouch && role.metadata.image.revision < revision,
      );
      if (behind !== undefined) throw new NotYet(`node ${behind.id} has not heard of it`);
    });
  }
}
