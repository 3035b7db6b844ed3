import { describe, expect, it } from 'vitest';
import { offset } from '../../../../proto/model/offset.ts';
import { batch } from '../batches.ts';
import { LogWorld } from '../log-world.ts';

describe('backup of a truncated log tail', () => {
  const batchBytes = batch({ baseOffset: 0, payload: 100 }).length;

  /**
   * Truncates a recovered six-batch log in steps. Returns each copy's base offset and batch count.
   */
  async function copiesAfter(...offsets: number[]): Promise<number[][]> {
    const world = new LogWorld();
    world.limits = { ...world.limits, maxTruncatedBytes: 3 * batchBytes };
    await world.start();
    await world.appendSingly(await world.create(), 6, 100);
    await world.crash();
    for (const to of offsets) {
      expect(
        await world.run(world.log().truncation.truncateTo(offset(to), { keepCopy: false })),
      ).toBe(to);
    }
    const names = await world.disk.mount().list('/data/truncated');
    return names.map((name) => {
      const copy = Buffer.from(world.disk.file(`/data/truncated/${name}`).content());
      return [Number(copy.readBigInt64BE(0)), copy.length / batchBytes];
    });
  }

  it('keeps the batches that are truncated after an unclean start', async () => {
    expect(await copiesAfter(4)).toEqual([[4, 2]]);
  });

  it('deletes older copies to stay within its size limit', async () => {
    expect(await copiesAfter(4, 2)).toEqual([[2, 2]]);
  });

  it('truncates without a copy when the batches exceed the size limit', async () => {
    expect(await copiesAfter(5, 0)).toEqual([[5, 1]]);
  });
});
