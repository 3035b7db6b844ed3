/**
 * Simulates a disaster for one seed. Applications run under faults until the cluster is destroyed at a
 * random moment. A new cluster is restored from the bucket, and the applications resume on it.
 */
import type { PointChoice } from '../../../broker/backup/restore-source.ts';
import type { Client } from '../../../client/client.ts';
import type { Catalog, PointEntry } from '../../../proto/generated/highwater/backup/v1/copies.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { type BucketBehavior, promptResponse } from '../../support/runtime/memory-bucket.ts';
import { ClusterFaults } from '../cluster/faults.ts';
import { SimCluster } from '../cluster/sim-cluster.ts';
import { type ClusterSwarm, drawClusterSwarm } from '../cluster/swarm.ts';
import { choose, formatError, type RunResult, Violation, World } from '../world.ts';
import {
  type ApplicationPlan,
  Applications,
  createTopics,
  type Experience,
  stages,
} from './applications.ts';
import {
  connectWhenUp,
  destroy,
  openBucket,
  prepareRestore,
  readValues,
  verify,
} from './disaster.ts';
import { Elections } from './elections.ts';
import { type FeaturePlan, Features, type PointTimes, timesOf } from './features.ts';

interface DisasterSwarm extends ClusterSwarm, ApplicationPlan, FeaturePlan {
  readonly electsUncleanly: boolean;
  readonly disasterAfterMs: number;
}

/** What was known when the cluster was destroyed. */
interface Aftermath {
  readonly experience: Experience;
  readonly elections: Elections;
  readonly features: Features;
}

interface Past extends Aftermath {
  readonly point: PointTimes;
  readonly swarm: DisasterSwarm;
}

const stepMs = 60_000;
const resumeMs = 30_000;

export async function simulateDisaster(seed: number): Promise<RunResult> {
  const world = new World(seed);
  world.enablePreemption();
  const swarm = drawSwarm(world.random.fork('swarm'));
  world.note(JSON.stringify(swarm));
  const cluster = new SimCluster(world, swarm);
  let violation: string | undefined;
  let acknowledged = 0;
  try {
    const aftermath = await runUntilDisaster(cluster, swarm);
    acknowledged = aftermath.experience.acknowledged.size;
    const catalog = await world.time.complete(checkBucket(cluster, aftermath), stepMs);
    const client = await world.time.complete(connectWhenUp(cluster, 'new operator'), stepMs);
    const point = await world.time.complete(restore(cluster, client, catalog), stepMs);
    await world.time.complete(resume(cluster, client, { ...aftermath, point, swarm }), 4 * stepMs);
  } catch (caught) {
    violation = caught instanceof Violation ? caught.message : formatError(caught);
  }
  const { time, trace, reached } = world;
  const totals = { events: time.executedCount, virtualMs: time.now(), acknowledged };
  return { seed, swarm, violation, traceHash: trace.digest, ...totals, reached, tail: trace.tail };
}

/** The clocks agree, so that the times of a recovery point can be compared with those of the applications. */
function drawSwarm(random: SeededRandom): DisasterSwarm {
  const electsUncleanly = random.below(2) === 0;
  const hasTenant = random.below(2) === 0;
  const combined = 'broker,controller';
  const ordinary = drawClusterSwarm(random.fork('cluster'));
  const faults = [
    'kill',
    'kill-leader',
    'power',
    'pause',
    'cut-one-way',
    'restart',
    'slow-disk',
    'delay',
  ] as const;
  return {
    ...ordinary,
    electsUncleanly,
    disasterAfterMs: 500 + random.below(electsUncleanly || hasTenant ? 14_000 : 7_000),
    stateTopic: choose(random, ['highwater.schedules', 'clock.state']),
    backsUpLetters: random.below(2) === 0,
    hasTenant,
    ledgerAcks: choose(random, ['leader', 'all']),
    // After a truncation, a committed offset does not prove that the orders below it were handled.
    purges: !electsUncleanly && random.below(2) === 0,
    roles: electsUncleanly
      ? ['controller', 'broker', 'broker', 'broker']
      : [combined, combined, combined],
    faults: faults.filter(() => random.below(4) > 0),
    faultEveryMs: choose(random, [1_000, 3_000]) * (electsUncleanly ? 3 : 1),
    ...{ sessionMs: 600, heartbeatMs: 100, electionMs: 300, hasSkew: false, crashMode: 'prefix' },
    ...{
      bounds: undefined,
      compacted: undefined,
      slowFlushMs: undefined,
      repairAfterMs: undefined,
    },
    coordinators: { partitions: choose(random, [1, 2]), segmentBytes: 4_096 },
    tiering: { checkMs: 100, objectsPerPage: choose(random, [2, 8]), orphanGraceMs: 100 },
    settings: {
      'probation-ms': '300',
      'cleaner-check-ms': '300',
      'retention-check-ms': '300',
      'backup-interval-ms': choose(random, ['200', '500', '1500']),
      'backup-retention-ms': choose(random, ['500', '2000', '60000']),
    },
  };
}

async function runUntilDisaster(cluster: SimCluster, swarm: DisasterSwarm): Promise<Aftermath> {
  const { world, bucket } = cluster;
  const { time, random } = world;
  for (const node of cluster.nodes) node.start();
  const client = await time.complete(connectWhenUp(cluster, 'applications'), stepMs);
  await time.complete(createTopics(client, random.fork('topics')), stepMs);
  const features = new Features(world, swarm);
  await time.complete(features.create(client), stepMs);
  const applications = new Applications(cluster, client, swarm, random.fork('applications'));
  applications.startStages();
  applications.startInputs('old');
  features.start(client);
  await time.advance(500);
  await time.complete(client.admin.backups.create(), stepMs);
  const elections = new Elections(cluster);
  const faults = new ClusterFaults(cluster, undefined);
  const bucketRandom = random.fork('bucket');
  world.watch(elections);
  bucket.behavior = () => misbehave(bucketRandom);
  void faults.run();
  features.startTenant(client);
  if (swarm.electsUncleanly) void elections.electLaggards(client, random.fork('elections'));
  await time.advance(swarm.disasterAfterMs);
  world.note('disaster');
  applications.stop();
  features.stop();
  elections.stop();
  destroy(cluster);
  bucket.behavior = () => promptResponse;
  faults.heal();
  return { experience: applications.experience, elections, features };
}

/** One request in 50 is slow, fails, or fails and is applied later. */
function misbehave(random: SeededRandom): BucketBehavior {
  const respondsAfterMs = random.below(50) === 0 ? 400 : 2 + random.below(30);
  if (random.below(50) > 0)
    return { appliedAfterMs: random.below(respondsAfterMs), respondsAfterMs };
  const appliedAfterMs = random.below(2) === 0 ? undefined : respondsAfterMs + random.below(500);
  return { appliedAfterMs, respondsAfterMs, failure: 'unavailable' };
}

/** Checks that every listed point can be restored, and that the last one before a loss is held. */
async function checkBucket(cluster: SimCluster, { elections }: Aftermath): Promise<Catalog> {
  const { world } = cluster;
  await world.sleep(1_000);
  const catalog = (await openBucket(cluster).readCatalog())?.value;
  if (catalog === undefined)
    throw new Violation('rule keep-what-points-need', 'the bucket has no catalog');
  const { points } = catalog;
  if (points[0]?.sequence !== 1) world.reach('recovery point expired');
  for (const { sequence } of points) {
    const [problem] = (await verify(cluster, { sequence })).problems;
    if (problem !== undefined)
      throw new Violation(
        'rule keep-what-points-need',
        `point ${sequence} has a problem: ${problem}`,
      );
  }
  const lossMs = elections.unclean.find(({ isBackedUp }) => isBackedUp)?.atMs ?? Infinity;
  // A partial point may have the partition from before the election, in a gap.
  const isAfterLoss = ({ startedAtMs, gapCount }: PointEntry): boolean =>
    startedAtMs > lossMs && gapCount === undefined;
  const isHeld = points.some((point) => point.holdReason !== undefined && !isAfterLoss(point));
  if (points.every(({ gapCount }) => gapCount !== undefined))
    throw new Violation('rule keep-what-points-need', 'no complete point is listed');
  if (!isHeld && points.some(isAfterLoss))
    throw new Violation(
      'rule hold-point-before-loss',
      'no point from before the unclean election is held',
    );
  return catalog;
}

/** Restores the newest point, a held one, a partial one or any other. A third of the restores are interrupted once. */
async function restore(
  cluster: SimCluster,
  client: Client,
  { points }: Catalog,
): Promise<PointTimes> {
  const { world } = cluster;
  const random = world.random.fork('restore');
  const held = points.find(({ holdReason }) => holdReason !== undefined);
  const withTopics = points.filter(
    ({ sequence }) => sequence >= (points.find(({ isRequested }) => isRequested)?.sequence ?? 0),
  );
  const partial = withTopics.slice(0, -1).findLast(({ gapCount }) => gapCount !== undefined);
  const any = choose(random, withTopics);
  const chosen = [undefined, undefined, held, held, partial, partial, any][random.below(7)];
  const at: PointChoice | undefined = chosen && { sequence: chosen.sequence };
  if (random.below(3) === 0) {
    const interruption = new AbortController();
    const attempt = await prepareRestore(cluster, client, {
      at,
      isForced: true,
      signal: interruption.signal,
    });
    world.time.clock.after(random.below(600), () => interruption.abort());
    if ((await attempt.run().catch(() => undefined)) !== undefined)
      return timesOf(attempt.source.point);
    world.reach('restore resumed');
  }
  const prepared = await prepareRestore(cluster, client, { at, isForced: random.below(4) > 0 });
  const { gaps } = prepared.source.point.root;
  const missing = await prepared.run();
  if (missing > gaps.length)
    throw new Violation('rule restore-from-one-point', `the restore misses ${missing} things`);
  if (gaps.length > 0) world.reach('restored a partial point');
  if (chosen === undefined) world.reach('restored by takeover');
  else world.reach(chosen === held ? 'restored a held point' : 'restored an earlier point');
  return timesOf(prepared.source.point);
}

/** Checks each promise on the restored cluster, and again after new work. */
async function resume(cluster: SimCluster, client: Client, past: Past): Promise<void> {
  const { world } = cluster;
  const { experience, features, point } = past;
  const isLossless = !hadUncleanElection(past, 0);
  if (!isLossless) world.reach('restored after an unclean election');
  const oldJobs = await features.checkRestored(client, point, isLossless);
  const expected = new Set<string>();
  for (const { input, output } of stages)
    for (const value of [...(await readValues(client, input)), ...promisedInputs(past, input)])
      if (mayBeLost(past, output, value)) world.reach('output excused by an election');
      else expected.add(`${output} ${value}`);
  const applications = new Applications(cluster, client, past.swarm, world.random.fork('resumed'));
  const { acknowledged, handledMs, tokens } = applications.experience;
  applications.startStages();
  applications.startInputs('new');
  await features.resume(client, oldJobs, isLossless);
  for (const { input, output } of stages)
    for (const value of acknowledged.keys())
      if (value.startsWith(input)) expected.add(`${output} ${value}`);
  for (const deadlineMs = world.time.now() + resumeMs; expected.size > 0 || tokens.length === 0;) {
    if (world.time.now() > deadlineMs)
      throw new Violation(
        'rule restore-skips-no-work',
        `skipped: ${[...expected].slice(0, 5).join(', ')}`,
      );
    await world.sleep(1_000);
    for (const { output } of stages)
      for (const value of await readValues(client, output)) expected.delete(`${output} ${value}`);
  }
  applications.stop();
  if (handledMs.keys().some((key) => experience.handledMs.has(key))) world.reach('work repeated');
  const fallen = tokens.find((token) => experience.tokens.some((old) => old >= token));
  if (fallen !== undefined)
    throw new Violation(
      'rule restored-tokens-are-higher',
      `token ${fallen} is not above those of the lost cluster`,
    );
}

/** The inputs that were acknowledged before the point began, unless an election may have lost them. */
function promisedInputs(past: Past, topic: string): string[] {
  return [...past.experience.acknowledged].flatMap(([value, { sentMs, acknowledgedMs }]) => {
    const isPromised = value.startsWith(topic) && acknowledgedMs < past.point.progressMs;
    return isPromised && !hadUncleanElection(past, sentMs) ? value : [];
  });
}

/** Whether the cluster itself may have lost an output before the point was made. */
function mayBeLost(past: Past, topic: string, value: string): boolean {
  const { experience, elections, point, swarm } = past;
  if (hadUncleanElection(past, experience.handledMs.get(`${topic} ${value}`) ?? Infinity))
    return true;
  if (topic !== 'ledger' || swarm.ledgerAcks === 'all') return false;
  const acknowledgedIn = experience.ledgerEpochs.get(value) ?? Infinity;
  return elections.ledgerEpochs.some(
    ({ atMs, epoch }) => atMs <= point.completedAtMs && epoch > acknowledgedIn,
  );
}

function hadUncleanElection({ elections, point }: Past, sinceMs: number): boolean {
  return elections.unclean.some(({ atMs }) => atMs >= sinceMs && atMs <= point.completedAtMs);
}
