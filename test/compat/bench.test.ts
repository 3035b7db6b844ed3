/** `highwater bench --kafka` against Apache Kafka. */
import { expect, it } from 'vitest';
import { metadataApi } from '../../proto/kafka/messages/records.ts';
import { KafkaClient } from '../../tools/lib/kafka-client/kafka-client.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { briefly, runBench } from '../support/run-bench.ts';
import { startKafka } from './apache-kafka.ts';
import { Java, skipWithout } from './toolchains.ts';

it('measures Apache Kafka beside Highwater, and removes its topics', async (context) => {
  skipWithout(context, 'java', 'mvn');
  const cluster = await ProcessCluster.start({ nodes: 1 });
  context.onTestFinished(() => cluster.stop());
  await using kafka = await startKafka(context, await Java.install(), cluster.directory);
  using client = new KafkaClient({ brokers: [kafka.address] });
  const brokers = async () => (await client.metadata()).brokers;
  await expect.poll(brokers, { timeout: 180_000, interval: 250 }).toHaveLength(1);

  const { rows } = await runBench(
    `--brokers ${cluster.brokers.join()} --kafka ${kafka.address} ${briefly} --workload zstd,flushed`,
  );
  const onKafka = rows.filter(({ scenario }) => scenario.cluster === 'Kafka');
  expect(onKafka.map(({ scenario }) => `${scenario.workload} ${scenario.acks}`)).toEqual([
    'zstd leader',
    'zstd all',
    'flushed leader',
    'flushed all',
  ]);
  for (const { summary } of rows) expect(summary['e2e_p50_ms']).toBeDefined();
  const topics = async () => (await client.send(1, metadataApi, { topics: null })).topics;
  await expect.poll(topics).toEqual([]);
});
