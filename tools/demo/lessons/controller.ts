/**
 * Kills controllers. Shows that a standby takes over without losing metadata, that `acks=all`
 * writes continue without a quorum while metadata changes wait, and that records never reach a
 * controller.
 */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { until } from '../../testing/cluster-view.ts';
import type { SteadyWriter } from '../../testing/steady-writer.ts';
import { formatCount, formatMs } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';
import { Probes, verifyReplicas } from './harness/probes.ts';
import type { Stage } from './harness/stage.ts';

const controllers = [4, 5, 6];
/** The value of the first probe. */
const marker = 'probe 00000000 all';
const valueBytes = 8_000;

export const controllerLesson: Lesson = {
  takeaway:
    'Controllers elect leaders but never handle records. Without them, reads and acks=all writes continue, while metadata changes and acks=leader writes have to wait.',
  async play(stage) {
    const { story, claims } = stage;
    const cluster = await stage.cluster({ controllers: 3 });
    const { client, target } = cluster;
    await cluster.createTopic();
    await cluster.leader();
    const writer = cluster.writer({ everyMs: 10, valueBytes, series: 'acks=all' });
    const probes = new Probes(cluster);
    cluster.recorder.focus({ 'orders/0': '' });
    story.chapter(
      'Nodes 1 to 3 are brokers and 4 to 6 are controllers. A producer sends 0.8 MB/s at acks=all.',
    );
    await writer.waitForAcks(100);
    await probes.send(client, target, { acks: 'all' });

    const first = await killActive(stage, cluster, writer);
    await client.admin.createTopic({ name: 'second', replicationFactor: 3 });
    const topics = (await client.admin.listTopics()).map(({ name }) => name);
    const second = await loseMajority(stage, cluster, { writer, probes });

    story.chapter('The majority returns.');
    await cluster.faults.restart(first, second);
    // The client retries with the same request ID until a quorum is back, so this applies only
    // once.
    await client.admin.createTopic({ name: 'third' }, { timeoutMs: 20_000 });
    await writer.waitForAcks(50);
    await writer.stop();
    claims.equals('The standby took over with every topic.', topics.toSorted(), [
      target.topic,
      'second',
    ]);
    claims.equals('The producer saw {failed send}.', writer.failed, 0);
    await checkControllerTraffic(stage, cluster, writer.acknowledged * valueBytes);
    await verifyReplicas(claims, cluster, { load: writer.history, probes });
  },
};

async function killActive(
  { story, claims }: Stage,
  cluster: LessonCluster,
  writer: SteadyWriter,
): Promise<number> {
  const active = await cluster.activeController();
  story.chapter('The active controller crashes.');
  writer.takeLongestGapMs();
  await cluster.faults.kill(active);
  const next = await until(
    () => cluster.activeController(),
    (controller) => controller !== active,
    'a standby takes over',
  );
  await writer.waitForAcks(20);
  const gapMs = writer.takeLongestGapMs();
  story.step(
    `Controller ${next} has taken over. The longest gap between acknowledgements was ${formatMs(gapMs)}.`,
  );
  story.explain(
    'Standbys continuously replicate and apply the metadata log, so taking over only requires winning an election.',
  );
  claims.equals(
    'Another controller is active.',
    controllers.includes(next) && next !== active,
    true,
  );
  return active;
}

async function loseMajority(
  { story, claims }: Stage,
  cluster: LessonCluster,
  { writer, probes }: { readonly writer: SteadyWriter; readonly probes: Probes },
): Promise<number> {
  const { client, target } = cluster;
  const second = await cluster.activeController();
  story.chapter('Its successor crashes too, which leaves no majority.');
  await cluster.faults.kill(second);
  await writer.waitForAcks(200);
  // A new idempotent producer would need an id from the controllers first.
  const options = { acks: 'leader', timeoutMs: 600, idempotent: false } as const;
  const sendAtLeader = () => probes.send(client, target, options);
  await until(sendAtLeader, ({ text }) => text !== 'acknowledged', 'the lease ends');
  // A write in flight when the lease expired may have been written. The next one is rejected.
  const atLeader = await sendAtLeader();
  story.step(`A write at acks=leader ${atLeader.phrase}.`);
  const before = writer.acknowledged;
  await writer.waitForAcks(50);
  story.step(
    `Meanwhile, ${formatCount(writer.acknowledged - before)} more records are acknowledged at acks=all.`,
  );
  const created = await client.admin
    .createTopic({ name: 'never' }, { timeoutMs: 1_000 })
    .then(() => 'done')
    .catch((caught: unknown) => HighwaterError.from(caught).code);
  story.step(
    `An attempt to create a topic ${created === 'done' ? 'succeeds' : `fails with ${created}`}.`,
  );
  story.explain(
    'acks=all depends only on the ISR. acks=leader relies on a single node, so it needs a lease from a majority of the controllers. Metadata changes need that majority too.',
  );
  claims.atLeast(
    'Without controllers, the leader acknowledged {record} at acks=all.',
    writer.acknowledged - before,
    50,
  );
  claims.equals(
    'Without a lease, the leader refused a write at acks=leader.',
    atLeader.text,
    'LEASE_LOST, not-written',
  );
  claims.equals('No topic could be created without controllers.', created === 'done', false);
  return second;
}

/** Checks that records appear neither in the traffic to the controllers nor on their disks. */
async function checkControllerTraffic(
  { story, claims }: Stage,
  cluster: LessonCluster,
  payload: number,
): Promise<void> {
  const { network } = cluster.processes;
  await network.sync();
  let controlBytes = 0;
  for (const id of controllers)
    for (const { id: broker } of cluster.brokers) controlBytes += network.route(broker, id).bytes;
  const share = (100 * controlBytes) / payload;
  story.observe(
    `${(payload / 1e6).toFixed(1)} MB of records were written. Brokers sent ${(controlBytes / 1e3).toFixed(0)} KB to the controllers, including heartbeats.`,
  );
  const found = await Promise.all(
    controllers.map((id) => containsText(cluster.node(id).data, marker)),
  );
  claims.atMost('Traffic from brokers to controllers was {}% of the record bytes.', share, 10);
  claims.equals(
    'The marker record is on the disks of {controller}.',
    found.filter(Boolean).length,
    0,
  );
  const brokers = await Promise.all(cluster.brokers.map(({ data }) => containsText(data, marker)));
  claims.equals(
    'The marker record is on the disks of {broker}.',
    brokers.filter(Boolean).length,
    3,
  );
}

async function containsText(directory: string, text: string): Promise<boolean> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  for (const entry of entries.filter((item) => item.isFile())) {
    const bytes = await readFile(join(entry.parentPath, entry.name));
    if (bytes.includes(text)) return true;
  }
  return false;
}
