import { expect, it } from 'vitest';
import {
  type LargeRequest,
  LargeRequests,
} from '../../../../broker/listeners/kafka/large-requests.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';

it('grants memory for large requests to principals in turn, and reports what waits', () => {
  const pool = new LargeRequests(new VirtualTime().clock);
  const bytes = limits.maxKafkaProduceBytes;
  const granted: LargeRequest[] = [];
  for (const principal of 'aaaabb') {
    const request: LargeRequest = {
      principal,
      bytes,
      receivedBytes: () => 0,
      onGranted: () => granted.push(request),
      onRevoked() {},
    };
    pool.reserve(request);
  }
  expect(pool.usage()).toEqual({ reserved: bytes, waiting: 5 * bytes });
  for (const request of granted) pool.release(request);
  expect(granted.map(({ principal }) => principal).join('')).toBe('aababa');
  expect(pool.usage()).toEqual({ reserved: 0, waiting: 0 });
});
