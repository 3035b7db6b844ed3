import { describe, expect, it } from 'vitest';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';

function createBucket(tokensPerSecond: number) {
  const time = new VirtualTime();
  return { time, bucket: new TokenBucket(time.clock, tokensPerSecond) };
}

describe('TokenBucket', () => {
  it('delays take() until the bucket has refilled', async () => {
    const { time, bucket } = createBucket(1_000);
    await time.complete(bucket.take(500), 1_000);
    expect(time.now()).toBe(500);
    expect(bucket.isAvailable).toBe(true);
  });

  it('accumulates no more than the burst allowance while idle', async () => {
    const { time, bucket } = createBucket(1_000);
    await time.advance(60_000);
    bucket.consume(150);
    expect(bucket.waitMs).toBe(50);
  });

  it('never waits at an infinite rate', () => {
    const { bucket } = createBucket(Number.POSITIVE_INFINITY);
    bucket.consume(1e12);
    expect(bucket.isAvailable).toBe(true);
  });

  it('delays each waiter by the tokens that the previous one consumed', async () => {
    const { time, bucket } = createBucket(1_000);
    const calledAt: number[] = [];
    for (const tokens of [100, 200, 300])
      bucket.whenAvailable(() => {
        calledAt.push(time.now());
        bucket.consume(tokens);
      });
    await time.runUntilIdle();
    expect(calledAt).toEqual([0, 100, 300]);
  });

  it('resolves pending takes and leaves no timer when closed', async () => {
    const { time, bucket } = createBucket(1);
    const pending = [bucket.take(1_000), bucket.take(1_000)];
    bucket.whenAvailable(() => expect.unreachable());
    bucket.close();
    await Promise.all([...pending, bucket.take(1_000)]);
    expect(time.isIdle).toBe(true);
  });
});
