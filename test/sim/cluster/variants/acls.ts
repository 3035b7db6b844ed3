/**
 * Checks rule acls-are-enforced under faults. An operator keeps changing the ACLs of a tenant, who reads, writes and
 * watches the metadata on every broker. Each response must agree with the ACLs that its broker had
 * applied, which differ between brokers that lag, restart or are cut off.
 */

import { noTopicId } from '../../../../broker/api/hosted-partitions.ts';
import { adminService } from '../../../../proto/generated/highwater/v1/admin.ts';
import {
  type FetchResponse,
  fetchService,
} from '../../../../proto/generated/highwater/v1/fetch.ts';
import {
  type MetadataUpdate,
  metadataService,
} from '../../../../proto/generated/highwater/v1/metadata.ts';
import { produceService } from '../../../../proto/generated/highwater/v1/produce.ts';
import {
  emptyImage,
  type MetadataImage,
  type TopicImage,
} from '../../../../proto/metadata/image.ts';
import type { AclOperation } from '../../../../proto/model/access/acls.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { partitionNumber, type TopicId } from '../../../../proto/model/ids.ts';
import { offset, revision } from '../../../../proto/model/offset.ts';
import type { RpcChannel, StreamMethod } from '../../../../proto/runtime/rpc.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { acl, referenceAllows } from '../../../support/acls.ts';
import { choose } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { SimNode } from '../sim-node.ts';

const headers = { authorization: 'Bearer tenant' };
const partition = partitionNumber(0);

function may(image: MetadataImage, operation: AclOperation, resource: string): boolean {
  return referenceAllows(image.acls.values(), {
    name: 'tenant',
    host: '',
    operation,
    type: 'topic',
    resource,
  });
}

export class SimAcls {
  readonly #cluster: SimCluster;
  #isStopped = false;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    const topic = cluster.image.topics.values().find(({ isInternal }) => !isInternal);
    if (topic === undefined) return;
    const { world } = cluster;
    const { connector } = cluster.clientRuntime('tenant');
    for (const node of cluster.brokers) {
      const channel = connector.connect(`${node.host}:9092`, 'probe');
      const probe = new TenantProbe(cluster, node, channel, topic);
      const random = world.random.fork(`acls ${node.id}`);
      world.watch({ name: 'rule acls-are-enforced', check: () => probe.observe() });
      const steps = [
        () => changeAcls(channel, random, topic.name),
        () => probe.write(),
        () => probe.read(),
        () => probe.watchMetadata(),
      ];
      // The first two always return, and closing the channel ends the streams of the others.
      void Promise.race(steps.map((step) => this.#repeat(random, step))).then(() =>
        channel.close(),
      );
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #repeat(random: SeededRandom, step: () => Promise<unknown>): Promise<void> {
    while (!this.#isStopped) {
      await step().catch((caught: unknown) => {
        if (!(caught instanceof HighwaterError))
          this.#cluster.world.fail('no-defect', String(caught));
      });
      await this.#cluster.world.sleep(100 + random.below(800));
    }
  }
}

/** Replaces the tenant's ACLs with a random few. */
function changeAcls(channel: RpcChannel, random: SeededRandom, topic: string): Promise<unknown> {
  const grants = [`read topic ${topic}`, 'write topic *', `all topic ${topic.slice(0, 1)}*`].map(
    (text) => acl(text),
  );
  const all = [...grants, ...grants.map((grant) => ({ ...grant, permission: 'deny' }))];
  const add = random.below(5) === 0 ? [] : [choose(random, grants), choose(random, all)];
  return channel.unary(
    adminService.alterAcls,
    { requestId: '', add, remove: all },
    { timeoutMs: 1_000 },
  );
}

/** The tenant's requests to one broker, and what that broker's ACLs allowed while they were in flight. */
class TenantProbe {
  readonly #cluster: SimCluster;
  readonly #node: SimNode;
  readonly #channel: RpcChannel;
  readonly #topic: TopicImage;
  /** Every image that the broker has served, in order. */
  readonly #images: MetadataImage[] = [];
  #mayRead = false;
  /** The highest log end that the broker has had while the tenant was allowed to read. */
  #readableEnd = 0;

  constructor(cluster: SimCluster, node: SimNode, channel: RpcChannel, topic: TopicImage) {
    this.#cluster = cluster;
    this.#node = node;
    this.#channel = channel;
    this.#topic = topic;
    this.observe();
  }

  /** Runs after every event. */
  observe(): void {
    const image = this.#node.running?.broker?.metadata.image ?? emptyImage;
    const couldRead = this.#mayRead;
    if (image !== this.#images.at(-1)) {
      this.#images.push(image);
      this.#mayRead = may(image, 'read', this.#topic.name);
    }
    if (couldRead || this.#mayRead)
      this.#readableEnd = Math.max(this.#readableEnd, this.#replica?.logEndOffset ?? 0);
  }

  /** Sends a corrupt batch, whose error shows whether it was authorized without changing the log. */
  async write(): Promise<void> {
    const from = this.#images.length - 1;
    const { name } = this.#topic;
    const partitions = [{ topicId: noTopicId, topic: name, partition, batchBytes: 1, records: [] }];
    const request = {
      requestId: 1,
      acks: 'all',
      timeoutMs: 100,
      partitions,
      batches: [Buffer.alloc(1)],
    } as const;
    const response = await this.#channel.unary(produceService.produce, request, {
      timeoutMs: 1_000,
      headers,
    });
    const outcome = response.partitions[0]?.outcome;
    const code = outcome?.kind === 'failure' ? outcome.value.code : '';
    if (code === 'LEADER_NOT_AVAILABLE') return;
    const isAdmitted = code !== 'PERMISSION_DENIED';
    const isJustified = this.#images
      .slice(from)
      .some((image) => image !== emptyImage && may(image, 'write', name) === isAdmitted);
    this.#check(isJustified, `tenant write ${isAdmitted ? 'admitted' : 'denied'}`);
  }

  read(): Promise<void> {
    const start = [
      {
        topicId: this.#topic.topicId,
        topic: '',
        partition,
        offset: this.#replica?.highWatermark ?? offset(0),
        maxBytes: 0,
      },
    ];
    const request = {
      start,
      stop: [],
      level: 'any',
      creditBytes: 2 ** 20,
      maxMessageBytes: 0,
    } as const;
    return this.#follow(fetchService.fetchStream, request, ({ partitions }: FetchResponse) => {
      for (const { batchBytes, nextOffset } of partitions)
        if (batchBytes > 0) this.#check(nextOffset <= this.#readableEnd, 'tenant read records');
      return partitions.every(({ failure }) => failure === undefined);
    });
  }

  /** After each update, the tenant must know exactly the topics that it may describe. */
  watchMetadata(): Promise<void> {
    const from = this.#images.length - 1;
    const known = new Set<TopicId>();
    return this.#follow(
      metadataService.watchMetadata,
      { revision: revision(0), topics: [], acceptsChunks: false },
      (update: MetadataUpdate) => {
        if (update.isSnapshot) known.clear();
        for (const topicId of update.deletedTopics) known.delete(topicId);
        for (const { topicId } of update.topics) known.add(topicId);
        const image = this.#images
          .slice(from)
          .find((served) => served.revision === update.revision);
        const isExact = image?.topics
          .values()
          .every(({ topicId, name }) => known.has(topicId) === may(image, 'describe', name));
        this.#check(isExact ?? true, known.size > 0 ? 'tenant saw a topic' : 'tenant saw no topic');
        return true;
      },
    );
  }

  get #replica() {
    return this.#node.running?.broker?.replicaManager?.find(this.#topic.topicId, partition);
  }

  /** Resolves when the stream closes, or `accept` returns false. */
  #follow<Request, Response>(
    method: StreamMethod<Request, Response>,
    request: NoInfer<Request>,
    accept: (response: Response) => boolean,
  ): Promise<void> {
    return new Promise((resolve) => {
      const onMessage = (response: Response): void => {
        if (!accept(response)) stream.cancel();
      };
      const onClose = (error: HighwaterError | undefined): void => {
        if (error?.message.includes('permissions changed'))
          this.#cluster.world.reach('tenant stream revoked');
        resolve();
      };
      const stream = this.#channel.stream(method, { onMessage, onClose }, { headers });
      stream.send(request);
    });
  }

  #check(isJustified: boolean, situation: string): void {
    const { world } = this.#cluster;
    world.reach(situation);
    if (!isJustified)
      world.fail(
        'rule acls-are-enforced',
        `${situation} on node ${this.#node.id}, against the ACLs that the node had applied`,
      );
  }
}
