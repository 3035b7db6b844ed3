/** A client that outlives many addresses, as where each start of a broker is on another machine. */
import { expect, it, onTestFinished } from 'vitest';
import { openClient } from '../../client/client.ts';
import { BrokerSender } from '../../client/producer/broker-sender.ts';
import { FakeCluster } from '../client/support/fake-cluster.ts';
import { liveCount } from '../support/live-heap.ts';

/** Broker 2 leads, and is written to and asked at each of twenty addresses. */
async function moveAround() {
  const cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  const { connector } = cluster.network.host('client', cluster.clientClock);
  const machine = { ...cluster.clientRuntime(), connector };
  const hw = await cluster.run(openClient(machine, { brokers: ['b1:9092'] }));
  onTestFinished(() => cluster.run(hw.close()));
  const producer = hw.producer();
  for (let life = 1; life <= 20; life++) {
    cluster.start(2, `life-${life}`);
    cluster.elect(topic, 0, 2);
    await cluster.time.advance(100);
    await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    await cluster.run(producer.barrier({ acks: 'all' }));
  }
  return connector;
}

it('keeps no channel to where a broker was', async () => {
  const { openAddresses } = await moveAround();
  expect(new Set(openAddresses)).toEqual(new Set(['b1:9092', 'life-20:9092']));
});

// Once its channel is closed, nothing of a sender shows on the network.
it('a producer keeps no sender to where a leader was', async () => {
  const before = liveCount(BrokerSender);
  await moveAround();
  expect(liveCount(BrokerSender) - before).toBeLessThanOrEqual(2);
});
