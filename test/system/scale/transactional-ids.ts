/** Idle transactional IDs, named as Flink's sink names them. */
import { strictEqual } from 'node:assert';
import { initProducerIdApi } from '../../../proto/kafka/messages/records.ts';
import { endTxnApi, listTransactionsApi } from '../../../proto/kafka/messages/transactions.ts';
import {
  transactionsTopic,
  transactionsTopicPartitions,
} from '../../../proto/metadata/topic-name.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import type { KafkaTestClient } from '../../support/kafka-client.ts';
import { expectCode, Routes } from './routes.ts';
import type { ScaleCase } from './scale-case.ts';

const connectionsPerNode = 800;
const sampleSize = 200;

const idAt = (at: number) => `orders-sink-${at % 8}-${at >> 3}`;
const partitionOf = (id: string) => internalPartition(id, transactionsTopicPartitions);
const init = (kafka: KafkaTestClient, transactionalId: string) =>
  kafka.send(initProducerIdApi, 4, { transactionalId, transactionTimeoutMs: 60_000 });

export const transactionalIds: ScaleCase = {
  unit: 'transactional IDs',
  fullSize: 1_000_000,

  async load({ cluster, client, size }) {
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const transact = () =>
      client
        .producer({ transactionalId: 'another-application' })
        .transaction((tx) => tx.send({ topic: 'orders', value: 'v' }));
    await transact();
    const routes = new Routes(cluster, client, transactionsTopic);
    await routes.refresh();

    // Each of these is replaced at once, and must stay fenced.
    const replaced: { transactionalId: string; committed: boolean }[] = [];
    for (let at = 0; at < size; at += Math.ceil(size / sampleSize)) {
      const transactionalId = idAt(at);
      const first = await routes.ask(partitionOf(transactionalId), (kafka) =>
        init(kafka, transactionalId),
      );
      replaced.push({ ...first, transactionalId, committed: false });
    }
    let next = 0;
    const loadOn = async (slot: number): Promise<void> => {
      while (next < size) {
        const id = idAt(next++);
        const kafka = await routes.connection(routes.leaderOf(partitionOf(id)), slot);
        expectCode(id, (await init(kafka, id)).errorCode);
      }
    };
    await Promise.all(Array.from({ length: connectionsPerNode }, (_, slot) => loadOn(slot)));

    const check = async (): Promise<void> => {
      const startMs = performance.now();
      await routes.refresh();
      for (const request of replaced) {
        const id = request.transactionalId;
        const ended = await routes.ask(partitionOf(id), (kafka) =>
          kafka.send(endTxnApi, 5, request),
        );
        expectCode(`the replaced producer of ${id}`, ended.errorCode, 'PRODUCER_FENCED');
      }
      const seconds = ((performance.now() - startMs) / 1_000).toFixed(1);
      console.log(`    every coordinator has answered after ${seconds} s`);
      await transact();
      strictEqual((await client.transactions.describe(idAt(size - 1))).state, 'empty');
    };
    await check();
    let listed = 0;
    // The test's client decodes no list of over 250,000 elements.
    for (const { id } of cluster.nodes)
      for (const transactionalIdPattern of ['orders-sink-[0-3]-.*', 'orders-sink-[4-7]-.*']) {
        const kafka = await routes.connection(id);
        const response = await kafka.send(listTransactionsApi, 2, { transactionalIdPattern });
        listed += response.transactionStates.length;
      }
    strictEqual(listed, size);
    strictEqual((await client.transactions.list()).length, size + 1);
    return { check, close: () => routes.close() };
  },
};
