/** A node was once started as root, and its own user may not open what it wrote then. */
import { expect, it } from 'vitest';
import type { SimNode } from '../sim/cluster/sim-node.ts';
import { startCluster } from '../sim/scenarios/setup.ts';
import { allOf, failWith, onOperation, onPath } from '../support/runtime/disk-faults.ts';

it.each([
  ['the beginning', 'earliest'],
  ['a time', { timestamp: 0 }],
] as const)(
  'a leader that may not open its log ends, and a read from %s goes on elsewhere',
  async (_, from) => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const [leader] = cluster.brokers as [SimNode];
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
    await time.complete(client.producer().send({ topic: 't', value: 'kept' }), 30_000);
    await time.advance(20_000);
    leader.kill();
    leader.start();
    await time.advance(60_000);

    const { running } = leader;
    leader.disk.faults.add(
      allOf(onOperation('open', 'list'), onPath(/\/logs\/./)),
      failWith('EACCES'),
    );
    const read = async (): Promise<bigint[]> => {
      const offsets: bigint[] = [];
      for await (const record of client.reader({ topic: 't', from, follow: false }))
        offsets.push(record.offset);
      return offsets;
    };
    expect(await time.complete(read(), 30_000)).toEqual([0n]);
    expect(leader.running).not.toBe(running);
  },
);
