import { describe, expect, it } from 'vitest';
import { FrameReader } from '../../../proto/kafka/frame-reader.ts';

describe('FrameReader', () => {
  it('yields the same frames however the bytes are split', () => {
    const stream = Buffer.from('\0\0\0\x03one\0\0\0\0\0\0\0\x05three');
    for (let size = 1; size <= stream.length; size++) {
      const reader = new FrameReader();
      const frames: string[] = [];
      for (let at = 0; at < stream.length; at += size) {
        reader.push(stream.subarray(at, at + size));
        for (let frame = reader.next(5); frame !== undefined; frame = reader.next(5))
          frames.push(frame.toString());
      }
      expect(frames).toEqual(['one', '', 'three']);
      expect(reader).toMatchObject({ isEmpty: true, memoryBytes: 0 });
    }
  });

  it('rejects an oversized frame from its length alone', () => {
    const reader = new FrameReader();
    reader.push(Buffer.of(0, 0, 0, 6));
    expect(() => reader.next(5)).toThrow('declares 6 bytes');
  });
});
