/** Open files that several share. */
import { expect, test } from 'vitest';
import { HandlePool } from '../../../broker/storage/segment/handle-pool.ts';
import { MemoryDisk } from '../../support/runtime/memory-disk.ts';

test('a file is made although somebody just looked for it in vain', async () => {
  const pool = new HandlePool(new MemoryDisk().mount(), 10);
  const looking = pool.lease('/a.log', 'write');
  const making = pool.lease('/a.log', 'create');
  await expect(looking).rejects.toMatchObject({ errno: 'ENOENT' });
  expect(await (await making).handle.size()).toBe(0);
});
