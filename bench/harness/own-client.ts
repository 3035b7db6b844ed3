/** Takes full-speed samples with Highwater's own client, as `highwater bench` does, but of a given size. */

import { connect } from '../../client/index.ts';
import { highwaterCluster } from '../../tools/bench/clusters.ts';
import type { LocalCluster } from '../../tools/bench/local-cluster.ts';
import type { Figures, Scenario } from '../../tools/bench/result.ts';
import { type SampleRequest, Sampler } from '../../tools/bench/sampler.ts';
import { workloads } from '../../tools/bench/workloads.ts';
import type { BenchContext } from '../bench.ts';
import { leavingNoFiles } from './page-cache.ts';

const bulk: Scenario = {
  ...workloads.bulk,
  ...{ cluster: 'Highwater', workload: 'bulk', acks: 'all', replicationFactor: 3, fault: 'none' },
};

export type OwnClient = Awaited<ReturnType<typeof openOwnClient>>;

/** Warms up the cluster with small batches, because V8 optimizes by the number of calls and not of bytes. */
export async function openOwnClient(
  context: BenchContext,
  local: LocalCluster,
  flags: readonly string[],
) {
  const client = await connect(local.connectOptions);
  const facts = { protocol: 'grpc', isStartedByBench: true } as const;
  const cluster = await highwaterCluster(client, local.connectOptions, facts);
  const sampler = new Sampler({ cluster, client, local, flags, settings: { generators: 1 } });
  /** Writes about `bytes`, by default in the `bulk` workload at `acks=all`, and reads them back. */
  const take = async (
    bytes: number,
    load: Partial<Scenario>,
    request: Partial<SampleRequest> = {},
  ): Promise<Figures> => {
    const size = { durationMs: 300_000, maxDiskBytes: 3 * bytes * context.scale };
    const figures = await leavingNoFiles(local.processes.nodes, () =>
      sampler.take({ ...bulk, ...load }, { ...size, ...request }),
    );
    if (figures['disturbed'] === 1 && load.network === undefined)
      throw new Error('a leader changed, or a replica fell out of sync');
    return figures;
  };
  await sampler.open(bulk);
  await take(context.isQuick ? 100e6 : 400e6, { isKeyed: true, partitions: 3, batchBytes: 4_096 });
  return {
    take,
    async [Symbol.asyncDispose]() {
      await sampler.close();
      await client.close();
    },
  };
}
