/**
 * The operations of docs/reference/round-trips.md, and the means to count their round trips. On virtual
 * time, with instant disks and one kind of slow link, an operation lasts a multiple of that link.
 */
import { deepStrictEqual, ok } from 'node:assert';
import type { Transaction } from '../../../client/producer/transaction.ts';
import { groupsTopic, queuesTopic, transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import type { LinkEnd } from '../../../tools/testing/network.ts';
import { nextRecord } from '../../client/support/records.ts';
import { ScriptedProducer } from './scripted-producer.ts';
import { startCluster } from './setup.ts';
import { placementOf } from './transaction-cluster.ts';

type Scene = Awaited<ReturnType<typeof startScene>>;
type Step = () => Promise<unknown>;
/** Resolves to the duration of an operation, in milliseconds. */
type Operation = (scene: Scene) => Promise<number>;

const roundTripMs = 100;
const combined = 'broker,controller';

/**
 * Three nodes with the default timers, each the leader of one partition of `t`. The leader of `t/0` is
 * neither the active controller nor a coordinator, and a group's coordinator is not a transaction's.
 */
async function startScene(farFromNodes: LinkEnd) {
  const { world, cluster, client } = await startCluster([combined, combined, combined], 5_000, {
    ...{ sessionMs: 2_000, heartbeatMs: 400, electionMs: 1_000, flushMs: 0, latencyMs: 0.01 },
    network: { links: [{ between: [farFromNodes, 'nodes'], roundTrip: roundTripMs }] },
  });
  const { time } = world;
  const run = <Value>(work: Promise<Value>) => time.complete(work, 60_000);
  const [leader, third] = cluster.nodes.filter((node) => node !== cluster.activeController);
  const controller = cluster.activeController;
  ok(leader !== undefined && third !== undefined && controller !== undefined);
  const order = [leader.id, third.id, controller.id];
  const assignment = order.map((_, first) => [...order.slice(first), ...order.slice(0, first)]);
  await run(client.admin.createTopic({ name: 't', assignment }));
  await run(client.producer().transaction(() => undefined));
  await run(client.groups.reset('any', { topic: 't', to: 'earliest' }));
  let names = 0;
  const newName = (topic: string, coordinator: number): string => {
    const name = `name-${names++}`;
    const isRight = placementOf(cluster, topic, name).leader === coordinator;
    return isRight ? name : newName(topic, coordinator);
  };
  const timeOf = (step: Step): Promise<number> => {
    const startMs = time.now();
    return run(step().then(() => time.now() - startMs));
  };
  return {
    ...{ time, run, cluster, client, leader, timeOf },
    newTransactionalId: () => newName(transactionsTopic, controller.id),
    newGroup: () => newName(groupsTopic, third.id),
    /** Times a step on a quiet cluster, once a first run has opened the connections. */
    timeWarm: async (step: Step): Promise<number> => {
      await run(step());
      await time.advance(1_000);
      return timeOf(step);
    },
    /** Times a step that starts as soon as its previous run has ended. */
    timeRepeated: async (step: Step): Promise<number> => {
      const repeat = async (count: number) => {
        for (let done = 0; done < count; done++) await step();
      };
      await run(repeat(2));
      return (await timeOf(() => repeat(4))) / 4;
    },
  };
}

/** Ignores the fixed waits in an operation, as long as they add up to less than a quarter of a round trip. */
export async function countRoundTrips(
  operation: Operation,
  farFromNodes: 'nodes' | 'client',
): Promise<number> {
  const count = (await operation(await startScene(farFromNodes))) / roundTripMs;
  const whole = Math.floor(2 * count) / 2;
  return count - whole < 0.25 ? whole : count;
}

function write(acks: Acks): Operation {
  return ({ client, timeWarm }) => {
    const producer = client.producer({ acks });
    return timeWarm(() => producer.send({ topic: 't', partition: 0 }));
  };
}

function read(level: 'leader' | 'linearizable'): Operation {
  return async ({ client, run, timeWarm }) => {
    const { offset } = await run(client.producer().send({ topic: 't', partition: 0 }));
    return timeWarm(async () => {
      for await (const record of client.reader({ topic: 't', partition: 0, level, follow: false }))
        deepStrictEqual(record.offset, offset);
    });
  };
}

/** Joins a new group, and receives a record. */
async function consume({ client, run, newGroup }: Scene) {
  const consumer = client.consumer({
    ...{ group: newGroup(), topics: ['t'] },
    ...{ from: 'earliest', autoCommit: false },
  });
  const records = consumer[Symbol.asyncIterator]();
  const next = async () => {
    await run(client.producer().send({ topic: 't', partition: 0 }));
    return run(nextRecord(records));
  };
  return { consumer, next };
}

/** Creates a queue on `t` whose coordinator does not lead `t/0`. */
async function createQueue(scene: Scene, attempt = 0): Promise<string> {
  const { client, cluster, run, leader } = scene;
  const name = `queue-${attempt}`;
  await run(client.admin.createQueue({ name, topics: ['t'] }));
  const queueId = cluster.image.queues.get(name)?.queueId ?? '';
  const isRemote = placementOf(cluster, queuesTopic, queueId).leader !== leader.id;
  return isRemote ? name : createQueue(scene, attempt + 1);
}

/** Has a worker wait for a job, then times the job's way to it or its acknowledgement. */
function job(step: 'delivery' | 'acknowledgement'): Operation {
  return async (scene) => {
    const { client, run, time, timeOf } = scene;
    const jobs = client.queue(await createQueue(scene))[Symbol.asyncIterator]();
    const producer = client.producer();
    let durationMs = 0;
    for (let round = 0; round < 2; round++) {
      const next = jobs.next();
      await time.advance(2_500);
      void producer.send({ topic: 't', partition: 0 });
      const deliveryMs = await timeOf(() => next);
      const received = await run(next);
      ok(received.done !== true);
      const acknowledgementMs = await timeOf(() => received.value.ack());
      durationMs = step === 'delivery' ? deliveryMs : acknowledgementMs;
    }
    return durationMs;
  };
}

/** Times the second thousand of a backlog of instant jobs, and so leaves out the growth of the prefetch. */
const instantJobs: Operation = async (scene) => {
  const { client, run, time } = scene;
  const queue = await createQueue(scene);
  const records = Array.from({ length: 2_048 }, () => ({ topic: 't', partition: 0 }));
  await run(client.producer().sendBatch(records));
  const startedAtMs: number[] = [];
  void client.queue(queue).run(() => startedAtMs.push(time.now()));
  await time.runUntil(() => startedAtMs.length === records.length, 60_000);
  return (startedAtMs[2_000] ?? 0) - (startedAtMs[1_000] ?? 0);
};

interface Shape {
  readonly partitions: readonly number[];
  readonly hasOffsets?: boolean;
  readonly isRepeated?: boolean;
}

function transaction({ partitions, hasOffsets, isRepeated }: Shape): Operation {
  return async (scene) => {
    const producer = scene.client.producer({ transactionalId: scene.newTransactionalId() });
    const { consumer, next } = await consume(scene);
    const record = await next();
    const body = (tx: Transaction): void => {
      for (const partition of partitions) void tx.send({ topic: 't', partition });
      if (hasOffsets) tx.commitOffset(consumer, record);
    };
    return (isRepeated ? scene.timeRepeated : scene.timeWarm)(() => producer.transaction(body));
  };
}

/** Sends the requests of Kafka's Java producer, each as early as the protocol allows. */
function kafkaTransaction(version: 1 | 2, shape: Shape): Operation {
  const { partitions, hasOffsets, isRepeated } = shape;
  const succeed = async (...requests: Promise<string>[]) => {
    for (const reply of await Promise.all(requests)) deepStrictEqual(reply, 'NONE');
  };
  return async (scene) => {
    const producer = new ScriptedProducer(scene.cluster, scene.newTransactionalId(), version);
    const group = scene.newGroup();
    const commitOffset = async (): Promise<string> => {
      if (version === 1) await succeed(producer.addGroup(group));
      return producer.commitOffset(group, 't');
    };
    await scene.run(succeed(producer.init()));
    return (isRepeated ? scene.timeRepeated : scene.timeWarm)(async () => {
      if (version === 1) await succeed(producer.addPartitions('t', [...partitions]));
      const writes = partitions.map((partition) => producer.write('t', 'value', partition));
      await succeed(...writes, ...(hasOffsets ? [commitOffset()] : []));
      await succeed(producer.end('commit'));
    });
  };
}

const shapes: Readonly<Record<string, Shape>> = {
  'one partition': { partitions: [0] },
  'several partitions': { partitions: [0, 1, 2] },
  'with offsets': { partitions: [0, 1, 2], hasOffsets: true },
  'back to back': { partitions: [0], isRepeated: true },
  'back to back with offsets': { partitions: [0, 1, 2], hasOffsets: true, isRepeated: true },
};

function withEachShape(title: string, create: (shape: Shape) => Operation) {
  return Object.fromEntries(
    Object.entries(shapes).map(([name, shape]) => [`${title}, ${name}`, create(shape)]),
  );
}

/** By the first column of the table, and in its order. */
export const operations: Readonly<Record<string, Operation>> = {
  'Write, `acks=none`': write('none'),
  'Write, `acks=leader`': write('leader'),
  'Write, `acks=semi-sync`': write('semi-sync'),
  'Write, `acks=all`': write('all'),
  'Read to the end, `leader`': read('leader'),
  'Read to the end, `linearizable`': read('linearizable'),
  async 'Offset commit'(scene) {
    const { consumer, next } = await consume(scene);
    await scene.run(consumer.commit(await next()));
    const record = await next();
    return scene.timeOf(() => consumer.commit(record));
  },
  async 'Join an empty group'({ client, time, newGroup }) {
    const startMs = time.now();
    const consumer = client.consumer({ group: newGroup(), topics: ['t'], from: 'earliest' });
    await time.runUntil(() => consumer.assignment.length === 3, 10_000);
    return time.now() - startMs;
  },
  async 'Join a group and take over a partition'({ client, time, newGroup }) {
    const options = { group: newGroup(), topics: ['t'], from: 'earliest' } as const;
    client.consumer(options);
    await time.advance(2_000);
    const startMs = time.now();
    const consumer = client.consumer(options);
    await time.runUntil(() => consumer.assignment.length > 0, 10_000);
    return time.now() - startMs;
  },
  'Job, from its write to a waiting worker': job('delivery'),
  'Job acknowledgement': job('acknowledgement'),
  '1,000 instant jobs from a backlog, one handler': instantJobs,
  ...withEachShape('Transaction', transaction),
  ...withEachShape('Kafka TV2 transaction', (shape) => kafkaTransaction(2, shape)),
  ...withEachShape('Kafka TV1 transaction', (shape) => kafkaTransaction(1, shape)),
  async 'Failover, until a write succeeds'({ client, run, time, leader, timeOf }) {
    const producer = client.producer();
    await run(producer.sendBatch([0, 1, 2].map((partition) => ({ topic: 't', partition }))));
    await time.advance(1_000);
    leader.kill();
    return timeOf(() => producer.send({ topic: 't', partition: 0 }));
  },
};
