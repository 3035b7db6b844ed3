import { describe, expect, it } from 'vitest';
import { parseCron } from '../../../client/schedule/cron.ts';

describe('a cron expression', () => {
  it.each([
    [
      'runs a skipped time after the gap',
      '30 2 * * *',
      '03-28T00:00',
      ['03-28T01:00', '03-29T00:30'],
    ],
    ['runs a repeated time once', '30 2,14 * * *', '10-31T00:00', ['10-31T00:30', '10-31T13:30']],
    [
      'does not repeat it after a takeover in that hour',
      '30 2 * * *',
      '10-31T01:10',
      ['11-01T01:30'],
    ],
    [
      'keeps an interval through a repeated hour',
      '@hourly',
      '10-30T23:30',
      ['10-31T00:00', '10-31T01:00'],
    ],
  ])('%s when daylight saving changes', async (_, cron, from, occurrences) => {
    let atMs = Date.parse(`2027-${from}Z`);
    const next = await parseCron(cron, 'Europe/Berlin', atMs);
    for (const occurrence of occurrences) {
      atMs = next(atMs);
      expect(new Date(atMs)).toEqual(new Date(`2027-${occurrence}Z`));
    }
  });

  it.each([
    ['every day', 'UTC', /^cron "every day": expected five fields/],
    ['2030-01-01T00:00:00', 'UTC', /expected five fields/],
    ['@reboot', 'UTC', /expected five fields/],
    ['61 * * * *', 'UTC', /expected five fields.*minute: 61/],
    ['0 0 30 2 *', 'UTC', /matches no date/],
    ['@daily', 'Berlin', /^timeZone "Berlin": expected an IANA name/],
  ])('refuses %s in %s', async (cron, timeZone, message) => {
    await expect(parseCron(cron, timeZone, 0)).rejects.toThrow(message);
  });
});
