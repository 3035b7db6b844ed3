import { describe, expect, it } from 'vitest';
import {
  decodeSubscription,
  encodeSubscription,
} from '../../../../../broker/coordinator/group/core/consumer-protocol.ts';
import { limits } from '../../../../../proto/model/limits/limits.ts';

function emptyNames(count: number): Buffer {
  const bytes = Buffer.alloc(10 + 2 * count);
  bytes.writeInt32BE(count, 2);
  return bytes;
}

describe("a classic consumer's subscription", () => {
  it('may list every topic of a full cluster', () => {
    const count = limits.maxClusterPartitions;
    expect(decodeSubscription(emptyNames(count))?.length).toBe(count);
  });

  it('is opaque if it has millions of names, or a very long one', () => {
    expect(decodeSubscription(emptyNames(2_000_000))?.length).toBeUndefined();
    expect(decodeSubscription(encodeSubscription(['x'.repeat(17_000)]))?.length).toBeUndefined();
  });
});
