/**
 * One run of a whole cluster: production nodes and clients under faults from one seed (safety), then
 * everything is healed and has to come to rest within a bounded virtual time (liveness), then every
 * log is read and compared with what clients were told.
 */
import type { NodeRules } from '../../../broker/main/machine.ts';
import { describe, type RunResult, Violation, World } from '../world.ts';
import { expectCalm } from './calm.ts';
import { ClusterClients } from './cluster-clients.ts';
import { ClusterFaults } from './cluster-faults.ts';
import { type ClusterSwarm, drawClusterSwarm } from './cluster-swarm.ts';
import { converge, halted } from './convergence.ts';
import { auditReplicas } from './final-audit.ts';
import { forgetAndRecover } from './forgetting.ts';
import { addLostVoters, loseAndRecoverQuorum } from './lost-quorum.ts';
import { nothingLeftOut, type Reduction, reduceSwarm } from './reduction.ts';
import { SimCluster } from './sim-cluster.ts';
import { UncleanOperator } from './unclean.ts';
import { type Variant, variantNames, variants } from './variants.ts';
import { watchCluster } from './watched-cluster.ts';

export interface ClusterRunOptions {
  /** Undefined: every rule holds. */
  readonly rules?: NodeRules | undefined;
  readonly variants?: readonly Variant[];
  readonly reduction?: Reduction;
}

const formMs = 40_000;
const safetyMs = 6_000;
/** A move over slow links takes seconds. */
const delayedMs = 40_000;
/** A node is left behind for some elections, several times. */
const skippingMs = 15_000;
const bridgedMs = 16_000;
const uncleanMs = 300_000;
/** Every fourth seed goes on until nothing moves any more. */
const calmEvery = 4;

export async function simulateCluster(
  seed: number,
  options: ClusterRunOptions = {},
): Promise<RunResult> {
  const { rules, reduction = nothingLeftOut } = options;
  const world = new World(seed);
  const swarm = reduceSwarm(swarmOf(world, options.variants ?? []), reduction);
  world.note(JSON.stringify(swarm));
  const cluster = new SimCluster(world, swarm, rules);
  const clients = new ClusterClients(cluster, swarm, watchCluster(cluster, swarm));
  let violation: string | undefined;
  try {
    for (const node of cluster.nodes) node.start();
    await world.time.complete(clients.start(), formMs);
    const faults = new ClusterFaults(cluster, reduction.faults);
    void faults.run();
    if (swarm.forgetsMs !== undefined) await forgetAndRecover(cluster, swarm.forgetsMs);
    const unclean = swarm.unclean && new UncleanOperator(cluster, swarm.unclean);
    if (unclean === undefined) await world.time.advance(faultsMs(swarm));
    else await world.time.complete(unclean.run(), uncleanMs);
    faults.heal();
    void unclean?.electWhereHalted();
    if (swarm.losesQuorum === true) await loseAndRecoverQuorum(cluster);
    if (world.reached.has('quorum recovered')) await addLostVoters(cluster);
    const mayHalt = (): boolean =>
      swarm.isOverBudget ||
      world.reached.has('log-tail-truncated') ||
      (swarm.forgetsMs !== undefined && world.reached.has('disk-lost'));
    await converge(cluster, clients, () => unclean === undefined && mayHalt());
    const isCutShort =
      world.reached.has('shutdown-timed-out') || world.reached.has('shutdown-without-controller');
    if (swarm.isOnlyDelayed && !isCutShort) clients.ledger.promiseEveryLevel();
    await auditReplicas(cluster, clients);
    if (seed % calmEvery === 0 && !world.reached.has(halted)) await expectCalm(cluster);
  } catch (caught) {
    violation = caught instanceof Violation ? caught.message : describe(caught);
    for (const line of lastWords(cluster)) world.note(line);
  }
  clients.stop();
  world.note(`events ${world.time.executedCount}`);
  return {
    seed,
    swarm,
    violation,
    stamp: world.trace.stamp,
    events: world.time.executedCount,
    virtualMs: world.time.now(),
    acknowledged: clients.ledger.acknowledged,
    reached: world.reached,
    tail: world.trace.tail,
  };
}

function faultsMs({ isOnlyDelayed, skipsChanges, faults }: ClusterSwarm): number {
  if (isOnlyDelayed === true) return delayedMs;
  if (faults.includes('bridged-cut')) return bridgedMs;
  return skipsChanges === true ? skippingMs : safetyMs;
}

function swarmOf({ random }: World, asked: readonly Variant[]): ClusterSwarm {
  let swarm = drawClusterSwarm(random.fork('swarm'));
  for (const name of variantNames)
    if (asked.includes(name)) swarm = variants[name].reshape(swarm, random);
  return swarm;
}

function lastWords(cluster: SimCluster): string[] {
  const lines: string[] = [];
  for (const { topic, state } of cluster.partitions()) {
    const { leader, leaderEpoch, isr, elr, suspects, semiSyncMembers, successor } = state;
    const facts = { leader, leaderEpoch, isr, elr, suspects, semiSyncMembers, successor };
    lines.push(`${topic.name}/${state.partition} ${JSON.stringify(facts)}`);
  }
  for (const node of cluster.nodes) {
    lines.push(`n${node.id} ${node.state} ${node.running?.broker?.readiness().join('; ')}`);
    for (const { topicId, partition, state } of node.running?.broker?.replicas() ?? []) {
      const { role, log, watermark, verifiedEpoch, metadata } = state;
      const facts = { role: role.kind, epoch: metadata?.leaderEpoch, verifiedEpoch, watermark };
      lines.push(`  ${topicId}/${partition} ${JSON.stringify({ ...facts, log })}`);
    }
  }
  return lines;
}
