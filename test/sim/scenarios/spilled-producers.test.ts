import { describe, it } from 'vitest';
import {
  expectSpilledProducersKnown,
  expectTruncatedBatchesForgotten,
} from './spilled-producers.ts';

describe.each(['grpc', 'kafka'] as const)(
  '%s producers whose state is on disk',
  { tags: 'slow' },
  (protocol) => {
    it('are deduplicated and fenced after a failover and a restart', () =>
      expectSpilledProducersKnown(protocol));

    it('can write a batch again that was truncated', () =>
      expectTruncatedBatchesForgotten(protocol));
  },
);
