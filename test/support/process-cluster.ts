import { fileURLToPath } from 'node:url';
import {
  ProcessCluster as Fleet,
  type ProcessClusterOptions as FleetOptions,
} from '../../broker/testing/process-cluster.ts';
import { plainCode } from './plain-code.ts';

export type { ProcessNode } from '../../broker/testing/process-node.ts';

export interface ProcessClusterOptions extends Omit<FleetOptions, 'program' | 'environment'> {
  /** `lossy`: a killed node loses what it had not flushed. */
  readonly disk?: 'lossy';
}

export type ProcessCluster = Fleet;

/** Real processes of the built product on real ports and a real directory. */
export const ProcessCluster = {
  async start({ disk, ...options }: ProcessClusterOptions): Promise<Fleet> {
    if (disk === undefined) return Fleet.start(options);
    const program = await plainCode(
      fileURLToPath(new URL('./lossy/lossy-node.ts', import.meta.url)),
    );
    // The real executable sets this itself.
    const environment = { UV_THREADPOOL_SIZE: '8', ...process.env };
    return Fleet.start({ ...options, program, environment });
  },
};
