import { describe, expect, it } from 'vitest';
import { replicaGroupLog } from '../../../../broker/coordinator/group/group-log.ts';
import { GroupShard } from '../../../../broker/coordinator/group/group-shard.ts';
import { clusterOf } from '../../../proto/metadata/metadata-builders.ts';
import { leadingNode2 } from '../../partitions/table-of-node2.ts';

type Ask = (shard: GroupShard, answered: () => void) => void;

describe.each([
  ['stood still', 'stall'],
  ['has handed over', 'handOver'],
] as const)('a coordinator that %s', (_how, doubt) => {
  it.each<[string, Ask]>([
    ['a heartbeat', (shard, answered) => shard.heard('g', 'm1', answered)],
    ['a question', (shard, answered) => void shard.read('g', () => 0).then(answered, () => {})],
  ])('does not answer %s on its lease', async (_, ask) => {
    const { world, table, driver, leaderEpoch, ...doubts } = await leadingNode2();
    const shard = new GroupShard({
      log: replicaGroupLog(driver, leaderEpoch, world.clock),
      clock: world.clock,
      image: () => clusterOf(1, 2, 3),
      onEvent: () => undefined,
      onFailed: () => undefined,
    });
    await world.run(shard.load());
    let answers = 0;
    ask(shard, () => answers++);
    await world.settle();
    expect(answers).toBe(1);

    await doubts[doubt]();
    ask(shard, () => answers++);
    await world.settle();
    expect(answers).toBe(1);
    table.stop();
  });
});
