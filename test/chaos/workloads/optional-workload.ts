import type { Client } from '../../../client/index.ts';
import type { ProcessCluster } from '../../support/process-cluster.ts';
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';

/** Starts a workload that runs beside the producers and readers, on topics of its own. */
export type StartWorkload = (context: WorkloadContext) => Promise<RunningWorkload>;

export interface WorkloadContext {
  readonly cluster: ProcessCluster;
  /** Shared by the whole run, for setup and final reads. */
  readonly client: Client;
  readonly random: SeededRandom;
  readonly log: (line: string) => void;
}

export interface RunningWorkload {
  /** Called once the cluster has healed. Stops the workload's clients and checks their history. */
  finish(): Promise<WorkloadReport>;
}

export interface WorkloadReport {
  /** One line of counts, which shows that the workload made progress. */
  readonly summary: string;
  readonly violations: readonly string[];
}
