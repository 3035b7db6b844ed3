import { expect, it } from 'vitest';
import { clusterGoals } from '../sim/goals.ts';
import { runSeeds } from '../sim/runner/seed-pool.ts';

it('300 cluster seeds keep all invariants, converge and reach every coverage goal', async () => {
  const reached = await runSeeds(1, 300);
  const missing = clusterGoals.filter((goal) => !reached.has(goal));
  expect(missing, 'unreached coverage goals').toEqual([]);
});

it('--over-budget: partitions halt and log why when too many disks are lost', async () => {
  const reached = await runSeeds(1, 8, { variants: ['over-budget'] });
  expect(reached.get('halted: only suspects are left')).toBeGreaterThan(0);
});

it('--deleting: constant deletions lose no later record', async () => {
  const reached = await runSeeds(1, 60, { variants: ['deleting'] });
  expect(reached.get('operator: delete records')).toBeGreaterThan(100);
});

it('--going-back: lost page caches and disk rollbacks lose no acknowledged record', async () => {
  const reached = await runSeeds(1, 20, { variants: ['going-back'] });
  expect(reached.get('disk rolled back')).toBeGreaterThan(0);
});

it('--forgetting: recovery from a stale controller loses no acknowledged record', async () => {
  const reached = await runSeeds(1, 30, { variants: ['forgetting'] });
  expect(reached.get('node-failed STALE_BROKER_EPOCH'), 'forgotten registrations').toBeGreaterThan(
    0,
  );
});

it('--unclean: only records that the elected replica lacked are lost', async () => {
  const reached = await runSeeds(1, 30, { variants: ['unclean'] });
  expect(reached.get('committed-records-truncated')).toBeGreaterThan(0);
  expect(reached.get('reader POSITION_LOST')).toBeGreaterThan(0);
});

it('--unclean --deleting: a log start offset from a lost history deletes no new record', async () => {
  const reached = await runSeeds(1, 15, { variants: ['unclean', 'deleting'] });
  expect(reached.get('unclean-election')).toBeGreaterThan(0);
});

it('--delayed: transfers and shutdowns over slow links lose no acks=leader write', async () => {
  const reached = await runSeeds(1, 10, { variants: ['delayed'] });
  expect(reached.get('hand-over-cancelled')).toBeGreaterThan(0);
  const fences = [...reached.keys()].filter((situation) => situation.startsWith('broker-fenced '));
  expect(fences).toEqual(['broker-fenced controlled shutdown']);
  for (const event of ['shutdown-timed-out', 'shutdown-without-controller'])
    expect(reached.get(event), 'it would excuse a loss').toBeUndefined();
});

it('--skipping: nodes skip epochs by snapshot, and a standby finishes an open election', async () => {
  const reached = await runSeeds(5, 8, { variants: ['skipping'] });
  expect(reached.get('epochs skipped: by a broker')).toBeGreaterThan(0);
  expect(reached.get('epochs skipped: the controller inherits the election')).toBeGreaterThan(0);
});

it('--bridged: partly reachable leaders and controllers yield without losing records', async () => {
  const reached = await runSeeds(1, 8, { variants: ['bridged'] });
  expect(reached.get('leadership-offered')).toBeGreaterThan(0);
  expect(reached.get('controller-cut-off')).toBeGreaterThan(0);
});
