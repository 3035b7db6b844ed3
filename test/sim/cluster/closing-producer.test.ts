/** A producer flushes or closes while a leader dies whose last answers have not arrived. */
import { expect, it } from 'vitest';
import type { Producer } from '../../../client/producer/producer.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { startCluster } from '../scenarios/setup.ts';

type End = (producer: Producer) => Promise<void>;

it.each<[string, End, string[]]>([
  ['a flush', (producer) => producer.flush(), ['written']],
  ['a close', (producer) => producer.close(), ['written']],
  ['a close without time', (one) => one.close({ timeoutMs: 0 }), ['maybe-written', 'not-written']],
])('%s across a failover leaves each record with a true outcome', async (_, end, expected) => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
  const producer = client.producer({ acks: 'all' });
  await run(producer.send({ topic: 't', value: '0' }));
  cluster.rpc.hold('host-2', 'c');
  const outcomes = new Map<number, string | undefined>();
  const count = 30;
  for (let number = 1; number <= count; number++) {
    producer.send({ topic: 't', value: String(number) }).then(
      () => outcomes.set(number, 'written'),
      (caught: unknown) => outcomes.set(number, HighwaterError.from(caught).outcome),
    );
    await world.time.advance(1);
  }
  cluster.node(2)?.kill();
  expect(await run(end(producer).then(() => outcomes.size))).toBe(count);
  expect(new Set(outcomes.values())).toEqual(new Set(expected));

  await world.time.advance(3_000);
  const reader = client.reader({ topic: 't', from: 'earliest', follow: false });
  const stored: number[] = [];
  const read = async (): Promise<void> => {
    for await (const record of reader) stored.push(Number(record.text()));
  };
  await run(read());
  expect(stored).toEqual([...stored.keys()]);
  for (const [number, outcome] of outcomes)
    if (outcome !== 'maybe-written') expect(stored.includes(number)).toBe(outcome === 'written');
});
