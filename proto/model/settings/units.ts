/** Durations such as `7d` and sizes such as `1GB`. */

/** Milliseconds, or a text such as `'30s'`, `'1h30m'` or `'7d'`. The units are ms, s, m, h, d and w. */
export type Duration = number | `${number}${string}${'s' | 'm' | 'h' | 'd' | 'w'}`;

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

/** The forms with units that a setting accepts, going by its name. */
export type QuantityFor<Name extends string> = Name extends `${string}.ms`
  ? Duration
  : Name extends `${string}.bytes`
    ? ByteSize
    : never;

/** Converts a setting to the text that brokers store. They refuse a value that has no valid unit. */
export function encodeSetting(name: string, value: unknown): string {
  const text = String(value);
  const unit = name.slice(name.lastIndexOf('.') + 1);
  return unit === 'ms' || unit === 'bytes' ? String(parseQuantity(text, unit) ?? text) : text;
}
