/** Scenarios in which a single node loses a row that it cannot start without, shared by tests and mutants. */
import { ok, strictEqual } from 'node:assert';
import { openForRecovery } from '../../../broker/main/meta-store.ts';
import { Session } from '../../../client/session.ts';
import {
  inspectControllerStore,
  recoverAsSoleVoter,
} from '../../../controller/state/quorum-recovery.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { startCluster } from './setup.ts';

const partitions = 8;

/**
 * Cuts the power while some records are durable only in the flush journal, once before the recovery
 * and once after it. With `isIdle`, the journal has no block from the process that loses its row.
 * Each round writes one block, and a journal file holds four.
 */
export async function expectRecordsAfterRecovery(
  row: string,
  { rounds = 21, isIdle = false } = {},
): Promise<void> {
  const { world, cluster, client } = await startCluster(['broker,controller'], 1_000, {
    bounds: { journalFileBytes: 16_384 },
  });
  const { time } = world;
  const run = <Value>(work: Promise<Value>) => time.complete(work, 60_000);
  const node = cluster.nodes[0] as SimNode;
  const producer = client.producer({ acks: 'all' });
  const write = async (topic: string, rounds: number): Promise<void> => {
    const send = (_: unknown, partition: number) => producer.send({ topic, partition, value: 'v' });
    for (let round = 0; round < rounds; round++)
      await run(Promise.all(Array.from({ length: partitions }, send)));
  };
  const count = async (topic: string): Promise<number> => {
    const reader = client.reader({ topic, follow: false, session: new Session() });
    return (await run(Array.fromAsync(reader))).length / partitions;
  };
  const restart = async (): Promise<void> => {
    node.losePower();
    node.start();
    await time.advance(3_000);
  };

  await run(client.admin.createTopic({ name: 'early', partitions }));
  await write('early', rounds);
  // Every start skips a sequence, so the next topic's journal fence lies well above the last block.
  for (let starts = isIdle ? 10 : 0; starts > 0; starts--) await restart();
  await run(client.admin.createTopic({ name: 'late', partitions }));
  node.losePower();
  await run(damageRow(node, world.time.clock, row));
  await restart();
  ok(node.failure?.includes('"highwater cluster recover --data /data"'), node.failure);
  await run(recover(node, world.time.clock));
  await restart();
  await write('late', 3);
  await restart();
  strictEqual(await count('early'), rounds);
  strictEqual(await count('late'), 3);
}

async function damageRow({ storage }: SimNode, clock: Clock, row: string): Promise<void> {
  const [table = '', name = ''] = row.split('/');
  const store = await storage
    .mount(clock)
    .open('/data/meta', { durability: 'synced', tables: [table] });
  await store.commit([{ table, key: Buffer.from(name), value: Buffer.alloc(8, 1) }]);
  await store.close();
}

/** Does what `highwater cluster recover --accept-loss` does. */
async function recover({ storage }: SimNode, clock: Clock): Promise<void> {
  const store = await openForRecovery(storage.mount(clock), '/data', undefined);
  const [self] = inspectControllerStore(store).voters;
  await (store.hasLostVote && self ? recoverAsSoleVoter(store, self) : store.commit([]));
  await store.close();
}
