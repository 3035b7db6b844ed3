/** The fault catalog and the loop that injects faults from it. */

import type { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import type { Client } from '../../client/index.ts';
import { oneOf } from '../fuzz/random.ts';
import type { SeededRandom } from '../support/runtime/seeded-random.ts';
import { setDiskFaults } from './disk/faulty-disk.ts';
import {
  alter,
  changeVoters,
  drain,
  reassign,
  removeBroker,
  spread,
  transferController,
} from './faults/admin-faults.ts';
import { jumpClock } from './faults/clock-faults.ts';
import {
  corruptJournal,
  corruptLiveSegment,
  corruptOfflineSegment,
  replaceDisk,
  tearLogTails,
} from './faults/corruption-faults.ts';
import { failingDisk, failingFlush, fullDisk, slowDisk } from './faults/disk-faults.ts';
import { type Fault, type FaultStats, waitUntilHealthy } from './faults/fault.ts';
import { damageFiles } from './faults/file-faults.ts';
import { bridge, deafen, isolate, mute, slowLinks } from './faults/network-faults.ts';
import {
  hang,
  kill,
  killAll,
  outage,
  restart,
  restartLoop,
  rollingRestart,
} from './faults/process-faults.ts';

/** All faults, keyed by their `--only` name. Those with a long recovery have a lower weight. */
export const faults: Readonly<Record<string, Fault>> = {
  kill: { weight: 4, run: kill },
  restart: { weight: 2, run: restart },
  'restart-loop': { weight: 2, run: restartLoop },
  hang: { weight: 3, run: hang },
  'kill-all': { weight: 2, run: killAll },
  outage: { weight: 1, needsHealthyCluster: true, run: outage },
  'rolling-restart': { weight: 1, needsHealthyCluster: true, run: rollingRestart },
  cut: { weight: 3, run: isolate },
  mute: { weight: 2, run: mute },
  deafen: { weight: 2, run: deafen },
  bridge: { weight: 2, run: bridge },
  'slow-links': { weight: 1, run: slowLinks },
  'slow-disk': { weight: 3, run: slowDisk },
  'failing-disk': { weight: 3, run: failingDisk },
  'full-disk': { weight: 3, run: fullDisk },
  tear: { weight: 2, needsHealthyCluster: true, run: tearLogTails },
  rot: { weight: 2, needsHealthyCluster: true, run: corruptLiveSegment },
  spoil: { weight: 2, needsHealthyCluster: true, run: corruptOfflineSegment },
  'spoil-journal': { weight: 1, needsHealthyCluster: true, run: corruptJournal },
  'replace-disk': { weight: 2, needsHealthyCluster: true, run: replaceDisk },
  'change-voters': { weight: 2, run: changeVoters },
  'transfer-controller': { weight: 1, run: transferController },
  drain: { weight: 1, run: drain },
  reassign: { weight: 3, run: reassign },
  spread: { weight: 1, run: spread },
  alter: { weight: 1, run: alter },
  'remove-broker': { weight: 1, needsHealthyCluster: true, run: removeBroker },
  'damage-files': { weight: 3, needsHealthyCluster: true, run: damageFiles },
  'failing-flush': { weight: 1, needsHealthyCluster: true, run: failingFlush },
  'clock-jump': { weight: 2, needsHealthyCluster: true, run: jumpClock },
};

/**
 * Returns the fault names to draw from, repeated by weight. Each seed omits some faults and favours
 * others (swarm testing), which finds bugs that one kind of fault would otherwise mask.
 */
function chooseFaultMix(random: SeededRandom): readonly string[] {
  const bag = Object.entries(faults).flatMap(([name, { weight }]) =>
    Array.from({ length: weight * random.below(4) }, () => name),
  );
  return bag.length === 0 ? Object.keys(faults) : bag;
}

export interface InjectionOptions {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly random: SeededRandom;
  readonly minutes: number;
  readonly log: (line: string) => void;
  /** Restricts the run to these faults. By default the seed chooses the mix. */
  readonly only: readonly string[] | undefined;
}

export interface InjectionReport {
  /** Number of injections by fault name. */
  readonly counts: ReadonlyMap<string, number>;
  readonly stats: FaultStats;
  /** Describes the fault that the cluster failed to recover from, which ended the injection. */
  readonly failure: string | undefined;
}

const maxFaultMs = 3_000;
/** Only the chaos run tries these on real processes, so no seed's mix may leave them out of a long run. */
const requiredFaults = ['outage', 'damage-files', 'failing-flush', 'clock-jump'];

/** Injects faults until time runs out. About half start before the cluster has recovered. */
export async function injectFaults(options: InjectionOptions): Promise<InjectionReport> {
  const { client, cluster, random, log } = options;
  const counts = new Map<string, number>();
  const stats: FaultStats = {
    kills: 0,
    diskExits: 0,
    diskOperationsHit: 0,
    filesCorrupted: 0,
    reached: new Map(),
  };
  const bag = options.only ?? chooseFaultMix(random.fork('swarm'));
  log(`fault mix: ${[...new Set(bag)].join(', ')}`);
  const end = performance.now() + options.minutes * 60_000;
  const dueMs = performance.now() + 120_000;
  while (performance.now() < end) {
    const isDue = options.only === undefined && performance.now() > dueMs;
    const missed = isDue ? requiredFaults.find((name) => !counts.has(name)) : undefined;
    const name = missed ?? oneOf(random, bag);
    const fault = faults[name];
    if (fault === undefined) throw new Error(`unknown fault "${name}"`);
    const context = {
      cluster,
      client,
      stats,
      // Forked, so that a fault's choices depend only on its position in the run.
      random: random.fork(`${name} ${[...counts.values()].reduce((sum, count) => sum + count, 0)}`),
      node: random.below(cluster.nodes.length) + 1,
      durationMs: random.below(maxFaultMs),
    };
    const awaitsRecovery = random.below(2) === 0 || fault.needsHealthyCluster === true;
    const description = `${name}, node ${context.node}, ${context.durationMs} ms`;
    log(description);
    try {
      if (fault.needsHealthyCluster === true) await waitUntilHealthy(client);
      await fault.run(context);
      if (awaitsRecovery) await waitUntilHealthy(client);
    } catch (caught) {
      const down = cluster.nodes.filter((node) => !node.isRunning).map(({ id }) => id);
      const failure = `${description}, not running: ${down.join(', ') || 'none'}: ${String(caught)}`;
      log(failure);
      return { counts, stats, failure };
    }
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return { counts, stats, failure: undefined };
}

/** Clears all network and disk faults, and resumes or restarts every node. */
export function heal(cluster: ProcessCluster): void {
  cluster.network.healAll();
  for (const node of cluster.nodes) {
    setDiskFaults(node.data, {});
    if (node.isRunning) node.resume();
    else node.start();
  }
}
