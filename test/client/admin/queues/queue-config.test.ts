import { describe, expect, it } from 'vitest';
import {
  type QueueConfig,
  toSettingChanges,
} from '../../../../client/admin/queues/queue-config.ts';
import type { RetryOptions } from '../../../../client/index.ts';
import { readQueueSettings } from '../../../../proto/model/settings/queue-settings.ts';

const settingsOf = (config: QueueConfig) => readQueueSettings(toSettingChanges(config).set);

describe("a queue's options", () => {
  it("accept a consumer's retry options", () => {
    const retry: RetryOptions = { retries: 2, initialDelayMs: '2s', maxDelayMs: 5_000 };
    expect(settingsOf({ retry })).toMatchObject({
      attempts: 3,
      retry: { initialDelayMs: 2_000, maxDelayMs: 5_000 },
    });
    expect(settingsOf({ retry: { retries: 0 } })).toEqual(settingsOf({ attempts: 1 }));
  });

  it('reset only the stored settings that no named option sets', () => {
    const config = { 'queue.order': undefined, 'queue.delays': undefined };
    expect(toSettingChanges({ order: 'key', config })).toEqual({
      set: new Map([['queue.order', 'key']]),
      reset: ['queue.delays'],
    });
  });

  it.each([
    [{ attempts: 3, retry: { retries: 2 } }, 'remove one of them'],
    [
      { retry: { retries: Infinity } },
      'retry.retries Infinity: expected a whole number from 0 to 99',
    ],
    [{ retry: { retries: -1 } }, 'from 0 to 99'],
    [{ retry: { initialDelay: 5 } }, 'expected initialDelayMs'],
    [{ retry: 3 }, 'retry: expected an object'],
    [{ topics: 'jobs' }, 'topics: expected a list'],
    [{ deadLetter: 7 }, 'deadLetter 7: expected the name or definition of a topic'],
    [{ rate: '5/s' }, 'rate "5/s": expected an object such as { limit: 50'],
    [
      { lockMs: '5 minutes' },
      'lockMs "5 minutes": expected a number of milliseconds or a duration',
    ],
    [{ retry: { initialDelayMs: 'soon' } }, 'retry.initialDelayMs "soon": expected'],
    [{ retry: { maxDelayMs: 'soon' } }, 'retry.maxDelayMs "soon": expected'],
    [{ rate: { limit: 5, intervalMs: 'minute' } }, 'rate.intervalMs "minute": expected'],
  ])('refuse %j', (options, message) => {
    expect(() => toSettingChanges(options as QueueConfig)).toThrow(message);
  });
});
