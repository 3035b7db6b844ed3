import { beforeAll, describe, expect, it } from 'vitest';
import { Quotas } from '../../../broker/api/quotas.ts';
import { TrafficStats } from '../../../broker/api/traffic.ts';
import { connect } from '../../../client/connect.ts';
import { fetchApi, produceApi } from '../../../proto/kafka/messages/records.ts';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { acl } from '../../support/acls.ts';
import {
  type LoginNode,
  password,
  signInPlain,
  startLoginNode,
} from '../security/login/login-node.ts';

let node: LoginNode;
const value = Buffer.alloc(20_000, 'x');

beforeAll(async () => {
  node = await startLoginNode();
  await node.root.producer().send({ topic: 'orders', value });
  return () => node.stop();
});

function batch(): Buffer {
  const builder = new BatchBuilder({ maxBytes: 2 * value.length });
  builder.append(Date.now(), undefined, value, []);
  return builder.seal();
}

/** Each transfer moves one record. */
async function connectAs(user: string) {
  const client = await node.connect({ user, password });
  const kafka = await node.connectKafka();
  await signInPlain(kafka, user);
  const fetchOnce = () =>
    kafka.send(fetchApi, 11, {
      maxBytes: 1,
      topics: [{ topic: 'orders', partitions: [{ partition: 0, partitionMaxBytes: 1 }] }],
    });
  return {
    produce: {
      grpc: () => client.producer().send({ topic: 'orders', value }),
      kafka: () =>
        kafka.send(produceApi, 9, {
          acks: 1,
          topicData: [{ name: 'orders', partitionData: [{ index: 0, records: [batch()] }] }],
        }),
    },
    fetch: {
      async grpc() {
        for await (const _ of client.reader({ topic: 'orders', from: 'earliest' })) break;
      },
      async kafka() {
        for (let bytes = 0; bytes === 0;)
          bytes = (await fetchOnce()).responses[0]?.partitions[0]?.records?.length ?? 0;
      },
    },
    [Symbol.asyncDispose]() {
      kafka.close();
      return client.close();
    },
  };
}

describe('a rate quota', () => {
  it.each([
    ['produce', 'grpc', 'kafka'],
    ['produce', 'kafka', 'grpc'],
    ['fetch', 'grpc', 'kafka'],
    ['fetch', 'kafka', 'grpc'],
  ] as const)(
    'on %s that was used up over %s delays only that principal over %s, until it is lifted',
    { tags: 'slow' },
    async (kind, first, second) => {
      const user = `${kind}-${first}`;
      const { users, quotas } = node.root.admin;
      await users.set(user, { password });
      await quotas.set(`User:${user}`, { [`${kind}BytesPerSecond`]: 1 });
      await using limited = await connectAs(user);
      await using other = await connectAs('root');
      await limited[kind][first]();
      const delayed = limited[kind][second]();
      for (let round = 0; round < 10; round++) await other[kind][second]();
      expect(await Promise.race([delayed, Promise.resolve('waiting')])).toBe('waiting');
      await quotas.delete(`User:${user}`);
      await delayed;
    },
  );

  it("is shared among a principal's connections, and the default applies to each principal", async () => {
    const time = new VirtualTime();
    const image = {
      ...emptyImage,
      quotas: emptyImage.quotas.set('User:*', {
        principal: 'User:*',
        produceBytesPerSecond: 1_000,
      }),
    };
    const { produce } = new Quotas({
      metadata: { image },
      clock: time.clockFor('node'),
      traffic: new TrafficStats(),
    });
    const senders = ['anna', 'anna', 'bert'].map((name) => {
      const sender = { name, roles: [], host: '', bytes: 0 };
      const send = (): void => {
        for (; throttle.tryPass(sender); sender.bytes += 100) produce.charge(sender, 100);
      };
      const throttle = produce.createThrottle(send);
      send();
      return sender;
    });
    await time.advance(60_000);
    expect(senders.map(({ bytes }) => Math.round(bytes / 1_000))).toEqual([30, 30, 60]);
  });
});

describe('a connection quota', () => {
  it('counts both protocols, and frees a place when a connection closes', async () => {
    await node.root.admin.users.set('single', { password });
    await node.root.admin.quotas.set('User:single', { connections: 1 });
    const canSignIn = async (): Promise<boolean> => {
      using kafka = await node.connectKafka();
      return await signInPlain(kafka, 'single').then(
        () => true,
        () => false,
      );
    };
    const client = await node.connect({ user: 'single', password });
    expect(await canSignIn()).toBe(false);
    await client.close();
    await expect.poll(canSignIn).toBe(true);
  });
});

describe('an operator can remove', { tags: 'slow' }, () => {
  const tiny = { requestPercentage: 0.001 };

  it.each([
    ['request time', tiny],
    ['connections', { connections: 1 }],
  ])('its own quota on %s, although its other clients have used it up', async (_, quota) => {
    const { users, acls, quotas } = node.root.admin;
    await users.set('operator', { password });
    await acls.alter({ add: [acl('alter-configs cluster', { principal: 'User:operator' })] });
    await quotas.set('User:operator', quota);
    using kafka = await node.connectKafka();
    await signInPlain(kafka, 'operator');
    await using client = await node.connect({ user: 'operator', password });
    await client.admin.quotas.delete('User:operator');
    expect(await quotas.list()).not.toContainEqual(
      expect.objectContaining({ principal: 'User:operator' }),
    );
  });

  it('the quota on request time that all clients share without authentication', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using first = await connect({ brokers: cluster.brokers });
    await first.admin.quotas.set('User:anonymous', tiny);
    await using second = await connect({ brokers: cluster.brokers });
    await second.admin.health();
    await second.admin.quotas.delete('User:anonymous');
    expect(await first.admin.quotas.list()).toEqual([]);
  });
});
