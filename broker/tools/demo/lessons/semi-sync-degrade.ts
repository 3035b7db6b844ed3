/**
 * Shows the two `semi.sync.on.timeout` policies. A write either fails or degrades to `acks=leader`.
 * Degraded writes are flagged in their receipts, and semi-sync resumes when the followers return.
 */

import type { Acks } from '../../../../client/index.ts';
import { until, waitForLeader } from '../../../testing/cluster-view.ts';
import type { ProcessNode } from '../../../testing/process-node.ts';
import type { Lesson } from '../lesson.ts';
import { type ProbeResult, Probes } from '../probes.ts';
import { formatMs, formatNodes } from '../sentences.ts';
import type { Stage } from '../stage.ts';

const strict = { topic: 'strict', partition: 0 } as const;
const degradedGauge = 'highwater_partitions_semi_sync_degraded';
const recovery = 'semi-sync-recovered';
const acks = 'semi-sync' satisfies Acks;

export const semiSyncDegradeLesson: Lesson = {
  takeaway:
    'Degrading trades durability for availability. Every degraded write is flagged in its receipt, so the application always knows which guarantee it got.',
  async play(stage) {
    const { story, choices } = stage;
    const timeoutMs = Number(choices['timeout-ms']);
    const cluster = await stage.cluster({ controllers: 1, hasProxies: true });
    const { client, target, faults } = cluster;
    const settings = { 'semi.sync.timeout.ms': timeoutMs };
    await cluster.createTopic({ ...settings, 'semi.sync.on.timeout': 'degrade' });
    const leader = await cluster.leader();
    const followers = cluster.othersThan(leader.id);
    await client.admin.createTopic({
      name: strict.topic,
      assignment: [[leader.id, ...followers]],
      config: settings,
    });
    await waitForLeader(client, strict, 3);
    const [probes, strictProbes] = [new Probes(cluster), new Probes(cluster)];
    const send = () => probes.send(client, target, { acks });
    const sendUntilNotDegraded = () =>
      until(
        send,
        ({ receipt }) => receipt?.isDegraded === false,
        'a semi-sync write that is not degraded',
      );
    cluster.recorder.focus({
      'orders/0': 'degrades on a timeout',
      'strict/0': 'fails on a timeout',
    });

    story.chapter(
      'Two topics have three replicas. On a timeout, "orders" degrades and "strict" fails (the default).',
    );
    // The first write also waits for the controller to commit the semi-sync set.
    await sendUntilNotDegraded();
    const normal = await send();
    await strictProbes.send(client, strict, { acks });
    story.step(`A write at acks=semi-sync ${describe(normal)}.`);

    story.chapter('The leader loses both followers.');
    faults.blockReplication(leader.id, followers);
    const degraded = await send();
    story.observe(`A write to "orders" ${describe(degraded)}.`);
    const gauge = await leader.metric(degradedGauge);
    const next = await send();
    story.step(`The next write does not wait for the timeout. It ${describe(next)}.`);
    const failed = await strictProbes.send(client, strict, { acks, timeoutMs: timeoutMs + 700 });
    story.observe(`A write to "strict" ${describe(failed)}.`);
    story.explain(
      'The failed write to "strict" may still be stored, and its error says so. MySQL’s semi-sync also degrades on a timeout, but without notifying clients. Here every receipt is flagged, the node logs an event, and a gauge rises.',
    );

    story.chapter('The followers return.');
    faults.healNetwork();
    await waitForLeader(client, target, 3);
    const recovered = await sendUntilNotDegraded();
    story.step(`A write to "orders" ${describe(recovered)}.`);
    await checkClaims(stage, leader, { normal, degraded, next, failed, recovered }, gauge);
  },
};

function describe({ phrase, receipt, latencyMs }: ProbeResult): string {
  if (receipt === undefined) return phrase;
  const flag = receipt.isDegraded ? ', and flagged as degraded' : '';
  return `is acknowledged after ${formatMs(latencyMs)}, stored by ${formatNodes(receipt.storedBy)}${flag}`;
}

type Results = Record<'normal' | 'degraded' | 'next' | 'failed' | 'recovered', ProbeResult>;

async function checkClaims(
  { claims, recording, choices }: Stage,
  leader: ProcessNode,
  { normal, degraded, next, failed, recovered }: Results,
  gauge: number | undefined,
): Promise<void> {
  // The receipt may arrive before the log line does.
  const log = () => Promise.resolve(leader.log.join(''));
  const events = await until(
    log,
    (text) => text.includes(recovery),
    'the leader to log that semi-sync has resumed',
  );
  recording.figure('First degraded write', formatMs(degraded.latencyMs));
  recording.figure('Next write', formatMs(next.latencyMs));
  recording.bars('Time until each write was acknowledged', 'ms', [
    { label: 'healthy', value: normal.latencyMs },
    { label: 'first without followers', value: degraded.latencyMs },
    { label: 'next without followers', value: next.latencyMs },
    { label: 'recovered', value: recovered.latencyMs },
  ]);
  const gaugeAfter = await leader.metric(degradedGauge);
  claims.equals(
    'With healthy followers, the write was not degraded.',
    normal.receipt?.isDegraded ?? true,
    false,
  );
  claims.equals(
    'With the followers cut off, the write was degraded.',
    degraded.receipt?.isDegraded ?? false,
    true,
  );
  claims.equals('Only the leader stored the degraded write.', degraded.receipt?.storedBy ?? [], [
    leader.id,
  ]);
  claims.atLeast(
    'The leader waited {} ms before degrading.',
    degraded.latencyMs,
    Number(choices['timeout-ms']) - 50,
  );
  claims.equals('The next write is degraded too.', next.receipt?.isDegraded ?? false, true);
  claims.equals(
    `The gauge ${degradedGauge} was 1 during the fault and 0 after it.`,
    [gauge ?? -1, gaugeAfter ?? -1],
    [1, 0],
  );
  claims.equals(
    'The write to "strict" failed, and the producer was told that it may have been written.',
    failed.text.split(', ')[1] ?? '',
    'maybe-written',
  );
  claims.atLeast(
    'After recovery, a write was stored by {replica}.',
    recovered.receipt?.storedBy.length ?? 0,
    2,
  );
  claims.equals(
    'The leader logged the degradation and the recovery.',
    [events.includes('semi-sync-degraded'), events.includes(recovery)],
    [true, true],
  );
}
