/**
 * One broker's part in transactions: the coordinator runtime on `__transactions`, keyed by
 * transactional ID, and the guard and resolver of the participants that the broker leads.
 */

import type {
  ListTransactionsRequest,
  ListTransactionsResponse,
} from '../../../proto/generated/highwater/v1/transaction.ts';
import { brokerMethods } from '../../../proto/link/methods.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import {
  transactionsTopic,
  transactionsTopicPartitions,
} from '../../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionNumber } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import type { BrokerCalls } from '../../cluster/broker-calls.ts';
import type { ControllerClient } from '../../cluster/controller-client.ts';
import { coordinatorPartition } from '../../cluster/metadata-source.ts';
import { ProducerIdAllocator } from '../../cluster/producer-id-allocator.ts';
import type { CoordinatorOptions } from '../runtime/coordinator.ts';
import {
  CoordinatorRuntime,
  type CoordinatorRuntimeOptions,
  internalTopic,
} from '../runtime/coordinator-runtime.ts';
import { isEnding, type Participant, toListing } from './core/transaction-state.ts';
import { HangingResolver, type Resolution } from './hanging-resolver.ts';
import { participantOf, transactionCallTimeoutMs } from './methods.ts';
import { ParticipantGuard } from './participant-guard.ts';
import type { ParticipantHosts } from './participant-host.ts';
import {
  type MarkerDelivery,
  TransactionCoordinator,
  type TransactionCounters,
} from './transaction-coordinator.ts';

export interface TransactionCoordinatorsOptions extends CoordinatorRuntimeOptions {
  readonly calls: BrokerCalls;
  readonly hosts: ParticipantHosts;
  readonly controller: Pick<ControllerClient, 'allocateProducerIds' | 'reportHangingTransaction'>;
  /** The longest timeout that a producer may ask for. */
  readonly maxTimeoutMs: number;
  /** How long an idle transactional ID is remembered. */
  readonly idRetentionMs: number;
  /** The wall-clock time that expiry compares with, in milliseconds since the Unix epoch. */
  readonly expiryTime: () => number;
  /** Overrides for the simulator. The epoch must be at least 1. */
  readonly maxEpoch?: number | undefined;
  readonly hangingCheckMs?: number | undefined;
}

/** The transactions that this broker coordinates, for metrics. */
export interface TransactionStats extends Readonly<TransactionCounters> {
  readonly ids: number;
  readonly open: number;
  readonly ending: number;
  readonly oldestMs: number;
}

export type TransactionPageRequest = ListTransactionsRequest;
export type TransactionPage = ListTransactionsResponse;

/** Keeps a page under 1 MB even with the longest IDs. */
const pageSize = 3_000;
/** Segments are small, because every transaction writes three records and a failover replays them. */
const topic = internalTopic(transactionsTopic, transactionsTopicPartitions, 4 * 1024 * 1024);
const maxExpiryIntervalMs = 60_000;
const defaultHangingCheckMs = 5_000;

export class TransactionCoordinators {
  readonly runtime: CoordinatorRuntime<TransactionCoordinator>;
  readonly guard: ParticipantGuard;
  readonly maxTimeoutMs: number;
  readonly #options: TransactionCoordinatorsOptions;
  readonly #producerIds: ProducerIdAllocator;
  readonly #counters: TransactionCounters = { committed: 0, aborted: 0, timedOut: 0, hanging: 0 };
  readonly #unwatchImage: () => void;
  #resolver: HangingResolver | undefined;
  #lastExpiryMs = 0;

  constructor(options: TransactionCoordinatorsOptions) {
    this.#options = options;
    this.maxTimeoutMs = options.maxTimeoutMs;
    this.#producerIds = new ProducerIdAllocator(options.controller);
    this.guard = new ParticipantGuard({
      ...options,
      onVerificationFailed: () => this.#resolver?.hurry(),
    });
    this.runtime = new CoordinatorRuntime(
      {
        topic,
        stateKind: 'transactions',
        create: (base, partition) => this.#create(base, partition),
        onTimer: () => this.#expireIds(),
      },
      options,
    );
    this.#unwatchImage = options.watchImage(() => {
      this.#resolver ??= this.#startResolver();
      this.#resolver?.hurry();
    });
    options.calls.handle(brokerMethods.verifyTransaction, async (request) => {
      const id = request.transactionalId;
      return {
        number: await this.runtime
          .of(id)
          .verify(id, { ...request, participants: [participantOf(request)] }),
      };
    });
    options.calls.handle(brokerMethods.listTransactions, (request) => this.#listPartition(request));
    options.calls.handle(brokerMethods.inquireTransaction, async (request) =>
      this.runtime.at(request.coordinatorPartition).inquire(request, participantOf(request)),
    );
  }

  /** Fetches a page of one partition's IDs from its coordinator. */
  async list(request: TransactionPageRequest): Promise<TransactionPage> {
    const { calls, image } = this.#options;
    const { partition } = request;
    const found = topicNamed(image(), transactionsTopic);
    if (!found?.partitions.has(partition))
      return { transactions: [], hasMore: false, partitionCount: found?.partitions.size ?? 0 };
    return calls.toLeader(
      { topicId: found.topicId, partition },
      brokerMethods.listTransactions,
      request,
      {
        timeoutMs: transactionCallTimeoutMs,
      },
    );
  }

  stats(): TransactionStats {
    const wallMs = this.#options.clock.wall();
    const stats = { ...this.#counters, ids: 0, open: 0, ending: 0, oldestMs: 0 };
    for (const coordinator of this.runtime.ready()) {
      const { size, unfinished } = coordinator.peek();
      stats.ids += size;
      for (const state of unfinished.values()) {
        stats[isEnding(state) ? 'ending' : 'open']++;
        stats.oldestMs = Math.max(stats.oldestMs, wallMs - state.startedAtMs);
      }
    }
    return stats;
  }

  close(): void {
    this.#unwatchImage();
    this.#resolver?.close();
    this.runtime.close();
  }

  #create(options: CoordinatorOptions, partition: PartitionNumber): TransactionCoordinator {
    const { logger, statePools, maxEpoch = limits.maxProducerEpoch } = this.#options;
    const name = `${transactionsTopic}/${partition}`;
    const idPool = statePools.open('transactional-ids', name, this.runtime.partitionCount);
    return new TransactionCoordinator({
      ...options,
      idPool,
      onClosed: () => statePools.close(idPool),
      logger,
      maxEpoch,
      counters: this.#counters,
      allocateProducerId: () => this.#producerIds.next(),
      sendMarker: (delivery, signal) => this.#sendMarker(delivery, options.log.epoch, signal),
    });
  }

  async #sendMarker(
    delivery: MarkerDelivery,
    coordinatorEpoch: number,
    signal: AbortSignal,
  ): Promise<void> {
    const { calls, hosts, image } = this.#options;
    const { participant, transactionalId, revision } = delivery;
    signal.throwIfAborted();
    const ownTopic = topicNamed(image(), transactionsTopic);
    const target = hosts[participant.kind].locate(participant.key);
    const wasDeleted = target === undefined && image().revision >= revision;
    if (wasDeleted) return;
    if (target === undefined || ownTopic === undefined)
      throw new HighwaterError(
        'STALE_METADATA',
        `this broker's metadata has not reached revision ${revision}`,
      );
    const request = {
      ...delivery,
      coordinatorEpoch,
      coordinatorPartition: coordinatorPartition(transactionalId, ownTopic),
    };
    await calls.toLeader(target, brokerMethods.writeMarker, request, {
      timeoutMs: transactionCallTimeoutMs,
      signal,
    });
  }

  async #listPartition(request: TransactionPageRequest): Promise<TransactionPage> {
    const { partition, after, isUnfinishedOnly = false, contains = '', limit } = request;
    const lane = schedulerOf(this.#options.clock).background;
    const size = Math.min(limit || pageSize, pageSize);
    const wanted = contains.toLowerCase();
    const found: TransactionPage['transactions'][number][] = [];
    await this.runtime.at(partition).list(
      { after, isUnfinishedOnly },
      (id, read) => {
        const state = id.toLowerCase().includes(wanted) ? read() : undefined;
        if (state) found.push({ ...toListing(id, state), partitions: [], groups: [] });
        return found.length <= size;
      },
      () => (lane.mustYield(2) ? lane.yield() : undefined),
    );
    return {
      transactions: found.slice(0, size),
      hasMore: found.length > size,
      partitionCount: this.runtime.partitionCount,
    };
  }

  #expireIds(): void {
    const { clock, idRetentionMs, expiryTime } = this.#options;
    if (clock.now() - this.#lastExpiryMs < Math.min(maxExpiryIntervalMs, idRetentionMs / 4)) return;
    this.#lastExpiryMs = clock.now();
    for (const coordinator of this.runtime.ready())
      coordinator.expireIds(expiryTime(), idRetentionMs);
  }

  /** A cluster that has never run a transaction needs no sweeps. */
  #startResolver(): HangingResolver | undefined {
    const { image, clock, hosts, hangingCheckMs = defaultHangingCheckMs } = this.#options;
    const partitions = topicNamed(image(), transactionsTopic)?.partitions;
    if (partitions === undefined) return undefined;
    return new HangingResolver({
      clock,
      hosts,
      guard: this.guard,
      intervalMs: hangingCheckMs,
      coordinators: [...partitions.keys()],
      onResolved: (resolution) => this.#report(resolution),
    });
  }

  /** Whether an unclean election may have lost the participant's marker or a coordinator's record. */
  #mayHaveLostData({ kind, key }: Participant): boolean {
    const image = this.#options.image();
    const id = this.#options.hosts[kind].locate(key);
    const own = id && image.topics.get(id.topicId)?.partitions.get(id.partition);
    const coordinators = topicNamed(image, transactionsTopic)?.partitions.values() ?? [];
    return [own, ...coordinators].some((state) => state?.uncleanEpoch !== undefined);
  }

  #report({ participant, marker, wasRecorded }: Resolution): void {
    const { hosts, logger, controller } = this.#options;
    const report = {
      subject: hosts[participant.kind].describe(participant.key),
      producerId: marker.producerId,
      producerEpoch: marker.producerEpoch,
      isCommit: marker.outcome === 'commit',
    };
    if (!wasRecorded && !report.isCommit && !this.#mayHaveLostData(participant))
      return logger.info(
        'unrecorded-write-aborted',
        'Aborted an unacknowledged transactional write that no coordinator has recorded.',
        report,
      );
    this.#counters.hanging++;
    logger.warn(
      'transaction-resolved',
      'Ended a hanging transaction, for which no coordinator would have sent a marker.',
      report,
    );
    controller.reportHangingTransaction(report);
  }
}
