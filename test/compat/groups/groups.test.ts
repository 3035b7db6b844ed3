/** Groups of real Kafka consumers, through changes of protocol and of coordinator. */
import { setTimeout as sleep } from 'node:timers/promises';
import kafkajs from 'kafkajs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { Members, patience } from './members.ts';

const partitions = 6;
const nodes = [1, 2, 3];
const modern = { 'group.protocol': 'consumer' };
let cluster: ProcessCluster;
let client: Client;

beforeAll(async () => {
  cluster = await ProcessCluster.start({ nodes: nodes.length, network: 'local' });
  client = await connect({ brokers: cluster.brokers });
});
afterAll(async () => {
  await client.close();
  await cluster.stop();
});

/** Commits offset 0. Consumers reset to the latest by default, so a lost position skips records. */
async function createGroup(name: string): Promise<void> {
  await client.admin.createTopic({ name, partitions });
  await client.groups.reset(name, { topic: name, to: 'earliest' });
}

async function coordinatorOf(group: string, via = client) {
  const groupLogs = (await via.admin.describeTopic(groupsTopic)).partitions;
  const partition = internalPartition(group, groupLogs.length);
  return {
    partition,
    leader: groupLogs[partition]?.leader ?? 0,
    isr: groupLogs[partition]?.isr ?? [],
  };
}

async function moveCoordinator(group: string): Promise<void> {
  const { partition, leader, isr } = await coordinatorOf(group);
  await client.admin.electLeader(
    { topic: groupsTopic, partition },
    { leader: isr.find((node) => node !== leader) ?? leader },
  );
}

/** Sends the values 0, 1, 2 and so on. `stop` resolves to their number. */
function startLoad(topic: string) {
  const producer = client.producer();
  const stopping = new AbortController();
  const running = (async () => {
    let sent = 0;
    for (let round = 0; round < 10_000 && !stopping.signal.aborted; round++, await sleep(50))
      await Promise.all(
        Array.from({ length: 4 * partitions }, () =>
          producer.send({ topic, partition: sent % partitions, value: String(sent++) }),
        ),
      );
    return sent;
  })();
  const stop = () => {
    stopping.abort();
    return running;
  };
  return { stop, [Symbol.asyncDispose]: async () => void (await stop()) };
}

describe('a group under load rolls to KIP-848 and back, across coordinator moves', () => {
  it.for([
    ['Java', 'RangeAssignor'],
    ['Java', 'CooperativeStickyAssignor'],
    ['librdkafka', 'range'],
    ['librdkafka', 'cooperative-sticky'],
  ] as const)('with %s consumers that use %s', async ([library, group], context) => {
    await using members = await Members.start(context, library, cluster.brokers, group);
    await createGroup(group);
    await using load = startLoad(group);
    const classic = {
      'partition.assignment.strategy':
        library === 'Java' ? `org.apache.kafka.clients.consumer.${group}` : group,
      'heartbeat.interval.ms': '500',
    };
    const slots = ['first', 'static', 'last'];
    const running = new Map<string, string>();
    for (const [round, config] of [classic, modern, classic].entries()) {
      for (const slot of slots) {
        if (round > 0) await members.stop(`${slot}-${round - 1}`);
        running.set(slot, `${slot}-${round}`);
        members.subscribe(`${slot}-${round}`, {
          ...config,
          ...(slot === 'static' && { 'group.instance.id': slot }),
        });
        if (round > 0 && slot === 'static') await moveCoordinator(group);
        const evenly = [...running.values()].flatMap((name) =>
          Array<string>(partitions / running.size).fill(name),
        );
        await expect
          .poll(() => [...members.owners.values()].sort(), patience)
          .toEqual(evenly.sort());
        await expect
          .poll(() => members.values.length, patience)
          .toBeGreaterThan(members.values.length + 100);
      }
      expect((await client.groups.describe(group)).type).toBe(
        config === modern ? 'consumer' : 'classic',
      );
    }
    const sent = await load.stop();
    await expect.poll(() => new Set(members.values).size, patience).toBe(sent);
    expect(members.problems).toEqual([]);
    // Only the Java consumers use transactions.
    if (library === 'Java') expect(members.values).toHaveLength(sent);
  });
});

it('a native consumer joins and leaves a kafkajs group under load', async ({ onTestFinished }) => {
  const group = 'kafkajs';
  await createGroup(group);
  await using load = startLoad(group);
  const values = new Set<string>();
  const kafka = new kafkajs.Kafka({
    brokers: [...cluster.brokers],
    logLevel: kafkajs.logLevel.NOTHING,
  });
  const classic = kafka.consumer({ groupId: group, heartbeatInterval: 500, maxWaitTimeInMs: 200 });
  onTestFinished(() => classic.disconnect());
  await classic.subscribe({ topic: group });
  await classic.run({ eachMessage: async ({ message }) => void values.add(String(message.value)) });
  {
    await using native = client.consumer({ group, topics: [group] });
    let left = 300;
    for await (const record of native) {
      values.add(record.text());
      if (--left === 0) break;
    }
  }
  await expect.poll(() => values.size, patience).toBe(await load.stop());
  expect((await client.groups.describe(group)).type).toBe('classic');
});

describe('librdkafka', () => {
  it('takes over from a dead KIP-848 member while the coordinator keeps moving', async (context) => {
    const group = 'dead-member';
    await createGroup(group);
    await client.groups.alter(group, { 'consumer.session.timeout.ms': 10_000 });
    await using survivor = await Members.start(context, 'librdkafka', cluster.brokers, group);
    {
      await using doomed = await Members.start(context, 'librdkafka', cluster.brokers, group);
      for (const members of [survivor, doomed]) members.subscribe('member', modern);
      await expect.poll(() => [survivor.owners.size, doomed.owners.size], patience).toEqual([3, 3]);
    }
    await expect
      .poll(() => moveCoordinator(group).then(() => survivor.owners.size), {
        ...patience,
        interval: 4_000,
      })
      .toBe(partitions);
    expect(survivor.problems).toEqual([]);
  });

  it.for([1, 2])(
    'reads %i new partitions from their offsets after asking a coordinator without its lease',
    async (added, context) => {
      const topic = `no-lease-${added}`;
      await using members = await Members.start(context, 'librdkafka', cluster.brokers, topic);
      await createGroup(topic);
      for (let partition = 0; partition <= added; partition++)
        await client.producer().send({ topic, partition, value: String(partition) });
      members.open('reader');
      await members.assign('reader', 0);
      await expect.poll(() => members.values, patience).toEqual([0]);
      await expect.poll(async () => (await coordinatorOf(topic)).isr, patience).toHaveLength(3);
      const { leader } = await coordinatorOf(topic);
      const others = nodes.filter((node) => node !== leader);
      await using majority = await connect({
        brokers: others.map((node) => cluster.node(node).grpc),
      });
      cluster.network.cutBoth(leader, others);
      await expect
        .poll(async () => (await coordinatorOf(topic, majority)).leader, patience)
        .toBeOneOf(others);
      // The second one changes the assignment while the first one's request is unanswered.
      for (let partition = 1; partition <= added; partition++)
        await members.assign('reader', partition);
      cluster.network.healAll();
      await expect.poll(() => members.values, patience).toHaveLength(added + 1);
    },
  );
});
