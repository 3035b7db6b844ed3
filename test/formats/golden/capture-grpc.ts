/** Captures the gRPC traffic of a workload that calls every public method. */
import { capture, capturedIds } from './captured-cluster.ts';
import { type GrpcCall, grpcProxy } from './grpc-proxy.ts';
import { callEveryMethod } from './grpc-workload.ts';

/** A saved call. `there` and `back` hold the framed requests and responses in base64. */
export interface SavedCall {
  readonly path: string;
  readonly there: string;
  readonly back: string;
  readonly trailers: Readonly<Record<string, string>>;
}

export async function captureGrpc(): Promise<readonly SavedCall[]> {
  const calls: GrpcCall[] = [];
  await capture({
    addresses: (at) => ({ listen: at(1), 'advertised-listen': at(0), 'peer-listen': at(2) }),
    voterAddress: 2,
    proxy: (port) => grpcProxy(port(0), () => port(1), calls),
    work: (at) => callEveryMethod(capturedIds.map((id) => at(id, 0))),
  });
  return calls.map(({ path, there, back, trailers }) => ({
    path,
    there: Buffer.concat(there).toString('base64'),
    back: Buffer.concat(back).toString('base64'),
    trailers,
  }));
}
