/**
 * Isolates the leader together with one client and writes to both sides. Shows the outcome of each
 * write, that the old leader is fenced, and that its unreplicated records are truncated.
 */
import { readReplica, until, waitForLeader } from '../../testing/cluster-view.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';
import { type ProbeResult, Probes } from './harness/probes.ts';
import type { Stage } from './harness/stage.ts';

const isolatedTimeoutMs = 4_000;

export const splitBrainLesson: Lesson = {
  takeaway:
    'Two nodes can both believe that they lead, but only one can complete an acks=all write, because the followers reject an old leader epoch.',
  async play(stage) {
    const { story } = stage;
    const cluster = await stage.cluster({ controllers: 1 });
    const { client, target, faults } = cluster;
    await cluster.createTopic();
    const old = await cluster.leader();
    const others = cluster.othersThan(old.id);
    const minority = await cluster.clientLimitedTo(old);
    const majority = await cluster.clientLimitedTo(...others.map((id) => cluster.node(id)));
    const [minorityProbes, majorityProbes] = [new Probes(cluster), new Probes(cluster)];
    const before = await majorityProbes.send(client, target, { acks: 'all' });
    await cluster.waitForFirstCommit(target);

    story.chapter(
      `Node ${old.id} leads a partition with one committed record. Then the network splits, and one client stays on its side.`,
    );
    story.explain(
      'Nodes 1, 2 and 3 are brokers. Node 4 is the controller: it elects leaders, and stores no records.',
    );
    await faults.isolate(old.id);
    const early = await minorityProbes.send(minority, target, {
      acks: 'leader',
      idempotent: false,
    });
    story.step(`On the isolated side, a write at acks=leader ${early.phrase}.`);
    story.explain(
      'The leader’s lease from the controller has not expired yet, and acks=leader needs no other node. This record can be lost.',
    );
    story.step(
      'The isolated client also sends a write at acks=all, which has to wait for the followers.',
    );
    const waiting = minorityProbes.send(minority, target, {
      acks: 'all',
      timeoutMs: isolatedTimeoutMs,
      idempotent: false,
    });
    const next = await until(
      () => waitForLeader(majority, target, 2),
      (leader) => leader !== old.id,
      'another leader',
    );
    story.observe(`Nodes ${old.id} and ${next} now both believe that they lead.`);
    const served = await majorityProbes.send(majority, target, { acks: 'all' });
    story.step(`On the majority’s side, a write at acks=all ${served.phrase}.`);
    const atAll = await waiting;
    story.step(`On the isolated side, the write at acks=all ${atAll.phrase}.`);
    const late = await minorityProbes.send(minority, target, {
      acks: 'leader',
      timeoutMs: 1_500,
      idempotent: false,
    });
    story.step(
      `The old leader’s lease has expired, so its next write at acks=leader ${late.phrase}.`,
    );
    story.explain(
      'Without the controller, the lease expires and acks=leader writes are rejected. acks=all writes cannot complete either: the old leader’s ISR still includes the other replicas, and they reject its epoch.',
    );

    story.chapter('The two sides meet again.');
    faults.healNetwork();
    await waitForLeader(client, target, 3);
    const results = { before, early, atAll, late, served };
    await checkClaims(stage, cluster, { old: old.id, next, results });
  },
};

interface Outcome {
  readonly old: number;
  readonly next: number;
  readonly results: Readonly<Record<'before' | 'early' | 'atAll' | 'late' | 'served', ProbeResult>>;
}

async function checkClaims(
  { story, claims, recording }: Stage,
  cluster: LessonCluster,
  { old, next, results }: Outcome,
): Promise<void> {
  const { client, target } = cluster;
  const log = cluster.node(old).log.join('');
  const epochs = [results.early.receipt?.leaderEpoch, results.served.receipt?.leaderEpoch];
  let nodesWithLostRecord = 0;
  for (const { id } of cluster.brokers) {
    const found = await readReplica(client, target, id);
    const texts = found.map(({ value }) => value.toString());
    // The majority side wrote `00000000 all` before the isolation and `00000001 all` during it.
    nodesWithLostRecord += texts.some((text) => text.endsWith(' leader')) ? 1 : 0;
    claims.equals(`Node ${id} holds exactly the two records acknowledged at acks=all.`, texts, [
      'probe 00000000 all',
      'probe 00000001 all',
    ]);
  }
  story.step(
    `Every replica is read back. The record that the isolated leader acknowledged at acks=leader is on ${nodesWithLostRecord || 'none'} of them. That is the risk of this level.`,
  );
  recording.bars('Time until each write completed or failed', 'ms', [
    { label: 'isolated, acks=leader, lease held', value: results.early.latencyMs },
    { label: 'isolated, acks=all', value: results.atAll.latencyMs },
    { label: 'isolated, acks=leader, no lease', value: results.late.latencyMs },
    { label: 'majority, acks=all', value: results.served.latencyMs },
  ]);
  claims.equals(
    'Before the isolation, a write at acks=all was acknowledged.',
    results.before.text,
    'acknowledged',
  );
  claims.equals(
    'While its lease lasted, the isolated leader acknowledged a write at acks=leader.',
    results.early.text,
    'acknowledged',
  );
  claims.equals('That record was lost: no replica has it.', nodesWithLostRecord, 0);
  claims.equals(
    'On the isolated leader, a write at acks=all failed, and the producer was told that it may have been written.',
    results.atAll.text.split(', ')[1] ?? '',
    'maybe-written',
  );
  claims.equals(
    'After its lease expired, the isolated leader refused a write at acks=leader.',
    results.late.text,
    'LEASE_LOST, not-written',
  );
  claims.equals(
    'The majority acknowledged a write at acks=all.',
    results.served.text,
    'acknowledged',
  );
  claims.equals('Another node leads.', next !== old, true);
  claims.equals('The new leader has a later epoch.', (epochs[1] ?? 0) > (epochs[0] ?? 0), true);
  claims.equals('The old leader logged that it stepped down.', log.includes('stepped-down'), true);
  claims.equals(
    'The old leader logged that it truncated its log.',
    log.includes('"truncated"'),
    true,
  );
}
