/** Routing for clients that poll for metadata instead of subscribing to it, as Kafka's do. */

import type { BrokerImage, TopicImage } from '../../../proto/metadata/image.ts';
import { isReservedTopicName, isTopicName } from '../../../proto/metadata/topic-name.ts';
import { createFailure, errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import type { NodeId, TopicRef } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import { allViaListener } from '../../cluster/broker-addresses.ts';
import { waitForLatestMetadata } from '../../cluster/metadata-source.ts';
import type { AdminApi } from '../admin/admin-api.ts';
import type { ApiDependencies } from '../admission.ts';
import type { PartitionRead } from '../fetch/partition-reader.ts';
import { type HostedPartitions, lookUpTopic, noTopicId } from '../hosted-partitions.ts';
import type { RequestContext } from '../request.ts';

interface RoutingApiOptions extends ApiDependencies {
  readonly nodeId: NodeId;
  readonly partitions: HostedPartitions;
  readonly admin: AdminApi;
  readonly autoCreateTopics?: boolean;
  /** When this broker lost its connection to each leader that it follows. */
  readonly lostLeaders?: ReadonlyMap<NodeId, number>;
  /** When any link to each node last closed, which can precede that by a few ticks. */
  readonly closedLinks?: ReadonlyMap<NodeId, number>;
}

export interface LiveCluster {
  readonly clusterId: string | undefined;
  /** The broker that serves the request. */
  readonly nodeId: NodeId;
  /** The brokers that are not fenced, with their addresses on the client's listener. */
  readonly brokers: readonly BrokerImage[];
}

export type TopicLookup =
  { readonly topic: TopicImage } | { readonly ref: TopicRef; readonly failure: Failure };

/** How long a lookup of a missing topic may wait for the controllers, which takes about three round trips. */
const controllerWaitMs = 2000;
/**
 * How long after losing a leader this broker expects its successors to be elected. Between distant
 * nodes that can take longer, and the client then asks again after its own backoff.
 */
const failoverWaitMs = 1000;
/**
 * How long to wait for a crashed node's other links to close once the first has closed. They close at almost
 * the same time, so this does not depend on the round trip.
 */
const linkCloseWaitMs = 100;
/** Per request. The client's next request creates more. */
const maxAutoCreatedTopics = 100;

export class RoutingApi {
  readonly #options: RoutingApiOptions;

  constructor(options: RoutingApiOptions) {
    this.#options = options;
  }

  get partitionCount(): number {
    return this.#options.metadata.image.partitionCount;
  }

  /** Needs no permission, because every client must find the brokers. */
  cluster(listener: string | undefined): LiveCluster {
    const {
      metadata: { image },
      nodeId,
    } = this.#options;
    const brokers = this.registeredBrokers(listener).filter(({ state }) => state !== 'fenced');
    return { clusterId: image.clusterId, nodeId, brokers };
  }

  /** All brokers that have the listener, including those that are fenced. */
  registeredBrokers(listener: string | undefined): readonly BrokerImage[] {
    return allViaListener(this.#options.metadata.image.brokers.values(), listener);
  }

  /** The topics that the client may describe. */
  listTopics(context: RequestContext): TopicImage[] {
    const { metadata, admission } = this.#options;
    return [...metadata.image.topics.values()].filter(({ name }) =>
      admission.maySeeTopic(context, name),
    );
  }

  /**
   * Resolves to one result per topic, in order. Before it reports one as missing, the broker catches up
   * with the controllers, so a topic that was just created through another broker is found.
   */
  async findTopics(
    context: RequestContext,
    refs: readonly TopicRef[],
    wantsCreation: boolean,
  ): Promise<TopicLookup[]> {
    const { clock, autoCreateTopics } = this.#options;
    await this.#waitForFailover(context, refs);
    const lookups = refs.map((ref) => this.#lookUp(context, ref));
    if (!lookups.some(isMissing)) return lookups;

    const wait = { ...context, deadlineMs: clock.now() + controllerWaitMs };
    const names =
      wantsCreation && autoCreateTopics
        ? lookups.filter(isMissing).map(({ ref }) => ref.topic)
        : [];
    const failures = await this.#create(
      wait,
      names.filter((name) => name !== '' && !isReservedTopicName(name)),
    );
    const isConfirmed = await waitForLatestMetadata(this.#options, wait).then(
      () => true,
      () => false,
    );
    return lookups.map((first) => {
      const lookup = isMissing(first) ? this.#lookUp(context, first.ref) : first;
      if (!isMissing(lookup)) return lookup;
      // Clients drop their state for a deleted topic, so a broker that is in doubt asks for a retry.
      const failure = isConfirmed ? lookup.failure : createFailure('LEADER_NOT_AVAILABLE');
      return { ref: lookup.ref, failure: failures.get(lookup.ref.topic) ?? failure };
    });
  }

  /** Whether the topic holds a coordinator's state. */
  isInternal(ref: TopicRef): boolean {
    return lookUpTopic(this.#options.metadata.image, ref)?.isInternal === true;
  }

  /**
   * On a leader outside `rack`: an in-sync follower in that rack that can serve the read (KIP-392).
   * The leader keeps a read that is out of range, because only it can say so with certainty.
   */
  nearbyFollower(read: PartitionRead, rack: string): NodeId | undefined {
    const {
      metadata: { image },
      partitions,
      nodeId,
    } = this.#options;
    if (image.brokers.get(nodeId)?.rack === rack) return undefined;
    const topic = lookUpTopic(image, read);
    const replica = topic && partitions.replica(topic.topicId, read.partition);
    if (
      !replica?.isLeader ||
      read.offset < replica.reader.logStartOffset ||
      read.offset > replica.highWatermark
    )
      return undefined;
    const logStarts = replica.status.electableLogStarts();
    return topic?.partitions.get(read.partition)?.isr.find((node) => {
      const broker = image.brokers.get(node);
      return (
        broker?.rack === rack &&
        broker.state === 'active' &&
        (logStarts.get(node) ?? 0) <= read.offset
      );
    });
  }

  /**
   * A client asks for metadata as soon as its leader crashes. If it is given the dead leader again, it
   * backs off for much longer than the election takes, so the response waits for the result.
   */
  async #waitForFailover(context: RequestContext, refs: readonly TopicRef[]): Promise<void> {
    const { closedLinks = [], lostLeaders = [] } = this.#options;
    await this.#waitForSuccessors(context, refs, closedLinks, linkCloseWaitMs);
    await this.#waitForSuccessors(context, refs, lostLeaders, failoverWaitMs);
  }

  /** Waits until none of these nodes leads the topics, but only for `waitMs` after it was lost. */
  async #waitForSuccessors(
    { signal }: RequestContext,
    refs: readonly TopicRef[],
    losses: Iterable<readonly [NodeId, number]>,
    waitMs: number,
  ): Promise<void> {
    const { metadata, clock } = this.#options;
    for (const [node, lostAtMs] of [...losses]) {
      const deadlineMs = lostAtMs + waitMs;
      if (deadlineMs <= clock.now()) continue;
      const isAffected = (ref: TopicRef): boolean =>
        [...(lookUpTopic(metadata.image, ref)?.partitions.values() ?? [])].some(
          ({ leader }) => leader === node || leader === undefined,
        );
      await waitUntil(() => !refs.some(isAffected), {
        clock,
        deadlineMs,
        signal,
        subscribe: (wake) => metadata.watch(wake),
      });
    }
  }

  #lookUp(context: RequestContext, ref: TopicRef): TopicLookup {
    const { metadata, admission } = this.#options;
    if (ref.topic.length > limits.maxRequestNameLength)
      return { ref, failure: createFailure('INVALID_TOPIC') };
    const topic = lookUpTopic(metadata.image, ref);
    if (topic === undefined && ref.topicId !== noTopicId)
      return { ref, failure: createFailure('UNKNOWN_TOPIC') };
    const name = topic?.name ?? ref.topic;
    const denial = admission.denial(context, 'describe', { kind: 'topic', name });
    if (denial !== undefined) return { ref, failure: denial };
    if (topic !== undefined) return { topic };
    return { ref, failure: createFailure(isTopicName(name) ? 'UNKNOWN_TOPIC' : 'INVALID_TOPIC') };
  }

  /** Creates topics with the client's permissions. Returns the failures by name. */
  async #create(context: RequestContext, names: readonly string[]): Promise<Map<string, Failure>> {
    const defaults = {
      requestId: '',
      partitions: 0,
      replicationFactor: 0,
      config: new Map<string, string>(),
      assignment: [],
      validateOnly: false,
    };
    const failures = new Map<string, Failure>();
    await Promise.all(
      names.slice(0, maxAutoCreatedTopics).map(async (name) => {
        try {
          await this.#options.admin.change(context, 'createTopic', { ...defaults, name });
        } catch (caught) {
          const failure = errorToFailure(caught);
          if (failure.code !== 'TOPIC_EXISTS') failures.set(name, failure);
        }
      }),
    );
    return failures;
  }
}

function isMissing(
  lookup: TopicLookup,
): lookup is { ref: TopicRef; failure: Failure & { code: 'UNKNOWN_TOPIC' } } {
  return 'failure' in lookup && lookup.failure.code === 'UNKNOWN_TOPIC';
}
