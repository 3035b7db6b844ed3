import { expect, it } from 'vitest';
import { clusterGoals } from '../sim/goals.ts';
import { runSeeds } from '../sim/runner/seed-pool.ts';

it('300 clusters under faults keep every promise, come to rest and get everywhere', async () => {
  const reached = await runSeeds(1, 300);
  const missing = clusterGoals.filter((goal) => !reached.has(goal));
  expect(missing, 'the seeds have to get everywhere').toEqual([]);
});

it('partitions wait, loudly, where more disks are lost than the promises cover', async () => {
  const reached = await runSeeds(1, 8, { variants: ['over-budget'] });
  expect(reached.get('halted: only suspects are left')).toBeGreaterThan(0);
});

it('records are deleted all the time, and none behind them is lost', async () => {
  const reached = await runSeeds(1, 60, { variants: ['deleting'] });
  expect(reached.get('operator: delete records')).toBeGreaterThan(100);
});

it('page caches are lost and earlier copies of disks put back, and nothing acknowledged is missed', async () => {
  const reached = await runSeeds(1, 20, { variants: ['going-back'] });
  expect(reached.get('disk rolled back')).toBeGreaterThan(0);
});

it('controllers are recovered from one that is far behind, and nothing acknowledged is missed', async () => {
  const reached = await runSeeds(1, 30, { variants: ['forgetting'] });
  expect(reached.get('node-failed STALE_BROKER_EPOCH'), 'forgotten registrations').toBeGreaterThan(
    0,
  );
});

it('replicas that are behind are elected uncleanly, and only what they lacked is missed', async () => {
  const reached = await runSeeds(1, 30, { variants: ['unclean'] });
  expect(reached.get('committed-records-truncated')).toBeGreaterThan(0);
  expect(reached.get('reader POSITION_LOST')).toBeGreaterThan(0);
});

it('the same while records are deleted: no start of a lost history deletes new ones', async () => {
  const reached = await runSeeds(1, 15, { variants: ['unclean', 'deleting'] });
  expect(reached.get('unclean-election')).toBeGreaterThan(0);
});

it('messages are late while leaders move and stop, and not even a write at leader is missed', async () => {
  const reached = await runSeeds(1, 10, { variants: ['delayed'] });
  expect(reached.get('hand-over-cancelled')).toBeGreaterThan(0);
  const fences = [...reached.keys()].filter((what) => what.startsWith('broker-fenced '));
  expect(fences).toEqual(['broker-fenced controlled shutdown']);
  for (const cutShort of ['shutdown-timed-out', 'shutdown-without-controller'])
    expect(reached.get(cutShort), 'it would excuse a loss').toBeUndefined();
});

it('nodes learn of several elections by one snapshot, and one of them has to decide the last', async () => {
  const reached = await runSeeds(5, 8, { variants: ['skipping'] });
  expect(reached.get('epochs skipped: by a broker')).toBeGreaterThan(0);
  expect(reached.get('epochs skipped: the controller inherits the election')).toBeGreaterThan(0);
});

it('leaders and controllers that one broker of five reaches give way, and nothing acknowledged is missed', async () => {
  const reached = await runSeeds(1, 8, { variants: ['bridged'] });
  expect(reached.get('leadership-offered')).toBeGreaterThan(0);
  expect(reached.get('controller-cut-off')).toBeGreaterThan(0);
});
