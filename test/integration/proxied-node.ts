/** Starts a node behind an HTTP/2 proxy. Both are closed when the test finishes. */
import type { Http2Server } from 'node:http2';
import { onTestFinished } from 'vitest';
import { startCluster } from '../../broker/testing/cluster.ts';
import { freePorts } from '../../broker/testing/free-ports.ts';
import { grpcProxy } from '../golden/grpc-proxy.ts';

export async function proxiedNode(): Promise<{ address: string; proxy: Http2Server }> {
  const [front = 0] = await freePorts(1);
  const address = `127.0.0.1:${front}`;
  const cluster = await startCluster({ nodes: 1, settings: { 'advertised-listen': address } });
  onTestFinished(() => cluster.close());
  const proxy = await grpcProxy(front, Number(cluster.brokers[0]?.split(':')[1]), []);
  onTestFinished(() => void proxy.close());
  return { address, proxy };
}
