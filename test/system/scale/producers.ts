/** Idempotent producers that each write one batch, and retry it much later. */
import { deepStrictEqual, ok } from 'node:assert';
import { produceApi } from '../../../proto/kafka/messages/records.ts';
import { describeProducersApi } from '../../../proto/kafka/messages/transactions.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import type { KafkaTestClient } from '../../support/kafka-client.ts';
import { expectCode, Routes } from './routes.ts';
import type { ScaleCase } from './scale-case.ts';

const topic = 'events';
/** Few enough for large snapshots, and enough that no log reaches its 100,000 producers. */
const partitions = Array.from({ length: 150 }, (_, index) => index);
const requestsInFlight = 96;

/** Producer `round * 150 + partition` writes to that partition. */
async function write(kafka: KafkaTestClient, round: number, indexes: readonly number[], epoch = 1) {
  const partitionData = indexes.map((index) => {
    const builder = new BatchBuilder({ maxBytes: 128 });
    builder.append(Date.now(), null, null);
    const producerId = round * partitions.length + index;
    return { index, records: builder.seal({ producerId, producerEpoch: epoch, baseSequence: 0 }) };
  });
  const topicData = [{ name: topic, partitionData }];
  const { responses } = await kafka.send(produceApi, 9, { acks: -1, timeoutMs: 60_000, topicData });
  return responses[0]?.partitionResponses ?? [];
}

export const producers: ScaleCase = {
  unit: 'producer IDs',
  fullSize: 5_000_000,

  async load({ cluster, client, size }) {
    await client.admin.createTopic({ name: topic, partitions: partitions.length });
    const routes = new Routes(cluster, client, topic);
    await routes.refresh();
    const rounds = Array.from({ length: Math.ceil(size / partitions.length) }, (_, at) => at);
    const offsets = new Float64Array(rounds.length * partitions.length);
    const writeOne = (round: number, index: number, epoch?: number) =>
      routes.ask(index, async (kafka) => {
        const [result] = await write(kafka, round, [index], epoch);
        return result ?? { errorCode: -1, baseOffset: -1 };
      });
    for (const index of partitions) await writeOne(0, index);
    const loadNode = ([node, indexes]: [number, number[]]) =>
      forEachConcurrent(rounds, requestsInFlight, async (round) => {
        for (const result of await write(await routes.connection(node), round, indexes)) {
          expectCode(`a write to partition ${result.index}`, result.errorCode);
          offsets[round * partitions.length + result.index] = result.baseOffset;
        }
      });
    await Promise.all(
      Array.from(
        Map.groupBy(partitions, (index) => routes.leaderOf(index)),
        loadNode,
      ),
    );

    const first = await routes.connection(routes.leaderOf(0));
    const { topics } = await first.send(describeProducersApi, 0, {
      topics: [{ name: topic, partitionIndexes: partitions }],
    });
    const described =
      topics[0]?.partitions.map(({ activeProducers }) => activeProducers.length) ?? [];
    deepStrictEqual(described[0], rounds.length);
    ok(described.reduce((sum, count) => sum + count) < 100_000 + rounds.length);

    const check = async (): Promise<void> => {
      await routes.refresh();
      for (const round of [0, rounds.length >> 1, rounds.length - 1])
        for (const index of partitions) {
          const { errorCode, baseOffset } = await writeOne(round, index);
          expectCode('a retry', errorCode);
          deepStrictEqual(baseOffset, offsets[round * partitions.length + index]);
          const stale = await writeOne(round, index, 0);
          expectCode('an old epoch', stale.errorCode, 'INVALID_PRODUCER_EPOCH');
        }
    };
    return { check, close: () => routes.close() };
  },
};
