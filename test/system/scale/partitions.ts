/** Far more written partitions than a node has file descriptors. */
import { deepStrictEqual, strictEqual } from 'node:assert';
import { limits } from '../../../proto/model/limits/limits.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { patienceMs, type ScaleCase } from './scale-case.ts';

const partitionsPerTopic = limits.maxChangePartitions;

export const partitions: ScaleCase = {
  unit: 'written partitions',
  fullSize: 20_000,
  fileLimit: (size) => Math.max(256, Math.round((4_096 * size) / 20_000)),

  async load({ client, size }) {
    const targets: { topic: string; partition: number }[] = [];
    for (let left = size; left > 0; left -= partitionsPerTopic) {
      const [topic, count] = [`wide-${left}`, Math.min(left, partitionsPerTopic)];
      await client.admin.createTopic({ name: topic, partitions: count }, { timeoutMs: 60_000 });
      await until(
        () => client.admin.health(),
        ({ status }) => status === 'healthy',
        `the replicas of ${topic}`,
        patienceMs,
      );
      for (let partition = 0; partition < count; partition++) targets.push({ topic, partition });
    }
    const producer = client.producer({ deliveryTimeoutMs: patienceMs });
    let rounds = 0;
    return {
      async check() {
        const value = String(rounds++);
        await producer.sendBatch(targets.map((target) => ({ ...target, value })));
        for (const topic of new Set(targets.map((target) => target.topic))) {
          const counts = new Map<number, number>();
          for await (const record of client.reader({ topic, follow: false })) {
            const count = counts.get(record.partition) ?? 0;
            strictEqual(record.text(), String(count), `${topic}/${record.partition}`);
            counts.set(record.partition, count + 1);
          }
          const expected = targets.filter((target) => target.topic === topic).map(() => rounds);
          deepStrictEqual([...counts.values()], expected, `${topic} has lost records`);
        }
      },
    };
  },
};
