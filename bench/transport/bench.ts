import type { Bench } from '../harness/bench.ts';
import { grpcGoals, runGrpc } from './grpc.ts';
import { linkGoals, runLink } from './link.ts';

/**
 * Compares the client and inter-node transports with minimal baselines that move the same bytes.
 */
export const transportBench: Bench = {
  name: 'transport',
  purpose:
    'Throughput of the gRPC stream relative to plain grpc-js, and of the peer link relative to TCP.',
  goals: [...grpcGoals, ...linkGoals],
  async run(context) {
    const grpc = await runGrpc(context);
    const link = await runLink(context);
    return {
      figures: { ...grpc.figures, ...link.figures },
      samples: { ...grpc.samples, ...link.samples },
      parity: { ...grpc.parity, ...link.parity },
    };
  },
};
