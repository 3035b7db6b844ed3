/**
 * Simulates a cluster for one seed in three phases: inject faults while checking safety, heal them
 * and check liveness, then audit every log against the clients' ledgers.
 */
import { watchCluster } from '../checkers/watch-cluster.ts';
import { formatError, type RunResult, Violation, World } from '../world.ts';
import { ClusterClients } from './clients/cluster-clients.ts';
import { converge, expectStable, halted } from './convergence.ts';
import { ClusterFaults } from './faults.ts';
import { auditReplicas } from './final-audit.ts';
import { SimQueues } from './queues/workload.ts';
import { nothingLeftOut, type Reduction, reduceSwarm } from './reduction.ts';
import { SimCluster } from './sim-cluster.ts';
import { type ClusterSwarm, drawClusterSwarm } from './swarm.ts';
import { SimAcls } from './variants/acls.ts';
import { SimDistances } from './variants/distances.ts';
import { forgetAndRecover } from './variants/forgetting.ts';
import { SimGroupSettings } from './variants/group-settings.ts';
import { SimLocks } from './variants/locks.ts';
import { addLostVoters, loseAndRecoverQuorum } from './variants/lost-quorum.ts';
import { SimTiering } from './variants/tiered.ts';
import { UncleanOperator } from './variants/unclean.ts';
import { type Variant, variantNames, variants } from './variants/variants.ts';

export interface ClusterRunOptions {
  readonly variants?: readonly Variant[];
  readonly reduction?: Reduction;
}

const bootstrapTimeoutMs = 40_000;
const safetyMs = 6_000;
/** A leadership transfer over slow links takes seconds. */
const delayedMs = 40_000;
/** Long enough for nodes to miss several elections, several times. */
const skippingMs = 15_000;
const bridgedMs = 16_000;
const uncleanMs = 300_000;
/** Every fourth seed also checks that the cluster becomes stable. */
const stabilityCheckEvery = 4;

export async function simulateCluster(
  seed: number,
  options: ClusterRunOptions = {},
): Promise<RunResult> {
  const { reduction = nothingLeftOut } = options;
  const world = new World(seed);
  world.enablePreemption();
  const swarm = reduceSwarm(drawWithVariants(world, options.variants ?? []), reduction);
  world.note(JSON.stringify(swarm));
  const cluster = new SimCluster(world, swarm);
  const distances = new SimDistances(cluster);
  const checkers = watchCluster(cluster, swarm);
  const clients = new ClusterClients(cluster, swarm, checkers);
  const tiering = swarm.tiering && new SimTiering(cluster, checkers.committed);
  let violation: string | undefined;
  try {
    for (const node of cluster.nodes) node.start();
    await world.time.complete(clients.start(), bootstrapTimeoutMs);
    const queues = swarm.usesQueues ? new SimQueues(cluster) : undefined;
    if (queues !== undefined) await world.time.complete(queues.start(), bootstrapTimeoutMs);
    const locks = swarm.usesLocks ? new SimLocks(cluster) : undefined;
    if (locks !== undefined) await world.time.complete(locks.start(), bootstrapTimeoutMs);
    const faults = new ClusterFaults(cluster, reduction.faults);
    void faults.run();
    void distances.run();
    const acls = swarm.usesAcls ? new SimAcls(cluster) : undefined;
    const groupSettings = swarm.changesGroupSettings
      ? new SimGroupSettings(cluster, clients.groups)
      : undefined;
    if (swarm.forgetsMs !== undefined) await forgetAndRecover(cluster, swarm.forgetsMs);
    const unclean = swarm.unclean && new UncleanOperator(cluster, swarm.unclean);
    if (unclean === undefined) await world.time.advance(faultsMs(swarm));
    else await world.time.complete(unclean.run(), uncleanMs);
    faults.heal();
    distances.stop();
    tiering?.heal();
    acls?.stop();
    groupSettings?.stop();
    queues?.stop();
    locks?.stop();
    void unclean?.electWhereHalted();
    if (swarm.losesQuorum === true) await loseAndRecoverQuorum(cluster);
    if (world.reached.has('quorum recovered')) await addLostVoters(cluster);
    const mayHalt = (): boolean =>
      swarm.isOverBudget ||
      world.reached.has('log-tail-truncated') ||
      world.reached.has('log-repair-waiting uncommitted') ||
      (swarm.forgetsMs !== undefined && world.reached.has('disk-lost'));
    await converge(cluster, clients, () => unclean === undefined && mayHalt());
    const hadIncompleteShutdown =
      world.reached.has('shutdown-timed-out') || world.reached.has('shutdown-without-controller');
    if (swarm.isOnlyDelayed && !hadIncompleteShutdown) clients.ledger.guaranteeAllLevels();
    if (tiering !== undefined) await tiering.settle();
    await auditReplicas(cluster, clients);
    if (queues !== undefined) await queues.audit();
    if (locks !== undefined) await locks.audit();
    if (seed % stabilityCheckEvery === 0 && !world.reached.has(halted)) await expectStable(cluster);
  } catch (caught) {
    violation = caught instanceof Violation ? caught.message : formatError(caught);
    for (const line of dumpState(cluster)) world.note(line);
  }
  clients.stop();
  world.note(`events ${world.time.executedCount}`);
  return {
    seed,
    swarm,
    violation,
    traceHash: world.trace.digest,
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

function drawWithVariants({ random }: World, selected: readonly Variant[]): ClusterSwarm {
  let swarm = drawClusterSwarm(random.fork('swarm'));
  for (const name of variantNames)
    if (selected.includes(name)) swarm = variants[name].reshape(swarm, random);
  return swarm;
}

function dumpState(cluster: SimCluster): string[] {
  const lines: string[] = [];
  for (const { topic, state } of cluster.partitions()) {
    const { leader, leaderEpoch, isr, elr, suspects, semiSyncMembers, successor } = state;
    const details = { leader, leaderEpoch, isr, elr, suspects, semiSyncMembers, successor };
    lines.push(`${topic.name}/${state.partition} ${JSON.stringify(details)}`);
  }
  for (const node of cluster.nodes) {
    lines.push(`n${node.id} ${node.state} ${node.running?.broker?.readiness().join('; ')}`);
    for (const { topicId, partition, state } of node.running?.broker?.replicas() ?? []) {
      const { role, log, highWatermark, verifiedEpoch, metadata } = state;
      const details = {
        role: role.kind,
        epoch: metadata?.leaderEpoch,
        verifiedEpoch,
        watermark: highWatermark,
      };
      lines.push(`  ${topicId}/${partition} ${JSON.stringify({ ...details, log })}`);
    }
  }
  return lines;
}
