/** Lists all mutants, and loads code with one of them applied. The working tree is never changed. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { bundleProgram } from '../../support/bundle-program.ts';
import { applyPatch, type Mutant } from './patch.ts';
import { accessMutants } from './patches/access.ts';
import { backupMutants } from './patches/backup.ts';
import { batchRepairMutants } from './patches/batch-repair.ts';
import { controllerMutants } from './patches/controller.ts';
import { degradationMutants } from './patches/degradation.ts';
import { descriptorMutants } from './patches/descriptors.ts';
import { distanceMutants } from './patches/distance.ts';
import { electionMutants } from './patches/election.ts';
import { fetchSessionMutants } from './patches/fetch-session.ts';
import { forkMutants } from './patches/fork.ts';
import { formatMutants } from './patches/format.ts';
import { groupMutants } from './patches/group.ts';
import { kafkaGroupMutants } from './patches/kafka-group.ts';
import { knownDamageMutants } from './patches/known-damage.ts';
import { leaseMutants } from './patches/lease.ts';
import { lockMutants } from './patches/lock.ts';
import { lostLogMutants } from './patches/lost-logs.ts';
import { mirrorMutants } from './patches/mirror.ts';
import { placementMutants } from './patches/placement.ts';
import { producerMutants } from './patches/producer.ts';
import { queueMutants } from './patches/queue.ts';
import { queueStorageMutants } from './patches/queue-storage.ts';
import { raftMutants } from './patches/raft.ts';
import { raftStoreMutants } from './patches/raft-store.ts';
import { readinessMutants } from './patches/readiness.ts';
import { repairMutants } from './patches/repair.ts';
import { replicationMutants } from './patches/replication.ts';
import { scheduleMutants } from './patches/schedule.ts';
import { stateMutants } from './patches/state.ts';
import { storageMutants } from './patches/storage.ts';
import { tieringMutants } from './patches/tiering.ts';
import { transactionMutants } from './patches/transaction.ts';
import { transformMutants } from './patches/transform.ts';

const root = join(import.meta.dirname, '../../..');

export const mutants: readonly Mutant[] = [
  ...replicationMutants,
  ...electionMutants,
  ...controllerMutants,
  ...placementMutants,
  ...degradationMutants,
  ...descriptorMutants,
  ...repairMutants,
  ...raftMutants,
  ...raftStoreMutants,
  ...forkMutants,
  ...leaseMutants,
  ...distanceMutants,
  ...readinessMutants,
  ...accessMutants,
  ...stateMutants,
  ...groupMutants,
  ...kafkaGroupMutants,
  ...fetchSessionMutants,
  ...lockMutants,
  ...formatMutants,
  ...queueMutants,
  ...queueStorageMutants,
  ...scheduleMutants,
  ...producerMutants,
  ...storageMutants,
  ...lostLogMutants,
  ...batchRepairMutants,
  ...knownDamageMutants,
  ...tieringMutants,
  ...backupMutants,
  ...mirrorMutants,
  ...transactionMutants,
  ...transformMutants,
];

/** Returns the patched text of each file that the mutant changes, by absolute path. */
export function patchSources(name: string): ReadonlyMap<string, string> {
  const mutant = mutants.find((candidate) => candidate.name === name);
  if (mutant === undefined)
    throw new Error(`unknown mutant "${name}". Run "npm run suite -- mutants --list".`);
  const sources = new Map<string, string>();
  for (const patch of mutant.patches) {
    const path = join(root, patch.file);
    sources.set(path, applyPatch(sources.get(path) ?? readFileSync(path, 'utf8'), patch));
  }
  return sources;
}

/**
 * Bundles a module with the named mutant applied, or unpatched if there is none. `module` is
 * relative to the repository root. Returns the bundle's path.
 */
export function bundleMutant(name: string | undefined, module: string): Promise<string> {
  return bundleProgram(join(root, module), name === undefined ? undefined : patchSources(name));
}

const bundles = new Map<string, string>();

/**
 * Imports the result of {@link bundleMutant}. The bundle has its own copy of every class, so
 * identify its errors by `name` instead of with `instanceof`.
 */
export async function importMutant<Module>(
  name: string | undefined,
  module: string,
): Promise<Module> {
  const key = `${name} ${module}`;
  const path = bundles.get(key) ?? (await bundleMutant(name, module));
  bundles.set(key, path);
  return (await import(pathToFileURL(path).href)) as Module;
}
