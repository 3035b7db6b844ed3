/**
 * Kills the leader under load. Shows how long writes stall, how the new leader is chosen, and that
 * every acknowledged record survives exactly once.
 */
import { until } from '../../testing/cluster-view.ts';
import { SteadyWriter } from '../../testing/steady-writer.ts';
import { waitForElection } from '../journal.ts';
import type { Lesson } from '../lesson.ts';
import { PartitionSampler } from '../partition-sampler.ts';
import { verifyReplicas } from '../probes.ts';

const maxGapMs = 2_500;

export const failoverLesson: Lesson = {
  takeaway:
    'Replicas fence the old leader before they report their logs, and the controller elects from those reports, so the new leader has every acknowledged record.',
  async play(stage) {
    const { story, claims, recording } = stage;
    const cluster = await stage.cluster();
    const { client, target } = cluster;
    await cluster.createTopic();
    const { leader } = await cluster.roles();
    const sampler = new PartitionSampler(cluster, recording);
    stage.onClose(() => sampler.stop());
    const writer = new SteadyWriter(client, { topic: target.topic, everyMs: 2 });
    stage.onClose(() => writer.stop());
    story.chapter('One partition has three replicas. A producer sends every 2 ms at acks=all.');
    await writer.waitForAcks(300);
    const before = await client.admin.describeTopic(target.topic);
    const epoch = before.partitions[0]?.leaderEpoch ?? 0;
    writer.takeLongestGapMs();

    story.chapter(`Node ${leader.id} leads in epoch ${epoch}. Its process is killed (SIGKILL).`);
    story.explain(
      'The kernel closes the connections, so the failure is detected immediately. The controller commits a new leader epoch with no leader. Each replica that applies it stops accepting records from the old leader, and reports its verified epoch and stored end offset. The highest report wins.',
    );
    recording.mark('fault', `node ${leader.id} killed`);
    await leader.kill('SIGKILL');
    await writer.waitForAcks(300);
    const gapMs = writer.takeLongestGapMs();
    const election = await waitForElection(client, target, epoch);
    story.step(`Acknowledgements resumed after ${gapMs.toFixed(0)} ms.`);
    for (const report of election.reports) {
      const result = report.node === election.leader ? ' It was elected.' : '';
      story.observe(
        `Node ${report.node} reported verified epoch ${report.epoch}, stored end ${report.end}.${result}`,
      );
    }

    story.chapter(`Node ${leader.id} restarts as a follower and catches up.`);
    leader.start();
    await until(
      () => cluster.leader(3),
      () => true,
      'all three are in sync again',
    );
    await writer.waitForAcks(100);
    await writer.stop();
    await sampler.stop();

    const { acknowledged } = await verifyReplicas(claims, cluster, { load: writer.history });
    story.step(`${acknowledged} records were acknowledged; every replica was read to its end.`);
    claims.equals('The producer saw {failed send}.', writer.failed, 0);
    claims.atMost('The longest wait between acknowledgements was {} ms.', gapMs, maxGapMs);
    claims.atLeast('The new leader took over in epoch {}.', election.epoch, epoch + 1);
    claims.equals(
      'The new leader had the best report: highest verified epoch, then longest stored log.',
      election.leader,
      election.best,
    );
  },
};
