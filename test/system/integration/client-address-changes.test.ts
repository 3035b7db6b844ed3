/** A client must not leak resources when a broker gets a new address on every restart. */
import { describe, expect, it, onTestFinished } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { BrokerSender } from '../../../client/producer/broker-sender.ts';
import { FakeCluster } from '../../client/support/fake-cluster.ts';
import { liveCount } from '../../support/live-heap.ts';

/** Restarts the leader at 20 different addresses, with a send and a barrier at each. */
async function cycleAddresses() {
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

describe('when a broker keeps changing its address', () => {
  it('the client closes its channels to former addresses', async () => {
    const { openAddresses } = await cycleAddresses();
    expect(new Set(openAddresses)).toEqual(new Set(['b1:9092', 'life-20:9092']));
  });

  // A leaked sender causes no network traffic, so count instances on the heap.
  it('the producer releases its senders for former addresses', async () => {
    const before = liveCount(BrokerSender);
    await cycleAddresses();
    expect(liveCount(BrokerSender) - before).toBeLessThanOrEqual(2);
  });
});
