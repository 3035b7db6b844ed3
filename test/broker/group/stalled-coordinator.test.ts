import { expect, it } from 'vitest';
import { replicaGroupLog } from '../../../broker/group/group-log.ts';
import { GroupShard } from '../../../broker/group/group-shard.ts';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { tableOfNode2 } from '../partitions/table-of-node2.ts';

type Ask = (shard: GroupShard, answered: () => void) => void;

it.each<[string, Ask]>([
  ['a heartbeat', (shard, answered) => shard.heard('g', 'm1', answered)],
  ['a question', (shard, answered) => void shard.read('g', () => 0).then(answered, () => {})],
])(
  '%s that waited while the coordinator stood still is not answered on its lease',
  async (_, ask) => {
    const { world, table, lease } = await tableOfNode2();
    const empty = clusterOf(1, 2, 3);
    const led = state([2, 3]);
    await world.run(table.start(empty));
    table.apply(after(empty, topicWith(led)));
    await world.run(table.settled());
    const [driver] = table.drivers();
    if (driver === undefined) throw new Error('there is a leader');
    const shard = new GroupShard({
      log: replicaGroupLog(driver, led.leaderEpoch, world.clock),
      clock: world.clock,
      image: () => empty,
      onEvent: () => undefined,
      onFailed: () => undefined,
    });
    await world.run(shard.load());
    let answers = 0;
    ask(shard, () => answers++);
    await world.settle();
    expect(answers).toBe(1);

    // The lease is over by the clock, and no timer has run yet. Node 3 takes nothing: it may lead by now.
    lease.judge = () => {
      lease.judge = () => undefined;
      table.leaseChanged(false);
    };
    ask(shard, () => answers++);
    await world.settle();
    expect(answers).toBe(1);
    table.stop();
  },
);
