/** The queue coordinator: the coordinator runtime on `__queues`, keyed by queue ID. */

import type { OpenShareRequest } from '../../proto/generated/highwater/queue/v1/records.ts';
import { brokerMethods } from '../../proto/link/methods.ts';
import { type MetadataImage, type QueueImage, topicNamed } from '../../proto/metadata/image.ts';
import { recoveryEpochFloor } from '../../proto/metadata/quorum-recovery.ts';
import { queuesTopic } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber } from '../../proto/model/ids.ts';
import { type Steps } from '../../proto/model/primitives/steps.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { runSteps } from '../../proto/runtime/sliced-work.ts';
import type { BrokerCalls } from '../cluster/broker-calls.ts';
import { coordinatorPartition } from '../cluster/metadata-source.ts';
import { Coordinator, type CoordinatorOptions } from '../coordinator/runtime/coordinator.ts';
import {
  CoordinatorRuntime,
  type CoordinatorRuntimeOptions,
  internalTopic,
} from '../coordinator/runtime/coordinator-runtime.ts';
import { decideAfterElection, exemptTopic, mayHaveLostProgress } from './core/lost-progress.ts';
import {
  beginning,
  bytesToOpen,
  copyShares,
  decideOpen,
  decideReplace,
  decideWrite,
  parseShareKey,
  type QueueRecord,
  queueIdOf,
  readBlocks,
  type ShareHead,
  type ShareStore,
  type SharesCopy,
  shareRemoval,
} from './core/share-store.ts';
import { queueMachine } from './queue-machine.ts';
import { salvageQueues } from './queue-salvage.ts';

export type QueueCoordinators = CoordinatorRuntime<QueueCoordinator>;

interface QueueCoordinatorsOptions extends CoordinatorRuntimeOptions {
  readonly calls: BrokerCalls;
  readonly random: Random;
}

/**
 * Delivery pauses while a failover replays the log, so it must stay short: segments are small, and the
 * tombstone that every block leaves behind is not kept for the usual day.
 */
const topic = internalTopic(queuesTopic, 8, 4 * 1024 * 1024, { 'delete.retention.ms': 60_000 });

export function createQueueCoordinators(options: QueueCoordinatorsOptions): QueueCoordinators {
  const { calls, random, image } = options;
  const runtime = new CoordinatorRuntime(
    {
      topic,
      stateKind: 'queues',
      create: (base, partition) => new QueueCoordinator(base, image, partition),
      correctSalvage: (salvage, partition) =>
        salvageQueues(salvage, image(), queuesOf(image(), partition)),
    },
    options,
  );
  const coordinatorOf = ({ share }: { readonly share: string }) => runtime.of(queueIdOf(share));
  calls.handle(brokerMethods.openShare, async (request) =>
    coordinatorOf(request).open(request, random.uuid()),
  );
  calls.handle(brokerMethods.readShare, async (request) => ({
    blocks: await coordinatorOf(request).read((store) => readBlocks(store, request)),
  }));
  calls.handle(brokerMethods.writeShare, async (request) => {
    const coordinator = coordinatorOf(request);
    await coordinator.change((store) => decideWrite(store, request));
    return { isFull: coordinator.isFull(request.share) };
  });
  calls.handle(brokerMethods.replaceShare, async (request) => {
    await coordinatorOf(request).change((store) => [
      ...(request.position === undefined ? exemptTopic(store, request.share) : []),
      ...decideReplace(store, request),
    ]);
    return {};
  });
  const listShares = async (queueIds: readonly string[]) => {
    const [first] = queueIds;
    if (first === undefined) return { shares: [] };
    const wanted = new Set(queueIds);
    return runtime.of(first).read(({ heads }) => ({
      shares: [...heads]
        .filter(([share]) => wanted.has(queueIdOf(share)))
        .map(([share, { position }]) => ({ share, position })),
    }));
  };
  calls.handle(brokerMethods.listShares, ({ queueId }) => listShares([queueId]));
  calls.handle(brokerMethods.findShares, ({ queueIds }) => listShares(queueIds));
  return runtime;
}

/** The queues whose progress is stored in one partition of `__queues`. */
function queuesOf(image: MetadataImage, partition: PartitionNumber): QueueImage[] {
  const stateTopic = topicNamed(image, queuesTopic);
  return image.queues
    .values()
    .filter(({ queueId }) => stateTopic && coordinatorPartition(queueId, stateTopic) === partition);
}

class QueueCoordinator extends Coordinator<ShareStore, QueueRecord> {
  readonly #image: () => MetadataImage;
  readonly #clock: Clock;
  readonly #partition: PartitionNumber;
  /** What an unclean election requires to be stored before any share partition opens. */
  #unwrittenLosses: QueueRecord[] = [];
  /** The metadata revision up to which the state of deleted queues and topics has been removed. */
  #collectedRevision: number | undefined;

  constructor(options: CoordinatorOptions, image: () => MetadataImage, partition: PartitionNumber) {
    super(queueMachine, options);
    this.#partition = partition;
    this.#image = image;
    this.#clock = options.clock;
  }

  async open(request: OpenShareRequest, session: string): Promise<ShareHead> {
    this.checkReady();
    this.pool.check(request.owner, bytesToOpen(this.state, request), 'new');
    if (this.#unwrittenLosses.length > 0) this.writer.checkWritable();
    this.#writeLosses();
    const position = this.#mayHaveLost(request) ? beginning : request.position;
    const head = decideOpen(this.state, { ...request, session, position });
    if (head.position === undefined) return head;
    // The leader may not know yet that the queue was deleted.
    this.#collectedRevision = undefined;
    await this.change(() => [{ kind: 'head', share: request.share, head }]);
    return head;
  }

  #mayHaveLost({ share, revision }: OpenShareRequest): boolean {
    const { queueId, topicId } = parseShareKey(share);
    if (!this.state.losses.has(queueId) || this.state.heads.has(share)) return false;
    const image = this.#image();
    if (image.revision < revision)
      throw new HighwaterError('COORDINATOR_LOADING', "the coordinator's metadata is behind");
    const queue = image.queues.values().find((each) => each.queueId === queueId);
    const topic = image.topics.get(topicId)?.name ?? '';
    return queue !== undefined && mayHaveLostProgress(this.state, queue, { topic, topicId });
  }

  #writeLosses(): void {
    if (this.#unwrittenLosses.length > 0 && this.writer.isWritable)
      this.write(this.#unwrittenLosses.splice(0), () => undefined);
  }

  /** Whether a leader must stop reading ahead. Its writes are never refused, because they finish records too. */
  isFull(share: string): boolean {
    const head = this.state.heads.get(share);
    return head !== undefined && this.pool.roomOf(head.owner) <= 0;
  }

  read<Result>(select: (store: ShareStore) => Result): Promise<Result> {
    return this.readCommitted(select);
  }

  /** Returns every share partition, each as it was at one instant, once that state is committed. */
  async readAll(): Promise<SharesCopy> {
    this.checkReady();
    const copy = await runSteps(schedulerOf(this.#clock).background, copyShares(this.state));
    return this.readCommitted(() => copy);
  }

  change(decide: (store: ShareStore) => QueueRecord[]): Promise<void> {
    this.checkReady();
    this.writer.checkWritable();
    this.writer.checkNotStalled();
    return this.writeAndWait(decide(this.state));
  }

  onTimer(): void {
    this.#writeLosses();
    this.#cleanUp();
  }

  readonly #cleanUp = this.job('queue-cleanup', () => this.#removeOrphans());

  /** Deletes the state of deleted queues and topics. */
  *#removeOrphans(): Steps {
    const image = this.#image();
    if (image.revision === this.#collectedRevision) return;
    const queueIds = new Set(Array.from(image.queues.values(), ({ queueId }) => queueId));
    for (const [share, { revision }] of this.state.heads) {
      const { queueId, topicId } = parseShareKey(share);
      if (image.revision < revision || (queueIds.has(queueId) && image.topics.has(topicId)))
        continue;
      if (!this.writer.isWritable) return;
      this.write(shareRemoval(this.state, share), () => undefined);
      yield 50;
    }
    for (const queueId of this.state.losses.keys()) {
      if (queueIds.has(queueId)) continue;
      if (!this.writer.isWritable) return;
      this.write([{ kind: 'loss', queueId, loss: undefined }], () => undefined);
      yield 50;
    }
    this.#collectedRevision = image.revision;
  }

  protected async prepare(): Promise<void> {}

  protected onLoaded(): void {
    const image = this.#image();
    const { uncleanEpoch = 0 } =
      topicNamed(image, queuesTopic)?.partitions.get(this.#partition) ?? {};
    // A partition that is created after a quorum recovery has this epoch without any election.
    if (uncleanEpoch === recoveryEpochFloor(image)) return;
    this.#unwrittenLosses = decideAfterElection(this.state, uncleanEpoch, () =>
      queuesOf(image, this.#partition),
    );
    this.#writeLosses();
  }

  protected onClosed(): void {}
}
