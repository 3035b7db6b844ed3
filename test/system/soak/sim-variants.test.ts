import { expect, it } from 'vitest';
import { variantGoals } from '../../sim/cluster/variants/variants.ts';
import { runSeeds } from '../../sim/runner/seed-pool.ts';

it('simulated partitions stay offline and log why when too many disks are lost', async () => {
  const reached = await runSeeds(1, 8, { variants: ['over-budget'] });
  expect(reached.get('halted: only suspects are left')).toBeGreaterThan(0);
});

it('a simulated cluster under constant record deletion loses no undeleted record', async () => {
  const reached = await runSeeds(1, 60, { variants: ['deleting'] });
  expect(reached.get('operator: delete records')).toBeGreaterThan(100);
});

it('transactions stay atomic and committed reads stay exact under faults', async () => {
  const reached = await runSeeds(1, 10, { variants: ['transactions'] });
  expect(reached.has('transactions audited')).toBe(true);
});

it('Kafka clients, transactions, locks and ACLs keep their invariants in one simulated cluster', async () => {
  const variants = ['kafka', 'kafka-groups', 'transactions', 'locks', 'acls'] as const;
  const reached = await runSeeds(1, 60, { variants });
  expect(reached.has('transactions audited')).toBe(true);
});

it('a simulated cluster loses no acknowledged record to lost page caches or disk rollbacks', async () => {
  const reached = await runSeeds(1, 20, { variants: ['going-back'] });
  expect(reached.get('disk rolled back')).toBeGreaterThan(0);
});

it('a simulated cluster loses no acknowledged record when recovered from a stale controller', async () => {
  const reached = await runSeeds(1, 30, { variants: ['forgetting'] });
  expect(reached.get('node-failed STALE_BROKER_EPOCH'), 'forgotten registrations').toBeGreaterThan(
    0,
  );
});

it('simulated unclean elections lose only the records that the elected replica lacked', async () => {
  const reached = await runSeeds(1, 30, { variants: ['unclean'] });
  expect(reached.get('committed-records-truncated')).toBeGreaterThan(0);
  expect(reached.get('reader POSITION_LOST')).toBeGreaterThan(0);
});

it('a log start offset from before a simulated unclean election deletes no new record', async () => {
  const reached = await runSeeds(1, 15, { variants: ['unclean', 'deleting'] });
  expect(reached.get('unclean-election')).toBeGreaterThan(0);
});

it('simulated leadership transfers and shutdowns on a slow network lose no acks=leader write', async () => {
  const reached = await runSeeds(1, 10, { variants: ['delayed'] });
  expect(reached.get('leadership-transfer-cancelled')).toBeGreaterThan(0);
  const fences = [...reached.keys()].filter((situation) => situation.startsWith('broker-fenced '));
  expect(fences).toEqual(['broker-fenced controlled shutdown']);
  for (const event of ['shutdown-timed-out', 'shutdown-without-controller'])
    expect(reached.get(event), 'it would excuse a loss').toBeUndefined();
});

it('a simulated cluster keeps its invariants when nodes skip leader epochs by loading a snapshot', async () => {
  const reached = await runSeeds(5, 8, { variants: ['skipping'] });
  expect(reached.get('epochs skipped: by a broker')).toBeGreaterThan(0);
  expect(reached.get('epochs skipped: the controller inherits the election')).toBeGreaterThan(0);
});

it('partly reachable leaders and controllers in a simulation step down without losing records', async () => {
  const reached = await runSeeds(1, 8, { variants: ['bridged'] });
  expect(reached.get('leadership-offered')).toBeGreaterThan(0);
  expect(reached.get('controller-unreachable')).toBeGreaterThan(0);
});

it.each(['machines', 'tiered'] as const)(
  'simulated clusters with only the %s variant keep all invariants and reach its goals',
  async (variant) => {
    const reached = await runSeeds(1, 100, { variants: [variant] });
    expect(variantGoals([variant]).filter((goal) => !reached.has(goal))).toEqual([]);
  },
);
