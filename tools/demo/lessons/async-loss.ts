/**
 * Shows what each acks level guarantees when an isolated leader crashes. Then shows the limit of
 * semi-sync: if both replicas that hold a record lose their storage, the partition stays offline
 * until an operator accepts the loss.
 */
import type { Acks } from '../../../client/index.ts';
import type { TopicPartition } from '../../../proto/model/ids.ts';
import { partitionInfo, until, waitForLeader } from '../../testing/cluster-view.ts';
import { formatNodes } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';
import type { Stage } from './harness/stage.ts';

/** Partition 0 is written at `leader`, and so on. */
const levels = ['leader', 'semi-sync', 'all'] as const satisfies readonly Acks[];
const topic = 'orders';
const payments = { topic: 'payments', partition: 0 } as const;
const ackTimeoutMs = 700;
const leaderlessMs = 2_500;

export const asyncLossLesson: Lesson = {
  takeaway:
    'An acks=leader record can be lost with the leader alone. A semi-sync record is lost only if all the replicas that stored it lose their data, and then the partition waits for an operator instead of hiding the loss.',
  async play(stage) {
    const cluster = await stage.cluster({ controllers: 1 });
    await crashIsolatedLeader(stage, cluster);
    await loseTwoReplicas(stage, cluster);
  },
};

/** Writes one record at each level to an isolated leader, then kills the leader. */
async function crashIsolatedLeader(
  { story, claims }: Stage,
  cluster: LessonCluster,
): Promise<void> {
  const { client, faults } = cluster;
  const placement = [1, 2, 3];
  await client.admin.createTopic({ name: topic, assignment: levels.map(() => placement) });
  const producer = cluster.producer();
  for (const partition of levels.keys()) await waitForLeader(client, { topic, partition }, 3);
  await Promise.all(
    levels.map((_, partition) =>
      cluster.send(producer, { topic, partition, value: 'before' }, 'all'),
    ),
  );
  for (const partition of levels.keys()) await cluster.waitForFirstCommit({ topic, partition });
  cluster.recorder.focus(
    Object.fromEntries(levels.map((acks, partition) => [`${topic}/${partition}`, `acks=${acks}`])),
  );

  story.chapter(
    'Node 1 leads three partitions, each with one committed record. Then it is cut off from the other nodes.',
  );
  await faults.isolate(1);
  story.step('One record is sent to each partition, each at a different acks level.');
  const sends = levels.map((acks, partition) =>
    cluster.send(producer, { topic, partition, value: 'alone' }, acks),
  );
  // Start the timeout after the first acknowledgement, so that a slow disk does not count against
  // it.
  await Promise.race(sends);
  const outcomes = await Promise.all(sends.map(outcomeAfterTimeout));
  levels.forEach((acks, index) =>
    story.observe(`The write at acks=${acks} is ${outcomes[index] ?? ''}.`),
  );
  story.explain(
    'acks=leader needs no other node. semi-sync needs 2 of the 3 replicas and all needs the whole ISR, so both wait for a follower that cannot be reached.',
  );

  story.chapter('The leader crashes with its unreplicated records.');
  await faults.kill(1);
  faults.healNetwork();
  for (const partition of levels.keys()) await waitForLeader(client, { topic, partition }, 2);
  await Promise.all(sends.slice(1));
  story.step(
    'The producer retried the two pending records on the new leader, which acknowledged them. It has no reason to retry the record that node 1 had acknowledged.',
  );
  await faults.restart(1);
  for (const [partition, acks] of levels.entries()) {
    await waitForLeader(client, { topic, partition }, 3);
    const survives = acks !== 'leader';
    for (const nodeId of placement) {
      const found = await readValues(cluster, { topic, partition }, nodeId);
      claims.equals(
        `Node ${nodeId} ${survives ? 'has' : 'lost'} the record written at acks=${acks}.`,
        found,
        survives ? ['before', 'alone'] : ['before'],
      );
    }
  }
  claims.equals(
    'Before the crash, the write at acks=leader was {}.',
    outcomes[0] ?? '',
    'acknowledged',
  );
  claims.equals(
    'Before the crash, the write at acks=semi-sync was {}.',
    outcomes[1] ?? '',
    'pending',
  );
  claims.equals('Before the crash, the write at acks=all was {}.', outcomes[2] ?? '', 'pending');
  await cluster.audit();
  story.step('Every replica is read back, and compared with what was acknowledged.');
}

/** The leader and the only follower that stored a record both lose their storage. */
async function loseTwoReplicas({ story, claims }: Stage, cluster: LessonCluster): Promise<void> {
  const { client, faults } = cluster;
  await client.admin.createTopic({ name: payments.topic, assignment: [[2, 3, 1]] });
  await waitForLeader(client, payments, 3);
  const producer = cluster.producer();
  // Use `all`: at `semi-sync`, node 1 might be isolated before it has received this record.
  await cluster.send(producer, { ...payments, value: 'on all three' }, 'all');
  await cluster.waitForFirstCommit(payments);
  cluster.recorder.focus({ 'payments/0': 'acks=semi-sync' });

  story.chapter(
    'The limit of semi-sync: node 2 leads a new partition, and only one follower is within its reach.',
  );
  await faults.isolate(1, [2, 3]);
  const receipt = await cluster.send(producer, { ...payments, value: 'on two' }, 'semi-sync');
  const holders = [...receipt.storedBy].sort((a, b) => a - b);
  story.step(
    `A record is acknowledged at acks=semi-sync once ${formatNodes(holders)} have stored it.`,
  );
  await faults.kill(2, 3);
  await faults.wipe(2, 3);
  faults.healNetwork();
  await faults.restart(2, 3);
  story.explain(
    'With two copies, semi-sync survives the loss of one replica. Here two replicas came back empty, so node 1 may be missing acknowledged records. The partition stays offline instead of serving an incomplete log.',
  );
  const leaderless = await staysWithoutLeader(cluster);
  const { waitingFor } = await partitionInfo(client, payments);
  if (leaderless) story.observe('All three nodes are up, but the partition still has no leader.');

  story.chapter(
    `An operator previews an unclean election with "highwater cluster elect ${payments.topic}/0 --dry-run", and accepts the loss.`,
  );
  const { candidates } = await client.admin.electLeader(payments, { unclean: true, dryRun: true });
  for (const { nodeId, storedEnd, reason } of candidates)
    story.observe(
      `The log of node ${nodeId} ends at offset ${storedEnd}. The preview notes: "${reason}".`,
    );
  await client.admin.electLeader(payments, { unclean: true, leader: 1 });
  await until(
    () => partitionInfo(client, payments),
    ({ leader }) => leader === 1,
    'node 1 leads',
  );
  const found = await readValues(cluster, payments, 1);
  claims.equals('Nodes 2 and 3 stored the semi-sync record.', holders, [2, 3]);
  claims.equals('The partition waited for the operator.', leaderless, true);
  claims.equals('The partition reported what it was waiting for.', waitingFor !== '', true);
  claims.equals(
    'The dry run lists node 1 and its stored end.',
    candidates.some(({ nodeId, storedEnd }) => nodeId === 1 && storedEnd === 1n),
    true,
  );
  claims.equals('Only the record on all three replicas survived the unclean election.', found, [
    'on all three',
  ]);
}

function outcomeAfterTimeout(send: Promise<unknown>): Promise<string> {
  return Promise.race([
    send.then(() => 'acknowledged'),
    new Promise<string>((resolve) => setTimeout(() => resolve('pending'), ackTimeoutMs)),
  ]);
}

/** True if the partition stays leaderless for several times the length of a normal election. */
async function staysWithoutLeader({ client }: LessonCluster): Promise<boolean> {
  const deadline = performance.now() + leaderlessMs;
  while (performance.now() < deadline) {
    const { leader } = await partitionInfo(client, payments);
    if (leader !== undefined) return false;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  return true;
}

async function readValues(
  cluster: LessonCluster,
  target: TopicPartition,
  node: number,
): Promise<string[]> {
  return (await cluster.readCaughtUp(target, node)).map(({ value }) => value.toString());
}
