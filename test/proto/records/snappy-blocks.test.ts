import { expect, it } from 'vitest';
import { loadSnappy } from '../../../proto/records/compression/snappy.ts';

it('a frame of countless tiny blocks is refused: each costs a call, however little it holds', async () => {
  const codec = await loadSnappy();
  const framed = (blocks: number): Buffer =>
    Buffer.from(`82534e41505059000000000100000001${'00000003010061'.repeat(blocks)}`, 'hex');
  expect(codec.decompress(framed(2_048), 1e6)).toEqual(Buffer.alloc(2_048, 'a'));
  expect(codec.decompress(framed(100_000), 1e6)).toMatchObject({ code: 'CORRUPT_BATCH' });
});
