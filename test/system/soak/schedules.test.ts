import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { until, waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { bundleProgram } from '../../support/bundle-program.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';
import { auditSchedule, everySecond } from '../../support/schedule-audit.ts';

it('produces each occurrence of a schedule once while its three instances are killed and paused', async () => {
  const cluster = await ProcessCluster.start({ nodes: 3 });
  onTestFinished(() => cluster.stop());
  await using hw = await connect({ brokers: cluster.brokers, logger: false });
  const { topic } = everySecond;
  await hw.admin.createTopic({ name: topic, partitions: 1 });
  const program = await bundleProgram(
    fileURLToPath(new URL('../../support/schedule-instance.ts', import.meta.url)),
  );
  const start = () => {
    const child = fork(program, [...cluster.brokers], { execArgv: [] });
    onTestFinished(() => void child.kill('SIGKILL'));
    return child;
  };
  const instances = [start(), start(), start()];
  const awaitOccurrences = () => {
    const wantedMs = Date.now() + 1_000;
    return until(
      () => auditSchedule(hw),
      (occurrences) => (occurrences.at(-1) ?? 0) >= wantedMs,
      'further occurrences',
      60_000,
    );
  };

  for (let round = 0; round < 8; round++) {
    await awaitOccurrences();
    const { holder } = await hw.locks.describe('beat.schedule');
    const active = instances.find(({ pid }) => String(pid) === holder?.clientId);
    // Strikes between an occurrence's write and its commit, as nearly as another process can.
    for await (const _ of hw.reader({ topic, from: 'latest', isolation: 'uncommitted' })) {
      active?.kill(round % 2 === 0 ? 'SIGSTOP' : 'SIGKILL');
      break;
    }
    if (active !== undefined && round % 2 === 1) instances.push(start());
    if (round === 4)
      await cluster.node(await waitForLeader(hw, { topic, partition: 0 }, 3)).kill('SIGKILL');
    await awaitOccurrences();
    active?.kill('SIGCONT');
  }
  expect((await awaitOccurrences()).length).toBeGreaterThan(16);
  expect(instances.length).toBeGreaterThan(3);
  expect(instances.filter(({ exitCode }) => exitCode !== null)).toEqual([]);
}, 400_000);
