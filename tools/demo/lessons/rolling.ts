/** Restarts every node in turn under load. Controlled shutdown ensures that no send fails. */

import { formatMs } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import { verifyReplicas } from './harness/probes.ts';

export const rollingLesson: Lesson = {
  takeaway:
    'A controlled shutdown transfers leadership instead of failing over. Restart one node at a time, and wait for a full ISR before the next.',
  async play(stage) {
    const { story, claims, recording } = stage;
    const cluster = await stage.cluster();
    await cluster.createTopic();
    await cluster.leader();
    const writer = cluster.writer({ everyMs: 5, series: 'acks=all' });
    await writer.waitForAcks(100);
    story.chapter('Three nodes are running. A producer sends every 5 ms at acks=all.');
    await writer.waitForAcks(100);
    story.explain(
      'On SIGTERM, a node asks the controller to transfer its partitions. The old leader stops appending, the successor catches up, and only then does leadership change, so no timeout is involved.',
    );
    const gaps: { label: string; value: number }[] = [];
    const pids = new Set<number>();
    for (const node of cluster.brokers) {
      story.chapter(`It is the turn of node ${node.id}.`);
      pids.add(node.pid);
      writer.takeLongestGapMs();
      await cluster.faults.shutDown(node.id);
      await cluster.faults.restart(node.id);
      await cluster.leader(3);
      await writer.waitForAcks(20);
      const gapMs = writer.takeLongestGapMs();
      gaps.push({ label: `restart of node ${node.id}`, value: gapMs });
      story.step(
        `All three replicas are in sync again. The longest time without an acknowledgement was ${formatMs(gapMs)}.`,
      );
      pids.add(node.pid);
    }
    await writer.stop();
    recording.bars('Longest time without an acknowledgement', 'ms', gaps);
    claims.equals('Every node was restarted once.', pids.size, 6);
    claims.equals('The producer saw {failed send}.', writer.failed, 0);
    await verifyReplicas(claims, cluster, { load: writer.history });
  },
};
