/**
 * Shows what each acks level guarantees when an isolated leader crashes. Then shows the limit of
 * semi-sync: if both replicas that hold a record lose their storage, the partition stays offline
 * until an operator accepts the loss.
 */
import { rm } from 'node:fs/promises';
import type { Acks } from '../../../client/index.ts';
import { partitionInfo, readReplica, until, waitForLeader } from '../../testing/cluster-view.ts';
import type { Lesson } from '../lesson.ts';
import type { LessonCluster } from '../lesson-cluster.ts';
import type { Stage } from '../stage.ts';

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
    const cluster = await stage.cluster({ controllers: 1, hasProxies: true });
    await crashIsolatedLeader(stage, cluster);
    await loseTwoReplicas(stage, cluster);
  },
};

/** Writes one record at each level to an isolated leader, then kills the leader. */
async function crashIsolatedLeader(
  { story, claims }: Stage,
  cluster: LessonCluster,
): Promise<void> {
  const { client, processes } = cluster;
  const placement = [1, 2, 3];
  await client.admin.createTopic({ name: topic, assignment: levels.map(() => placement) });
  const producer = cluster.producer();
  for (const partition of levels.keys()) await waitForLeader(client, { topic, partition }, 3);
  const before = levels.map((_, partition) => ({ topic, partition, value: 'before' }));
  await producer.sendBatch(before, { acks: 'all' });

  story.chapter(
    'Node 1 leads three partitions. It is isolated from the other nodes, but not from clients.',
  );
  story.step(`One record is sent to each partition, at acks=${levels.join(', acks=')}.`);
  processes.network.isolate(1, [2, 3, 4]);
  const sends = levels.map((acks, partition) =>
    producer.send({ topic, partition, value: 'alone' }, { acks }),
  );
  // Start the timeout after the first acknowledgement, so that a slow disk does not count against
  // it.
  await Promise.race(sends);
  const outcomes = await Promise.all(sends.map(outcomeAfterTimeout));
  levels.forEach((acks, index) => story.observe(`acks=${acks}: ${outcomes[index] ?? ''}`));
  story.explain(
    'acks=leader needs no other node. semi-sync needs 2 of the 3 replicas and all needs the whole ISR, so both wait for a follower that cannot be reached.',
  );

  story.chapter('Node 1 is killed with its unreplicated records. The network is restored.');
  await processes.node(1).kill('SIGKILL');
  processes.network.drop(1);
  processes.network.heal();
  for (const partition of levels.keys()) await waitForLeader(client, { topic, partition }, 2);
  await Promise.all(sends.slice(1));
  story.step(
    'The producer retried the two pending records on the new leader, which acknowledged them.',
  );
  cluster.node(1).start();
  for (const [partition, acks] of levels.entries()) {
    await waitForLeader(client, { topic, partition }, 3);
    const survives = acks !== 'leader';
    for (const nodeId of placement) {
      const found = await readValues(cluster, { topic, partition, nodeId }, survives ? 2 : 1);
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
  story.step(
    'Every replica was read back. The verdict compares its records with what was acknowledged.',
  );
}

/** The leader and the only follower that stored a record both lose their storage. */
async function loseTwoReplicas({ story, claims }: Stage, cluster: LessonCluster): Promise<void> {
  const { client, processes } = cluster;
  await client.admin.createTopic({ name: payments.topic, assignment: [[2, 3, 1]] });
  await waitForLeader(client, payments, 3);
  const producer = cluster.producer({ acks: 'semi-sync' });
  // Use `all`: at `semi-sync`, node 1 might be isolated before it has received this record.
  await producer.send({ ...payments, value: 'on all three' }, { acks: 'all' });

  story.chapter(
    'The limit of semi-sync: node 2 leads, node 1 is isolated, and a record is written.',
  );
  processes.network.isolate(1, [2, 3]);
  const receipt = await producer.send({ ...payments, value: 'on two' });
  const holders = [...receipt.storedBy].sort((a, b) => a - b);
  story.step(`Acknowledged once 2 of 3 replicas had stored it: nodes ${holders.join(' and ')}.`);
  story.step('Nodes 2 and 3 are killed, and their disks are wiped.');
  await Promise.all([2, 3].map((id) => processes.node(id).kill('SIGKILL')));
  for (const id of [2, 3]) {
    processes.network.drop(id);
    await rm(processes.node(id).data, { recursive: true, force: true });
  }
  processes.network.heal();
  for (const id of [2, 3]) processes.node(id).start();
  await Promise.all([2, 3].map((id) => processes.node(id).ready()));
  story.explain(
    'With two copies, semi-sync survives the loss of one replica. Here two replicas came back empty, so node 1 may be missing acknowledged records. The partition stays offline instead of serving an incomplete log.',
  );
  const leaderless = await staysWithoutLeader(cluster);
  const { waitingFor } = await partitionInfo(client, payments);
  story.observe(`${payments.topic}/0 has no leader: ${waitingFor}`);

  story.chapter('An operator previews an unclean election and accepts the loss.');
  const { candidates } = await client.admin.electLeader(payments, { unclean: true, dryRun: true });
  for (const { nodeId, storedEnd, suspect, reason } of candidates)
    story.observe(
      `highwater cluster elect ${payments.topic}/0 --dry-run: node ${nodeId}${suspect ? ', suspect' : ''}, stored end ${storedEnd}, ${reason}`,
    );
  await client.admin.electLeader(payments, { unclean: true, leader: 1 });
  await until(
    () => partitionInfo(client, payments),
    ({ leader }) => leader === 1,
    'node 1 leads',
  );
  const found = await readValues(cluster, { ...payments, nodeId: 1 }, 1);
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

/** Reads a replica's values, waiting briefly for it to have `count` records. */
async function readValues(
  { client }: LessonCluster,
  {
    nodeId,
    ...target
  }: { readonly topic: string; readonly partition: number; readonly nodeId: number },
  count: number,
): Promise<string[]> {
  const read = async () =>
    (await readReplica(client, target, nodeId)).map(({ value }) => value.toString());
  return until(read, (texts) => texts.length >= count, `${count} records`, 3_000).catch(read);
}
