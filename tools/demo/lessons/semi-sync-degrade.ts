/**
 * Shows the two `semi.sync.on.timeout` policies. A write either fails or falls back to `acks=leader`.
 * A fallback is flagged in the receipt, and semi-sync resumes when the followers return.
 */

import type { Acks } from '../../../client/index.ts';
import { until, waitForLeader } from '../../testing/cluster-view.ts';
import type { ProcessNode } from '../../testing/process-node.ts';
import { formatMs, formatNodes } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import { type ProbeResult, Probes } from './harness/probes.ts';
import type { Stage } from './harness/stage.ts';

const strict = { topic: 'strict', partition: 0 } as const;
const fallbackGauge = 'highwater_partitions_semi_sync_degraded';
const recovery = 'semi-sync-recovered';
const acks = 'semi-sync' satisfies Acks;

export const semiSyncFallbackLesson: Lesson = {
  takeaway:
    'Falling back trades durability for availability. Every write that falls back is flagged in its receipt, so the application always knows which guarantee it got.',
  async play(stage) {
    const { story, choices } = stage;
    const timeoutMs = Number(choices['timeout-ms']);
    const cluster = await stage.cluster({ controllers: 1 });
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
    const sendUntilReplicated = () =>
      until(
        send,
        ({ receipt }) => receipt?.isFallback === false,
        'a semi-sync write that does not fall back',
      );
    cluster.recorder.focus({
      'orders/0': 'falls back on a timeout',
      'strict/0': 'fails on a timeout',
    });

    story.chapter(
      'Two topics have three replicas. On a timeout, "orders" falls back and "strict" fails (the default).',
    );
    // The first write also waits for the controller to commit the semi-sync set.
    await sendUntilReplicated();
    const normal = await send();
    await strictProbes.send(client, strict, { acks });
    story.step(`A write at acks=semi-sync ${describe(normal)}.`);

    story.chapter('The leader loses both followers.');
    await faults.blockReplication(leader.id, followers);
    const fallback = await send();
    story.observe(`A write to "orders" ${describe(fallback)}.`);
    const gauge = await leader.metric(fallbackGauge);
    const next = await send();
    story.step(`The next write does not wait for the timeout. It ${describe(next)}.`);
    const failed = await strictProbes.send(client, strict, { acks, timeoutMs: timeoutMs + 700 });
    story.observe(`A write to "strict" ${describe(failed)}.`);
    story.explain(
      'The failed write to "strict" may still be stored, and its error says so. MySQL’s semi-sync also falls back on a timeout, but without notifying clients. Here every receipt is flagged, the node logs an event, and a gauge rises.',
    );

    story.chapter('The followers return.');
    faults.healNetwork();
    await waitForLeader(client, target, 3);
    const recovered = await sendUntilReplicated();
    story.step(`A write to "orders" ${describe(recovered)}.`);
    await checkClaims(stage, leader, { normal, fallback, next, failed, recovered }, gauge);
  },
};

function describe({ phrase, receipt, latencyMs }: ProbeResult): string {
  if (receipt === undefined) return phrase;
  const flag = receipt.isFallback ? ', and flagged as a fallback' : '';
  return `is acknowledged after ${formatMs(latencyMs)}, stored by ${formatNodes(receipt.storedBy)}${flag}`;
}

type Results = Record<'normal' | 'fallback' | 'next' | 'failed' | 'recovered', ProbeResult>;

async function checkClaims(
  { claims, recording, choices }: Stage,
  leader: ProcessNode,
  { normal, fallback, next, failed, recovered }: Results,
  gauge: number | undefined,
): Promise<void> {
  // The receipt may arrive before the log line does.
  const log = () => Promise.resolve(leader.log.join(''));
  const events = await until(
    log,
    (text) => text.includes(recovery),
    'the leader to log that semi-sync has resumed',
  );
  recording.figure('First fallback', formatMs(fallback.latencyMs));
  recording.figure('Next write', formatMs(next.latencyMs));
  recording.bars('Time until each write was acknowledged', 'ms', [
    { label: 'healthy', value: normal.latencyMs },
    { label: 'first without followers', value: fallback.latencyMs },
    { label: 'next without followers', value: next.latencyMs },
    { label: 'recovered', value: recovered.latencyMs },
  ]);
  const gaugeAfter = await leader.metric(fallbackGauge);
  claims.equals(
    'With healthy followers, the write did not fall back.',
    normal.receipt?.isFallback ?? true,
    false,
  );
  claims.equals(
    'With the followers cut off, the write fell back.',
    fallback.receipt?.isFallback ?? false,
    true,
  );
  claims.equals('Only the leader stored that write.', fallback.receipt?.storedBy ?? [], [
    leader.id,
  ]);
  claims.atLeast(
    'The leader waited {} ms before falling back.',
    fallback.latencyMs,
    Number(choices['timeout-ms']) - 50,
  );
  claims.equals('The next write falls back too.', next.receipt?.isFallback ?? false, true);
  claims.equals(
    `The gauge ${fallbackGauge} was 1 during the fault and 0 after it.`,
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
    'The leader logged the fallback and the recovery.',
    [events.includes('semi-sync-degraded'), events.includes(recovery)],
    [true, true],
  );
}
