import { fileURLToPath } from 'node:url';
import {
  ProcessCluster as BaseCluster,
  type ProcessClusterOptions as BaseOptions,
} from '../../tools/testing/process-cluster.ts';
import { bundleProgram } from './bundle-program.ts';

export type { ProcessNode } from '../../tools/testing/process-node.ts';

export interface ProcessClusterOptions extends Omit<BaseOptions, 'program' | 'environment'> {
  /** `lossy`: a killed node loses what it had not flushed. */
  readonly disk?: 'lossy';
}

export type ProcessCluster = BaseCluster;

/** Starts a cluster of real processes, optionally on lossy disks. */
export const ProcessCluster = {
  async start({ disk, ...options }: ProcessClusterOptions): Promise<BaseCluster> {
    if (disk === undefined) return BaseCluster.start(options);
    const program = await bundleProgram(
      fileURLToPath(new URL('./lossy/lossy-node.ts', import.meta.url)),
    );
    // The real executable sets this itself.
    const environment = { UV_THREADPOOL_SIZE: '8', ...process.env };
    return BaseCluster.start({ ...options, program, environment });
  },
};
