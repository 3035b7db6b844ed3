/** Durations such as `7d` and sizes such as `1GB`. */

/**
 * Milliseconds, a `Temporal.Duration` without months or years, or a text such as `'30s'`, `'1h30m'` or
 * `'7d'`. The units are ms, s, m, h, d and w.
 */
export type Duration =
  number | TemporalDuration | `${number}${string}${'s' | 'm' | 'h' | 'd' | 'w'}`;

/** A `Temporal.Duration`. It goes by shape, so that a polyfill fits and your project needs no types for `Temporal`. */
export interface TemporalDuration {
  /** Must be 0, because a year has no fixed length. */
  readonly years: number;
  /** Must be 0, because a month has no fixed length. */
  readonly months: number;
  /** Returns the length in one unit. */
  total(options: { unit: 'milliseconds'; relativeTo: string }): number;
  /** Returns it in ISO 8601, for error messages. */
  toString(): string;
}

/** Milliseconds since the Unix epoch, a `Date`, a `Temporal.Instant` or a `Temporal.ZonedDateTime`. */
export type Time = number | Date | { readonly epochMilliseconds: number };

/** Bytes, or a text such as `'512KiB'` or `'1GB'`. */
export type ByteSize = number | `${number}${string}B`;

export const units = {
  ms: {
    factors: new Map(Object.entries({ ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5, w: 6048e5 })),
    expected: 'milliseconds or a duration such as 30s, 1h30m or 7d (units: ms, s, m, h, d, w)',
  },
  bytes: {
    factors: new Map(
      Object.entries({
        b: 1,
        kb: 1e3,
        mb: 1e6,
        gb: 1e9,
        tb: 1e12,
        kib: 2 ** 10,
        mib: 2 ** 20,
        gib: 2 ** 30,
        tib: 2 ** 40,
      }),
    ),
    expected:
      'bytes or a size such as 512KiB or 1GB (units: B, KB, MB, GB, TB, KiB, MiB, GiB, TiB)',
  },
};

export type BaseUnit = keyof typeof units;

/** Returns undefined unless `text` consists of numbers with units. */
export function parseQuantity(text: string, unit: BaseUnit): number | undefined {
  // Durations are case-sensitive: a retention of 1M must not be taken for one minute.
  const normalized = unit === 'bytes' ? text.toLowerCase() : text;
  let total = 0;
  let length = 0;
  for (const [term, amount, suffix = ''] of normalized.matchAll(/(\d+(?:\.\d+)?)([a-z]+)/gy)) {
    total += Math.round(Number(amount) * (units[unit].factors.get(suffix) ?? Number.NaN));
    length += term.length;
  }
  return length > 0 && length === text.length && Number.isSafeInteger(total) ? total : undefined;
}

/** Returns undefined unless the value is a `Temporal.Duration` of a fixed length. A day has 24 hours. */
export function temporalMs(value: unknown): number | undefined {
  const duration = value as Partial<TemporalDuration> | null | undefined;
  if (typeof duration?.total !== 'function' || duration.years !== 0 || duration.months !== 0)
    return undefined;
  return Math.round(duration.total({ unit: 'milliseconds', relativeTo: '2000-01-01' }));
}

/** The forms with units that a setting accepts, going by its name. */
export type QuantityFor<Name extends string> = Name extends `${string}.ms`
  ? Duration
  : Name extends `${string}.bytes`
    ? ByteSize
    : never;

/** Converts a setting to the text that brokers store. They refuse a value that has no valid unit. */
export function encodeSetting(name: string, value: unknown): string {
  const unit = name.slice(name.lastIndexOf('.') + 1);
  const text = String(unit === 'ms' ? (temporalMs(value) ?? value) : value);
  return unit === 'ms' || unit === 'bytes' ? String(parseQuantity(text, unit) ?? text) : text;
}
