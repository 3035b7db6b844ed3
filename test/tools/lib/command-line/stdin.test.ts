import { describe, expect, it } from 'vitest';
import { splitLines } from '../../../../tools/lib/command-line/stdin.ts';

async function allLines(chunks: readonly Uint8Array[]): Promise<string[]> {
  const lines: string[] = [];
  async function* source() {
    yield* chunks;
  }
  for await (const some of splitLines(source())) lines.push(...some.map((line) => line.toString()));
  return lines;
}

describe('splitLines', () => {
  it('yields the same lines wherever the chunks are split', async () => {
    const text = 'a\n\nbé\r\nlast without an end';
    const expected = ['a', '', 'bé\r', 'last without an end'];
    const bytes = Buffer.from(text);
    for (let at = 0; at <= bytes.length; at++) {
      expect(await allLines([bytes.subarray(0, at), bytes.subarray(at)])).toEqual(expected);
    }
    expect(await allLines(Array.from(bytes, (byte) => Buffer.of(byte)))).toEqual(expected);
    expect(await allLines([])).toEqual([]);
    expect(await allLines([Buffer.from('x\n')])).toEqual(['x']);
  });
});
