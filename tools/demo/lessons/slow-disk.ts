/**
 * Slows down a follower's disk. The follower keeps up well enough to stay in the ISR, so every
 * write at `acks=all` waits for it, until the controller marks it as degraded.
 */

import type { Acks } from '../../../client/index.ts';
import { median } from '../../lib/report/figures.ts';
import { partitionInfo, waitForLeader } from '../../testing/cluster-view.ts';
import { formatMs } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import { verifyReplicas } from './harness/probes.ts';

const flushDelayMs = 400;
const degradeAfterMs = 3_000;
const settings = { 'degrade-after-ms': String(degradeAfterMs), 'probation-ms': '1000' };

export const slowDiskLesson: Lesson = {
  takeaway:
    'acks=all is as slow as the slowest disk in the ISR, and a disk can be slow without ever falling far enough behind to leave. The controller compares the disks and routes around the outlier. Semi-sync needs only the faster follower.',
  async play(stage) {
    const { story, claims, recording, choices } = stage;
    const acks = choices['acks'] as Acks;
    const cluster = await stage.cluster({ controllers: 1, settings });
    const { client, target, faults } = cluster;
    await cluster.createTopic();
    const { id: leader } = await cluster.leader();
    const [slow = 0] = cluster.othersThan(leader);
    const latencies: number[] = [];
    const writer = cluster.writer({
      acks,
      everyMs: 10,
      series: `acks=${acks}`,
      onAcknowledged: (ms) => latencies.push(ms),
    });
    await writer.waitForAcks(50);
    const measure = async (during: () => Promise<unknown>): Promise<number> => {
      latencies.length = 0;
      await during();
      return median(latencies);
    };

    story.chapter(
      `Node ${leader} leads a partition with three replicas. A producer sends every 10 ms at acks=${acks}.`,
    );
    const healthyMs = await measure(() => writer.waitForAcks(100));
    story.observe(`With three healthy disks, the median write takes ${formatMs(healthyMs)}.`);

    story.chapter('The disk of a follower becomes slow.');
    story.explain(
      `The follower still receives every record at once, but stores it late. That is far too little lag to leave the ISR. The controller acts once a disk has been much slower than the others for ${formatMs(degradeAfterMs)} (degrade-after-ms, which is 10 s by default).`,
    );
    faults.slowDisk(slow, flushDelayMs);
    const slowMs = await measure(() => waitForLeader(client, target, 2));
    const { isr } = await partitionInfo(client, target);
    story.observe(`While the slow disk was in the ISR, the median write took ${formatMs(slowMs)}.`);
    await writer.waitForAcks(100);
    const routedMs = await measure(() => writer.waitForAcks(100));
    story.observe(
      `The disk is still slow, but no write waits for it. The median is ${formatMs(routedMs)}.`,
    );

    story.chapter('The disk recovers. After a probation, its replica rejoins the ISR.');
    faults.healDisk(slow);
    await waitForLeader(client, target, 3);
    await writer.waitForAcks(50);
    await writer.stop();

    recording.figure('Healthy', formatMs(healthyMs));
    recording.figure('Slow disk in the ISR', formatMs(slowMs));
    recording.figure('Routed around', formatMs(routedMs));
    const whileSlow = 'With the slow disk in the ISR, the median write took {} ms.';
    if (acks === 'all') claims.atLeast(whileSlow, slowMs, flushDelayMs);
    else claims.atMost(whileSlow, slowMs, flushDelayMs / 2);
    claims.equals('The replica with the slow disk left the ISR.', !isr.includes(slow), true);
    claims.atMost('After that, the median write took {} ms.', routedMs, flushDelayMs / 2);
    claims.equals('The producer saw {failed send}.', writer.failed, 0);
    await verifyReplicas(claims, cluster, { load: writer.history });
  },
};
