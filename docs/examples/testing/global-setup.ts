import { startCluster } from 'highwater-testing';

export default async function setup() {
  const cluster = await startCluster({ nodes: 1, longLived: true });
  process.env.KAFKA_BOOTSTRAP_SERVERS = cluster.brokers.join();
  return () => cluster.close();
}
