/**
 * Kills, freezes or isolates the leader under load. Shows how long writes stall and why, how the
 * new leader is chosen, and which acknowledged records survive.
 */
import type { Acks } from '../../../client/index.ts';
import type { Election } from '../../console/lesson-messages.ts';
import type { SteadyWriter } from '../../testing/steady-writer.ts';
import { compareCandidates } from '../recorder/sentences.ts';
import { formatCount, formatList, formatMs, formatRecords } from '../recorder/wording.ts';
import type { Faults } from './harness/faults.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';
import { verifyReplicas } from './harness/probes.ts';
import type { Stage } from './harness/stage.ts';

const partition = 'orders/0';
/** The longest stall once the failure has been detected. */
const maxRecoveryMs = 2_500;

interface Failure {
  readonly chapter: string;
  readonly explanation: string;
  inject(faults: Faults, leader: number): Promise<void> | void;
  repair(faults: Faults, leader: number): Promise<void> | void;
}

const failures: Readonly<Record<'crash' | 'freeze' | 'isolation', Failure>> = {
  crash: {
    chapter: 'The leader crashes.',
    explanation:
      'The kernel closes the connections of a dead process, so the controller need not wait for the session timeout.',
    inject: (faults, leader) => faults.kill(leader),
    repair: (faults, leader) => faults.restart(leader),
  },
  freeze: {
    chapter: 'The leader hangs.',
    explanation:
      'A frozen process looks like a slow one, so the controller must wait for the session timeout.',
    inject: (faults, leader) => faults.freeze(leader),
    repair: (faults, leader) => faults.resume(leader),
  },
  isolation: {
    chapter: 'The leader is cut off from the other nodes.',
    explanation:
      'The controller must wait for the session timeout. Meanwhile the leader keeps appending records that no follower will ever get.',
    inject: (faults, leader) => faults.isolate(leader),
    repair: (faults) => faults.healNetwork(),
  },
};

export const failoverLesson: Lesson = {
  takeaway(recording) {
    const lost = recording.find('audit').flatMap((audit) => audit.lost).length;
    return lost === 0
      ? 'Replicas fence the old leader before they report their logs, and the controller elects from those reports. The new leader therefore has every record that was acknowledged at acks=all or semi-sync.'
      : `This failover lost ${formatRecords(lost)} that had been acknowledged. At acks=leader, the old leader acknowledged writes that the new leader never got. Use acks=all or semi-sync for records that must survive.`;
  },
  async play(stage) {
    const { story, claims, recording, choices } = stage;
    const acks = choices['acks'] as Acks;
    const failure = failures[choices['failure'] as keyof typeof failures];
    const sessionMs = Number(choices['session-ms']);
    const cluster = await stage.cluster({
      settings: { 'session-ms': String(sessionMs) },
    });
    // The leader is not the active controller, so the fault needs only one kind of election.
    const controller = await cluster.activeController();
    const replicas = [...cluster.othersThan(controller), controller];
    await cluster.client.admin.createTopic({ name: cluster.target.topic, assignment: [replicas] });
    const { id: leader } = await cluster.leader();
    const writer = cluster.writer({ acks, everyMs: 2, series: `acks=${acks}` });
    // The first writes are slow, because they open connections and warm up the processes.
    await writer.waitForAcks(300);
    story.chapter(
      `Node ${leader} leads a partition with three replicas. A producer sends every 2 ms at acks=${acks}.`,
    );
    await writer.waitForAcks(400);
    writer.takeLongestGapMs();

    story.chapter(failure.chapter);
    story.explain(failure.explanation);
    await failure.inject(cluster.faults, leader);
    const election = await waitForElection(cluster);
    await writer.waitForAcks(300);
    const gapMs = writer.takeLongestGapMs();
    story.observe(
      `The producer went ${formatMs(gapMs)} without an acknowledgement. ${describePhases(cluster)}`,
    );
    if (acks === 'leader' && failure === failures.isolation)
      story.explain(
        'The stall is shorter than the failover because the old leader kept acknowledging writes until its lease expired. No follower has those records.',
      );

    story.chapter('The old leader returns as a follower, and catches up.');
    await failure.repair(cluster.faults, leader);
    await cluster.leader(3);
    await writer.waitForAcks(100);
    await writer.stop();

    recording.figure('Stall', formatMs(gapMs));
    await checkRecords(stage, cluster, writer);
    claims.atMost(
      'The longest gap between acknowledgements was {} ms.',
      gapMs,
      maxRecoveryMs + (failure === failures.crash ? 0 : sessionMs),
    );
    claims.atLeast('The new leader took over in epoch {}.', election.leaderEpoch, 2);
    checkWinner(stage, election);
  },
};

/** The controller may decide on a single report, and then there is nothing to compare. */
function checkWinner({ claims }: Stage, { leader, candidates }: Election): void {
  if (candidates.length < 2) return;
  const winner = candidates.find(({ node }) => node === leader);
  claims.equals(
    `Of the ${candidates.length} reports that the controller counted, none beat the new leader’s by verified epoch and then by log length.`,
    winner !== undefined && candidates.every((rival) => compareCandidates(winner, rival) <= 0),
    true,
  );
}

async function waitForElection(cluster: LessonCluster): Promise<Election> {
  const elections = () => cluster.recorder.find('election', partition);
  await cluster.waitUntil('the election', () => elections().length > 0);
  return elections()[0] as Election;
}

function describePhases({ recorder }: LessonCluster): string {
  const [failover] = recorder.failovers();
  if (failover === undefined) return '';
  const parts = failover.phases.map(({ name, endMs }, index) => {
    const startMs = failover.phases[index - 1]?.endMs ?? failover.atMs;
    return `${formatMs(endMs - startMs)} ${name.toLowerCase()}`;
  });
  return `The failover spent ${formatList(parts)}.`;
}

async function checkRecords(
  { story, claims, recording, choices }: Stage,
  cluster: LessonCluster,
  writer: SteadyWriter,
): Promise<void> {
  await cluster.audit();
  const lost = cluster.recorder.find('audit', partition).flatMap((audit) => audit.lost);
  const total = formatCount(writer.acknowledged);
  story.step(
    lost.length === 0
      ? `The log is read back. It has all ${total} acknowledged records.`
      : `The log is read back. It lacks ${formatCount(lost.length)} of the ${total} acknowledged records.`,
  );
  recording.figure('Lost', lost.length);
  recording.figure('Failed sends', writer.failed);
  if (choices['acks'] !== 'leader') {
    await verifyReplicas(claims, cluster, { load: writer.history });
    claims.equals('The producer saw {failed send}.', writer.failed, 0);
    return;
  }
  // A follower whose report came late may have had more, so only the winner's report is a promise.
  const { leader, candidates } = await waitForElection(cluster);
  const reportedEnd = candidates.find(({ node }) => node === leader)?.storedEnd ?? Infinity;
  claims.equals(
    `Every record below offset ${formatCount(reportedEnd)}, where the new leader’s log ended, survived.`,
    lost.filter(({ offset }) => (offset ?? 0) < reportedEnd).length,
    0,
  );
  if (choices['failure'] === 'isolation')
    claims.atLeast('The isolated leader acknowledged {record} that the log lost.', lost.length, 1);
  story.explain(
    'At acks=leader, a record is at risk from its acknowledgement until a follower has it. That moment is so short that a crash often loses nothing. An isolated leader stretches it until its lease expires.',
  );
}
