/**
 * The interface through which something takes part in transactions, and its implementations for
 * partitions and for the offsets of groups.
 */

import { type MetadataImage, topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { groupSubject } from '../../../proto/model/cluster/event-subjects.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import {
  type PartitionKey,
  type ProducerId,
  parsePartitionKey,
  partitionKey,
  producerId,
  type TopicIdPartition,
} from '../../../proto/model/ids.ts';
import { producerEpoch } from '../../../proto/model/offset.ts';
import type { TransactionMarker } from '../../../proto/records/control-batch.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { coordinatorPartition } from '../../cluster/metadata-source.ts';
import type { ProduceResult } from '../../replication/core/effects.ts';
import type { Partition } from '../../replication/partition.ts';
import type { ReplicaManager } from '../../replication/replica-manager.ts';
import type { OpenTransaction } from '../../storage/core/transaction-index.ts';
import type { GroupCoordinators } from '../group/group-coordinators.ts';
import type { Participant, ParticipantKind, ProducerIdentity } from './core/transaction-state.ts';
import { transactionCallTimeoutMs } from './methods.ts';

export type ParticipantHosts = Readonly<Record<ParticipantKind, ParticipantHost>>;

/** Serves one kind of participant on this broker. */
export interface ParticipantHost {
  /** The partition whose leader holds the participant. Undefined if the metadata has none. */
  locate(key: string): TopicIdPartition | undefined;
  /** Throws a retriable error unless this broker is that leader. */
  open(key: string): ParticipantStore;
  /** The unresolved writes of all participants that this broker leads. */
  unresolved(): Iterable<readonly [key: string, UnresolvedWrites]>;
  /** A name for operators. */
  describe(key: string): string;
}

/** A participant's replicated state. Valid only until the caller next awaits. */
export interface ParticipantStore {
  /** The same object for as long as this broker leads the participant without interruption. */
  readonly term: object;
  unresolved(producer: ProducerId): UnresolvedWrites | undefined;
  /**
   * Resolves the producer's writes synchronously, and waits until that is replicated. It must write
   * even if there are none, because a deposed leader would not know of them.
   */
  applyMarker(marker: TransactionMarker): Promise<void>;
  /** Resolves once everything that the participant holds now is replicated. */
  waitUntilReplicated(): Promise<void>;
}

/** A producer's transactional writes that have no marker yet. */
export interface UnresolvedWrites extends ProducerIdentity {
  /** Equal, within one term, only for the same transaction. */
  readonly token: unknown;
}

export interface PartitionHostOptions {
  readonly clock: Clock;
  readonly image: () => MetadataImage;
  readonly replicas: () => Pick<ReplicaManager, 'find' | 'replicas'> | undefined;
}

export function partitionParticipant({ topicId, partition }: TopicIdPartition): Participant {
  return { kind: 'partition', key: partitionKey(topicId, partition) };
}

/** The inverse of `partitionParticipant`. */
export function participantPartition(key: string): TopicIdPartition {
  return parsePartitionKey(key as PartitionKey);
}

export function partitionHost({ clock, image, replicas }: PartitionHostOptions): ParticipantHost {
  return {
    locate(key) {
      const id = participantPartition(key);
      return image().topics.get(id.topicId)?.partitions.has(id.partition) ? id : undefined;
    },
    open(key) {
      const { topicId, partition } = participantPartition(key);
      const replica = replicas()?.find(topicId, partition);
      if (replica?.leadership === undefined)
        throw new HighwaterError('NOT_LEADER', 'this broker is not the leader of the partition');
      return partitionStore(replica, replica.leadership, clock);
    },
    *unresolved() {
      for (const replica of replicas()?.replicas() ?? []) {
        if (!replica.isLeader) continue;
        for (const open of [...(replica.log.transactions.open?.values() ?? [])])
          yield [partitionParticipant(replica).key, toUnresolved(open)];
      }
    },
    describe(key) {
      const { topicId, partition } = participantPartition(key);
      return `${image().topics.get(topicId)?.name ?? topicId}/${partition}`;
    },
  };
}

function partitionStore(replica: Partition, term: object, clock: Clock): ParticipantStore {
  return {
    term,
    unresolved(producer) {
      const all = replica.log.transactions.open;
      if (all === undefined)
        throw new HighwaterError(
          'LEADER_NOT_AVAILABLE',
          'the leader is still loading its producer state',
        );
      const open = all.get(producer);
      return open && toUnresolved(open);
    },
    applyMarker: (marker) =>
      replica.appendMarker(marker, clock.now() + transactionCallTimeoutMs).then(checkMarkerResult),
    waitUntilReplicated: () =>
      new Promise<ProduceResult>((resolve) => {
        const deadlineMs = clock.now() + transactionCallTimeoutMs;
        replica.awaitAcks(replica.logEndOffset, { acks: 'all', deadlineMs }, resolve);
      }).then(checkMarkerResult),
  };
}

function checkMarkerResult(result: ProduceResult): void {
  if (result.kind === 'failed')
    throw new HighwaterError(result.code, `cannot write the transaction marker: ${result.code}`);
}

function toUnresolved(open: OpenTransaction): UnresolvedWrites {
  return {
    producerId: producerId(open.producerId),
    producerEpoch: producerEpoch(open.producerEpoch),
    token: open.firstOffset,
  };
}

export function groupHost(groups: GroupCoordinators, image: () => MetadataImage): ParticipantHost {
  return {
    locate(group) {
      const topic = topicNamed(image(), groupsTopic);
      return topic && { topicId: topic.topicId, partition: coordinatorPartition(group, topic) };
    },
    open(group) {
      const coordinator = groups.of(group);
      return {
        term: coordinator,
        unresolved(producer) {
          const pending = coordinator.pendingOffsets(group, producer);
          return pending && { ...pending.writer, token: pending };
        },
        applyMarker: ({ producerId: id, outcome }) =>
          coordinator.endTransaction(group, producerId(id), outcome === 'commit'),
        waitUntilReplicated: () => coordinator.read(group, () => undefined),
      };
    },
    *unresolved() {
      for (const coordinator of groups.ready())
        for (const { group, pendingOffsets } of coordinator.peekAll())
          for (const pending of pendingOffsets.values())
            yield [group, { ...pending.writer, token: pending }];
    },
    describe: groupSubject,
  };
}
