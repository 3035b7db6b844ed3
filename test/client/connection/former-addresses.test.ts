/** A client that outlives many addresses, as where each start of a broker is on another machine. */
import { expect, it, onTestFinished, vi } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { LeaderSender } from '../../../client/producer/leader-sender.ts';
import { CallChannel } from '../../../proto/rpc/call/call-channel.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

/** Broker 2 leads, and is written to and asked at each of twenty addresses. */
async function moveAround() {
  const cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  const machine = cluster.clientMachine();
  const opened = vi.spyOn(machine.connector, 'connect');
  const closed = vi.spyOn(CallChannel.prototype, 'close');
  const hw = await cluster.run(openClient(machine, { brokers: ['b1:9092'] }));
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await cluster.run(hw.close());
  });
  const producer = hw.producer();
  const send = () => cluster.run(producer.send({ topic: 'orders', value: 'v' }));
  for (let life = 1; life <= 20; life++) {
    cluster.start(2, `life-${life}`);
    cluster.elect(topic, 0, 2);
    await cluster.time.advance(100);
    await send();
    await cluster.run(producer.barrier({ acks: 'all' }));
  }
  const open = opened.mock.results
    .map(({ value }) => value as CallChannel)
    .filter((channel) => !closed.mock.contexts.includes(channel));
  return { send, open };
}

it('keeps no channel to where a broker was', async () => {
  const { open } = await moveAround();
  expect(new Set(open.map(({ address }) => address))).toEqual(new Set(['b1:9092', 'life-20:9092']));
});

it('a producer looks after no stream to where a leader was', async () => {
  const { send } = await moveAround();
  const pumped = vi.spyOn(LeaderSender.prototype, 'pump');
  await send();
  expect(new Set(pumped.mock.contexts).size).toBeLessThanOrEqual(2);
});
