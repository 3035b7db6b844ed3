/** Three instances of a schedule with different clocks. The active one keeps being killed or paused during an occurrence. */
import { ok } from 'node:assert';
import { openClient } from '../../../client/client.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { auditSchedule, everySecond } from '../../support/schedule-audit.ts';
import { connectClient, createCluster } from './setup.ts';

const rounds = 8;
/** About as long as an occurrence's transaction takes. */
const commitMs = 14;

export async function simulateScheduleFaults(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const {
    world: { time },
    cluster,
  } = createCluster(['broker,controller'], {
    heartbeatMs: 250,
    coordinators: { partitions: 1, segmentBytes: 65_536 },
  });
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const auditor = await run(connectClient(cluster));
  await run(auditor.admin.createTopic({ name: everySecond.topic, partitions: 1 }));
  let started = 0;
  const start = async () => {
    const name = `instance-${started++}`;
    const runtime = cluster.clientRuntime(name, { wallSkewMs: random.below(4_000) - 2_000 });
    const client = await openClient(runtime, { brokers: cluster.addresses });
    return {
      name,
      clock: runtime.clock,
      client,
      schedule: await client.schedule('beat', everySecond),
    };
  };
  const instances = await run(Promise.all([start(), start(), start()]));
  for (let round = 0; round < rounds; round++) {
    await time.runUntil(() => instances.some(({ schedule }) => schedule.isActive), 10_000);
    const active = instances.find(({ schedule }) => schedule.isActive);
    ok(active !== undefined, 'no instance has taken over');
    await time.advance(1_000 - (active.clock.wall() % 1_000) + random.below(commitMs));
    const fault = random.below(5);
    if (fault < 2) {
      active.clock.pause();
      await time.advance(500 + random.below(2_500));
      active.clock.resume();
      continue;
    }
    if (fault < 4) cluster.crashClient(active.name);
    else await run(active.client.close());
    instances[instances.indexOf(active)] = await run(start());
  }
  await time.advance(3_000);
  const occurrences = await run(auditSchedule(auditor));
  ok(
    occurrences.length >= rounds && (occurrences.at(-1) ?? 0) > time.clock.wall() - 3_500,
    'rule skip-only-late-occurrences: the occurrences have stopped',
  );
}
