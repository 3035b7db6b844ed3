/** The fault catalog and the loop that injects faults from it. */

import type { Client } from '../../../client/index.ts';
import type { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { oneOf } from '../fuzz/random.ts';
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
import { clockVariants, jumpClock } from './faults/clock-faults.ts';
import {
  corruptJournal,
  corruptLiveSegment,
  corruptOfflineSegment,
  replaceDisk,
  tearLogTails,
} from './faults/corruption-faults.ts';
import {
  failingDisk,
  failingFlush,
  flushVariants,
  fullDisk,
  slowDisk,
} from './faults/disk-faults.ts';
import { type Fault, type FaultStats, waitUntilHealthy } from './faults/fault.ts';
import { damageFiles, fileVariants } from './faults/file-faults.ts';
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
import { scatterDamage, scatterVariants } from './faults/scattered-damage.ts';

/** All faults, keyed by their `--only` name. Those with a long recovery have a lower weight. */
export const faults: Readonly<Record<string, Fault>> = {
  kill: { weight: 4, run: kill },
  restart: { weight: 2, run: restart },
  'restart-loop': { weight: 2, run: restartLoop },
  hang: { weight: 3, run: hang },
  'kill-all': { weight: 2, run: killAll },
  outage: { weight: 1, needsHealthyCluster: true, required: ['replicas rebuilt'], run: outage },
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
  'damage-files': {
    weight: 3,
    needsHealthyCluster: true,
    required: fileVariants,
    run: damageFiles,
  },
  scatter: { weight: 2, needsHealthyCluster: true, required: scatterVariants, run: scatterDamage },
  'failing-flush': {
    weight: 1,
    needsHealthyCluster: true,
    required: flushVariants,
    run: failingFlush,
  },
  'clock-jump': { weight: 2, needsHealthyCluster: true, required: clockVariants, run: jumpClock },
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
/** A run of at least this length must reach every required variant, and repair a batch. */
export const longRunMinutes = 10;
/** Until then, only the seed's mix is used. */
const requiredAfterMs = 120_000;

/** The faults that have yet to reach a required variant. */
function unfinishedFaults({ reached }: FaultStats): string[] {
  return Object.keys(faults).filter((name) =>
    faults[name]?.required?.some((variant) => !reached.has(variant)),
  );
}

/**
 * Injects faults until time runs out. About half start before the cluster has recovered. Every second
 * one is a required one, while any is left. On a slow machine, a long run may take twice its time for those.
 */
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
  const [startMs, runMs] = [performance.now(), options.minutes * 60_000];
  for (let step = 0; ; step++) {
    const elapsedMs = performance.now() - startMs;
    const unfinished = options.only === undefined ? unfinishedFaults(stats) : [];
    const isOvertime = elapsedMs >= runMs;
    if (isOvertime && (unfinished.length === 0 || options.minutes < longRunMinutes)) break;
    if (elapsedMs >= 2 * runMs)
      return { counts, stats, failure: `did not reach every variant of ${unfinished.join(', ')}` };
    const isDue = isOvertime || (elapsedMs > requiredAfterMs && step % 2 === 0);
    const name = oneOf(random, isDue && unfinished.length > 0 ? unfinished : bag);
    const fault = faults[name];
    if (fault === undefined) throw new Error(`unknown fault "${name}"`);
    const context = {
      cluster,
      client,
      stats,
      log,
      // Forked, so that a fault's choices depend only on its position in the run.
      random: random.fork(`${name} ${step}`),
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
