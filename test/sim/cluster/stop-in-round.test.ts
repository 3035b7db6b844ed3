/** A leader that stops has handed over, and the round for its successor takes longer than a heartbeat. */
import { describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { startCluster } from '../scenarios/setup.ts';

async function withTopic(config: Record<string, number> = {}) {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time, network } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 10_000);
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
  const send = (acks: 'leader' | 'semi-sync') =>
    run(client.producer({ acks }).send({ topic: 't', value: 'v' }));
  const delay = (from: number, to: number, latencyMs: number) =>
    network.setDelay(nodeId(from), nodeId(to), { latencyMs, jitterMs: 0 });
  const stop = (node = 2) => cluster.node(node)?.running?.stop() ?? Promise.reject();
  const leader = () => cluster.partitions()[0]?.state.leader;
  /** The word of the leader that it has handed over and its next heartbeat wait together behind another change. */
  const stopBehindChange = async () => {
    const stopped = stop();
    await time.runUntil(() => cluster.partitions()[0]?.state.successor === 3, 1_000);
    cluster.node(1)?.slowDown(120);
    delay(1, 3, 400);
    await run(Promise.all([client.admin.alterTopic('t', { 'retention.ms': 1e9 }), stopped]));
  };
  return { time, cluster, run, send, delay, stop, stopBehindChange, leader };
}

it.each([200, 700])(
  'what it acknowledged is kept where the successor answers %i ms after one that lacks it',
  async (lateMs) => {
    const { run, send, delay, stop } = await withTopic();
    await send('leader');
    delay(2, 4, 900);
    delay(1, 3, lateMs);
    await send('leader');
    await run(stop());
    expect((await send('leader')).offset).toBe(2n);
  },
);

it('the partition is not left waiting for it, where the round needs every member', async () => {
  const { time, run, send, delay, stop, leader } = await withTopic({ 'semi.sync.replicas': 1 });
  await send('semi-sync');
  delay(1, 3, 200);
  await run(stop());
  await time.advance(3_000);
  expect(leader()).toBe(3);
});

it('nor for a third member that stops in that round', async () => {
  const { time, run, send, delay, stop, leader } = await withTopic({ 'semi.sync.replicas': 1 });
  await send('semi-sync');
  delay(1, 3, 200);
  const stopped = stop();
  await time.runUntil(() => leader() === undefined, 1_000);
  await run(Promise.all([stopped, stop(4)]));
  await time.advance(3_000);
  expect(leader()).toBe(3);
});

it('it does not wait for a round that needs a broker which has died', async () => {
  const { time, cluster, send, delay, stop, leader } = await withTopic({ 'semi.sync.replicas': 1 });
  await send('semi-sync');
  delay(1, 4, 200);
  const stopped = stop();
  await time.runUntil(() => leader() === undefined, 1_000);
  cluster.node(4)?.kill();
  await time.complete(stopped, 5_000);
  expect(leader()).toBeUndefined();
});

describe('where its heartbeat is decided in the change that opens the round', () => {
  it('what it acknowledged is kept', async () => {
    const { send, delay, stopBehindChange } = await withTopic();
    await send('leader');
    delay(2, 4, 1_800);
    await send('leader');
    await stopBehindChange();
    expect((await send('leader')).offset).toBe(2n);
  });

  it('the partition is not left waiting for it', async () => {
    const { time, send, stopBehindChange, leader } = await withTopic({ 'semi.sync.replicas': 1 });
    await send('semi-sync');
    await stopBehindChange();
    await time.advance(3_000);
    expect(leader()).toBe(3);
  });
});
