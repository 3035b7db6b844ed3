/**
 * Checks that a write which is aborted as unrecorded, and so raises no alert, really was
 * (rules transactions-never-hang and ack-after-participant-commit).
 */

import { participantPartition } from '../../../broker/coordinator/transaction/participant-host.ts';
import { decodeTransactionRecord } from '../../../broker/coordinator/transaction/record-codec.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import type { ReportHangingTransactionRequest } from '../../../proto/generated/highwater/peer/v1/control.ts';
import { transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { groupSubject } from '../../../proto/model/cluster/event-subjects.ts';
import { type BatchHeader, batchHeaders } from '../../../proto/records/batch-header.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { Checker } from '../world.ts';

export class HangingWriteChecker implements Checker {
  readonly name = 'hanging writes';
  readonly #cluster: SimCluster;
  readonly #seen = new WeakSet<PartitionDriver>();
  /** Every `producer/epoch subject` that a coordinator has committed as a participant. */
  readonly #recorded = new Set<string>();
  /** Those that are still due a marker, by transactional ID. */
  readonly #unfinished = new Map<string, readonly string[]>();

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    cluster.world.logListeners.push((event, fields) => {
      if (event === 'unrecorded-write-aborted')
        this.#onResolved(fields as ReportHangingTransactionRequest);
    });
  }

  check(): void {
    for (const node of this.#cluster.nodes)
      for (const replica of node.replicas) if (!this.#seen.has(replica)) this.#track(replica);
  }

  #onResolved(report: ReportHangingTransactionRequest): void {
    const { world, image } = this.#cluster;
    const name = `${report.producerId}/${report.producerEpoch} ${report.subject}`;
    const isQueue = [...image.queues.keys()].map(groupSubject).includes(report.subject);
    // A participant can be recorded while its leader is aborting the unacknowledged writes.
    const isUnfinished = [...this.#unfinished.values()].flat().includes(name);
    if (report.isCommit || isQueue || (this.#recorded.has(name) && !isUnfinished))
      world.fail(
        'rule transactions-never-hang',
        `the transaction of ${name} hung although no data was lost`,
      );
  }

  #track(replica: PartitionDriver): void {
    this.#seen.add(replica);
    if (this.#cluster.image.topics.get(replica.topicId)?.name !== transactionsTopic) return;
    const produce = replica.produce.bind(replica);
    replica.produce = (write, done) =>
      produce(write, (result) => {
        if (result.kind !== 'failed')
          for (const header of batchHeaders(write.batch)) this.#onCommitted(write.batch, header);
        done(result);
      });
  }

  #onCommitted(batch: Buffer, header: BatchHeader): void {
    const cursor = openBatch(batch, header);
    if ('kind' in cursor) throw new Error(cursor.reason);
    while (cursor.next()) {
      const { transactionalId = '', state } =
        decodeTransactionRecord(cursor.key(), cursor.value()) ?? {};
      const names = [state, state?.earlier].flatMap((each) =>
        (each?.participants ?? []).map(
          ({ kind, key }) =>
            `${each?.writer.producerId}/${each?.writer.producerEpoch} ${kind === 'partition' ? this.#partitionName(key) : groupSubject(key)}`,
        ),
      );
      this.#unfinished.set(transactionalId, names);
      for (const name of names) this.#recorded.add(name);
    }
  }

  #partitionName(key: string): string {
    const { topicId, partition } = participantPartition(key);
    return `${this.#cluster.image.topics.get(topicId)?.name}/${partition}`;
  }
}
