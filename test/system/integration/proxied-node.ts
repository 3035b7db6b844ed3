/** Starts a node behind an HTTP/2 proxy. Both are closed when the test finishes. */
import type { Http2Server } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { onTestFinished } from 'vitest';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { grpcProxy } from '../../formats/golden/grpc-proxy.ts';

export async function proxiedNode(): Promise<{ address: string; proxy: Http2Server }> {
  // The proxy listens first. A port that was merely found free could be taken while the node starts.
  let nodePort = 0;
  const proxy = await grpcProxy(0, () => nodePort, []);
  onTestFinished(() => void proxy.close());
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const cluster = await startDevCluster({ nodes: 1, settings: { 'advertised-listen': address } });
  onTestFinished(() => cluster.close());
  nodePort = Number(cluster.brokers[0]?.split(':')[1]);
  return { address, proxy };
}
