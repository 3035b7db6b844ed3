import { expect, it } from 'vitest';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { keyOf } from '../storage/log-world.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it('a stop while the start sets logs aside is one in order, and leaves the rest to the next start', async () => {
  const { world, table } = await tableOfNode2();
  const strays = Array.from({ length: 20 }, (_, partition) => keyOf(partition));
  await world.run(world.directory.create(strays));
  const image = after(clusterOf(1, 2, 3), topicWith(state([1, 2])));
  const failure = table.start(image).catch((caught: unknown) => caught);
  table.stop();
  await world.run(table.settled().then(() => world.directory.close({ brokerEpoch: undefined })));
  expect(await world.run(failure)).toBeUndefined();
  expect(world.fatal).toBeUndefined();
  const next = await world.crash();
  expect([...next.keys()]).toEqual(strays.slice(1));
});
