import { join } from 'node:path';
import type { Client, ReadRecord } from '../../../../client/index.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { type Build, thisBuild } from '../../../support/builds.ts';
import { bundleProgram } from '../../../support/bundle-program.ts';
import type { ProcessCluster } from '../../../support/process-cluster.ts';
import { replicationFactor } from '../faults/fault.ts';

/** Starts a workload that runs beside the producers and readers, on topics of its own. */
export type StartWorkload = (context: WorkloadContext) => Promise<RunningWorkload>;

export interface WorkloadContext {
  readonly cluster: ProcessCluster;
  /** Shared by the whole run, for setup and final reads. */
  readonly client: Client;
  readonly random: SeededRandom;
  readonly log: (line: string) => void;
  /** Some of the clients come from this build. */
  readonly otherBuild?: Build;
}

export interface RunningWorkload {
  /** Called once the cluster has healed. Stops the workload's clients and checks their history. */
  finish(): Promise<WorkloadReport>;
}

export interface WorkloadReport {
  /** Counts that show that the workload made progress. */
  readonly summary: string;
  readonly violations: readonly string[];
}

/**
 * Bundles a client program of this folder, and returns the bundle to run for each process. With
 * another build, every second process runs that build's own copy of the program.
 */
export async function bundleClient(
  { otherBuild = thisBuild }: Pick<WorkloadContext, 'otherBuild'>,
  file: string,
): Promise<(index: number) => string> {
  const bundle = ({ workloadFolder }: Build) => bundleProgram(join(workloadFolder, file));
  const ours = await bundle(thisBuild);
  const theirs = otherBuild === thisBuild ? ours : await bundle(otherBuild);
  return (index) => (index % 2 === 0 ? ours : theirs);
}

/** Creates a topic with small segments, so that recovery crosses segment boundaries. */
export async function createWorkloadTopic(
  client: Client,
  name: string,
  partitions: number,
): Promise<void> {
  const config = { 'segment.bytes': 128 * 1024 };
  await client.admin.createTopic({ name, partitions, replicationFactor, config });
}

/** Reads all committed records. Waits for open transactions, and fails if one hangs. */
export async function readFinalLog(client: Client, topic: string): Promise<ReadRecord[]> {
  const signal = AbortSignal.timeout(120_000);
  const log: ReadRecord[] = [];
  for await (const record of client.reader({
    topic,
    from: 'earliest',
    follow: false,
    level: 'linearizable',
    signal,
  }))
    log.push(record);
  signal.throwIfAborted();
  return log;
}
