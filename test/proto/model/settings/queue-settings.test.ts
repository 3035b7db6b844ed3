import { describe, expect, it } from 'vitest';
import {
  readQueueSettings,
  validateQueueSetting,
} from '../../../../proto/model/settings/queue-settings.ts';

const read = (config: Record<string, string>) => readQueueSettings(new Map(Object.entries(config)));

describe('queue settings', () => {
  it('parse a start by duration', () => {
    expect(read({ 'share.auto.offset.reset': 'by_duration:P1DT1H1M1.5S' }).from).toEqual({
      agoMs: 90_061_500,
    });
  });

  it.each(['P', 'PT', 'P1M', '-PT1S', ''])('reject the duration "%s"', (duration) => {
    expect(
      validateQueueSetting('share.auto.offset.reset', `by_duration:${duration}`),
    ).toBeDefined();
  });

  it('keep dependent values consistent', () => {
    expect(
      read({ 'queue.backoff.min.ms': '90000', 'share.session.timeout.ms': '1500' }),
    ).toMatchObject({ retry: { maxDelayMs: 90_000 }, heartbeatIntervalMs: 500 });
  });
});
