import { openClient } from '../../../client/client.ts';
import type { QueueConfig } from '../../../client/index.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { startCluster } from '../../sim/scenarios/setup.ts';
import { readAll } from '../support/records.ts';

/** Starts complete nodes on virtual time, with the queue `mail` on the topics `jobs` and `dead`. */
export async function startQueue(
  config: Omit<QueueConfig, 'topics'> = {},
  brokers: 1 | 3 = 1,
  overrides?: Parameters<typeof startCluster>[2],
) {
  const {
    world: { time },
    cluster,
    client,
  } = await startCluster(
    brokers === 1 ? ['broker,controller'] : ['controller', 'broker', 'broker', 'broker'],
    2_000,
    overrides,
  );
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  for (const name of ['jobs', 'dead', 'results'])
    await run(client.admin.createTopic({ name, partitions: brokers, replicationFactor: brokers }));
  await run(
    client.admin.createQueue({
      name: 'mail',
      topics: ['jobs'],
      deadLetter: 'dead',
      lockMs: 1_000,
      retry: { initialDelayMs: 10 },
      ...config,
    }),
  );
  const producer = client.producer();
  const describe = () => run(client.admin.describeQueue('mail'));
  const until = async (condition: () => boolean | Promise<boolean>) => {
    for (let checks = 0; !(await condition()); checks++) {
      invariant(checks < 300, 'the condition holds within 30 s');
      await time.advance(100);
    }
  };
  let commands = 0;
  return {
    cluster,
    client,
    producer,
    run,
    until,
    describe,
    addresses: [...cluster.addresses],
    clientRuntime: () => cluster.clientRuntime(`cli${commands++}`),
    connect: () =>
      run(openClient(cluster.clientRuntime(`cli${commands++}`), { brokers: cluster.addresses })),
    clock: time.clock,
    pause: (ms: number) => sleep(time.clock, ms),
    send: (...values: string[]) =>
      run(
        producer.sendBatch(
          values.map((value, index) => ({ topic: 'jobs', partition: index % brokers, value })),
        ),
      ),
    read: (topic: string) => run(readAll(client, { topic, from: 'earliest', follow: false })),
    drained: () =>
      until(async () => {
        const { ready, inFlight, delayed } = await describe();
        return ready === 0 && inFlight === 0 && delayed === 0;
      }),
    /** Receives one job on a new worker. */
    take: async (worker = client.queue('mail')) => {
      const jobs = worker[Symbol.asyncIterator]();
      const step = await run(jobs.next());
      invariant(step.done !== true, 'the worker is open');
      return { job: step.value, leave: () => run(Promise.resolve(jobs.return?.())) };
    },
  };
}
