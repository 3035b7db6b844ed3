import { describe, it } from 'vitest';
import * as scenarios from './queue-storage.ts';

describe('a queue', () => {
  it('delivers local jobs while the bucket refuses requests', { tags: 'slow' }, () =>
    scenarios.expectLocalJobsRunInOutage(1),
  );

  it('delivers local jobs while the bucket hangs', { tags: 'slow' }, () =>
    scenarios.expectLocalJobsRunInOutage(8_000),
  );

  it('reads a recreated topic in full, even if it started at the latest record', () =>
    scenarios.expectRecreatedTopicIsReadInFull());
});
