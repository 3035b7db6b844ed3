/** A verb waits for something while another operator changes it. */
import { expect, it } from 'vitest';
import type { Command } from '../../../client/cli/command.ts';
import { clusterElectCommand } from '../../../client/cli/commands/cluster-elect.ts';
import { clusterRemoveCommand } from '../../../client/cli/commands/cluster-remove.ts';
import { clusterSpreadCommand } from '../../../client/cli/commands/cluster-spread.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { startCluster } from '../scenarios/setup.ts';

const first = { topic: 't', partition: 0 };

async function withTopic(assignment: readonly (readonly number[])[]) {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time, network } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  await run(client.admin.createTopic({ name: 't', assignment }));
  const clientRuntime = () => cluster.clientRuntime('operator');
  const typed = (verb: Command, line: string) =>
    runSimulated({ addresses: ['host-4:9092'], clientRuntime: clientRuntime, run }, verb, line);
  const delay = (from: number, to: number, latencyMs: number) =>
    network.setDelay(nodeId(from), nodeId(to), { latencyMs, jitterMs: 0 });
  const states = () => cluster.partitions().map(({ state }) => state);
  return { time, client, run, typed, delay, states };
}

it('cluster elect waits for the hand-over where its broker had not heard of the last one', async () => {
  const { time, client, run, typed, delay, states } = await withTopic([[2, 3]]);
  delay(1, 4, 300);
  await run(client.admin.elect(first, { leader: 3 }));
  await time.runUntil(() => states()[0]?.leader === 3, 1_000);
  const told = await typed(clusterElectCommand, 't/0 --leader 2');
  expect(told).toMatchObject({ code: 0, out: 'node 2 now leads t/0\n' });
});

it('cluster elect takes back a hand-over away from the node that is to lead', async () => {
  const { time, client, run, typed, delay, states } = await withTopic([[2, 3]]);
  delay(1, 2, 200);
  void client.admin.elect(first, { leader: 3 });
  await time.runUntil(() => states()[0]?.successor === 3, 1_000);
  const told = await typed(clusterElectCommand, 't/0 --leader 2');
  expect(told).toMatchObject({ code: 0, out: 'node 2 already leads t/0\n' });
  await time.advance(3_000);
  expect(states()).toMatchObject([{ leader: 2, successor: undefined }]);
  await run(client.producer().send({ ...first, value: 'v' }));
});

it('cluster elect refuses a leader that hands over since it is drained', async () => {
  const { time, client, typed, delay, states } = await withTopic([[2, 3]]);
  delay(1, 2, 200);
  void client.admin.drain(2);
  await time.runUntil(() => states()[0]?.successor === 3, 1_000);
  const { code, err } = await typed(clusterElectCommand, 't/0 --leader 2');
  expect(err).toContain('broker 2 is drained; undo that first');
  expect(code).not.toBe(0);
});

it('cluster spread plans again where a move that it counted on is cancelled', async () => {
  const { time, client, run, typed, delay, states } = await withTopic([[2], [2], [3]]);
  await run(client.producer().send({ ...first, value: 'v' }));
  delay(2, 4, 700);
  await run(client.admin.reassign(first, [4]));
  time.clock.after(300, () => {
    void client.admin.reassign(first, []);
    delay(2, 4, 1);
  });
  const { code, err } = await typed(clusterSpreadCommand, '');
  expect(err).toMatch(
    /^t\/0: already being reassigned to 4\nt\/0: cancelled or superseded; replicas are 2, 0 left\n/,
  );
  expect(code).toBe(0);
  expect(new Set(states().flatMap(({ replicas }) => replicas))).toEqual(new Set([2, 3, 4]));
});

it('cluster remove ends where the removal was turned into a drain between two looks', async () => {
  const { time, client, typed, delay } = await withTopic(Array.from({ length: 12 }, () => [2, 3]));
  delay(2, 4, 300);
  delay(3, 4, 300);
  time.clock.after(100, () => {
    void client.admin.drain(2, { undo: true }).then(() => client.admin.drain(2));
  });
  const { code, err } = await typed(clusterRemoveCommand, '2');
  expect(err).toContain('The removal was cancelled by another client');
  expect(code).toBe(1);
});

it('cluster spread moves partitions that are between two leaders', async () => {
  const { time, client, typed, delay, states } = await withTopic([
    [2, 3],
    [2, 3],
  ]);
  delay(1, 3, 400);
  for (const partition of [0, 1]) void client.admin.elect({ topic: 't', partition }, { leader: 3 });
  await time.runUntil(() => states().every(({ leader }) => leader === undefined), 1_000);
  expect(await typed(clusterSpreadCommand, '')).toMatchObject({ code: 0 });
  expect(new Set(states().flatMap(({ replicas }) => replicas))).toEqual(new Set([2, 3, 4]));
});
