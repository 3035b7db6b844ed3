import { describe, expect, it } from 'vitest';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import { apiVersionsApi } from '../../../../proto/kafka/messages/connection.ts';
import { startCluster as sim } from '../../../sim/scenarios/setup.ts';
import { KafkaTestClient } from '../../../support/kafka-client.ts';

describe('KafkaListener', () => {
  it('serves ApiVersions on the gRPC port', async () => {
    await using cluster = await startCluster({ nodes: 1 });
    using client = await KafkaTestClient.connect(cluster.brokers[0] ?? '');
    const { apiKeys } = await client.send(apiVersionsApi, 4, {});
    expect(apiKeys).toContainEqual({ apiKey: 18, minVersion: 0, maxVersion: 4 });
  });
  it('serves ApiVersions in the simulator', async () => {
    const {
      world: { time },
      cluster,
    } = await sim(['broker,controller'], 2000);
    const client = await time.complete(cluster.connectKafka(1), 1000);
    const { finalizedFeatures } = await time.complete(client.send(apiVersionsApi, 4, {}), 1000);
    expect(finalizedFeatures).toMatchObject([{ maxVersionLevel: 2 }]);
  });
});
