import {
  ProcessCluster as Fleet,
  type ProcessClusterOptions as FleetOptions,
} from '../../broker/testing/process-cluster.ts';

export type { ProcessNode } from '../../broker/testing/process-node.ts';

export interface ProcessClusterOptions extends Omit<FleetOptions, 'program' | 'environment'> {
  /** `lossy`: a killed node loses what it had not flushed. */
  readonly disk?: 'lossy';
}

export type ProcessCluster = Fleet;

/** Real processes of the built product on real ports and a real directory. */
export const ProcessCluster = {
  start(options: ProcessClusterOptions): Promise<Fleet> {
    const { disk, ...rest } = options;
    return Fleet.start({
      ...rest,
      ...(disk === undefined ? {} : { environment: { ...process.env, HIGHWATER_TEST_DISK: disk } }),
    });
  },
};
