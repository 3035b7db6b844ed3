import { expect, it } from 'vitest';
import { clusterGoals } from '../sim/cluster/goals.ts';
import { nothingLeftOut } from '../sim/cluster/reduction.ts';
import { simulateCluster } from '../sim/cluster/simulate-cluster.ts';
import { runSeeds } from '../sim/seeds.ts';

it('300 clusters under faults keep every promise, come to rest and get everywhere', async () => {
  const reached = await runSeeds(1, 300);
  const missing = clusterGoals.filter((goal) => !reached.has(goal));
  expect(missing, 'the seeds have to get everywhere').toEqual([]);
}, 1_200_000);

it('partitions wait, loudly, where more disks are lost than the promises cover', async () => {
  const reached = await runSeeds(1, 8, { variants: ['over-budget'] });
  expect(reached.get('halted: only suspects are left')).toBeGreaterThan(0);
}, 300_000);

it('records are deleted all the time, and none behind them is lost', async () => {
  const reached = await runSeeds(1, 60, { variants: ['deleting'] });
  expect(reached.get('operator: delete records')).toBeGreaterThan(100);
}, 300_000);

it('page caches are lost and earlier copies of disks put back, and nothing acknowledged is missed', async () => {
  const reached = await runSeeds(1, 20, { variants: ['going-back'] });
  expect(reached.get('earlier disk put back')).toBeGreaterThan(0);
}, 600_000);

it('controllers are recovered from one that is far behind, and nothing acknowledged is missed', async () => {
  const reached = await runSeeds(1, 30, { variants: ['forgetting'] });
  expect(reached.get('node-failed STALE_BROKER_EPOCH'), 'forgotten registrations').toBeGreaterThan(
    0,
  );
}, 600_000);

it('replicas that are behind are elected uncleanly, and only what they lacked is missed', async () => {
  const reached = await runSeeds(1, 30, { variants: ['unclean'] });
  expect(reached.get('committed-records-cut')).toBeGreaterThan(0);
  expect(reached.get('reader POSITION_LOST')).toBeGreaterThan(0);
}, 600_000);

it('the same while records are deleted: no start of a lost history deletes new ones', async () => {
  const reached = await runSeeds(1, 15, { variants: ['unclean', 'deleting'] });
  expect(reached.get('unclean-election')).toBeGreaterThan(0);
}, 600_000);

it('messages are late while leaders move and stop, and not even a write at leader is missed', async () => {
  const reached = await runSeeds(1, 10, { variants: ['delayed'] });
  expect(reached.get('hand-over-cancelled')).toBeGreaterThan(0);
  const fences = [...reached.keys()].filter((what) => what.startsWith('broker-fenced '));
  expect(fences).toEqual(['broker-fenced orderly stop']);
  expect(reached.get('stop-overdue'), 'it would excuse a loss').toBeUndefined();
}, 300_000);

it('nodes learn of several elections by one snapshot, and one of them has to decide the last', async () => {
  const reached = await runSeeds(5, 8, { variants: ['skipping'] });
  expect(reached.get('epochs passed: by a broker')).toBeGreaterThan(0);
  expect(reached.get('epochs passed: and has to decide that round')).toBeGreaterThan(0);
}, 300_000);

/** The defects have tests of their own too: a change of timing gives a seed another story. */
it.each([
  [2301, 'the answer to the proposal of another partition'],
  [2897, 'the same, and sends that waited for ever'],
  [741, 'a replica that was moved away and back, whose stream its leader took for an old one'],
  [2345, 'a compacted log that was copied twice'],
  [2485, 'a writer that had not found the cluster yet'],
  [3244, 'a partition that waits, and had not been told of yet'],
  [593, 'a member of a group whose coordinator stood still and kept it, and which waited for ever'],
  [1113, 'a reader whose question was on a connection that had met a machine without power'],
  [3473, 'a second disk that was lost before anybody had noticed the first'],
])(
  'seed %i, which found %s',
  async (seed) => {
    const { violation } = await simulateCluster(seed);
    expect(violation).toBeUndefined();
  },
  120_000,
);

it('seed 348 without its fifth fault, which found a partition that waits after a last power loss', async () => {
  const reduction = { ...nothingLeftOut, faults: [1, 2, 3, 4, 6] };
  const { violation } = await simulateCluster(348, { reduction });
  expect(violation).toBeUndefined();
}, 120_000);

it('seed 950148 going back, which found a replica that is killed when it was just filled again', async () => {
  const { violation } = await simulateCluster(950_148, { variants: ['going-back'] });
  expect(violation).toBeUndefined();
}, 120_000);
