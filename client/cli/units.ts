/** Parses durations such as `7d` and sizes such as `1GB`. A bare integer is in the base unit. */
import { UsageError } from './command.ts';

const units = {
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

type BaseUnit = keyof typeof units;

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

/** Rewrites a value with units as an integer, whose range the caller checks. */
export function toBaseUnit(text: string, unit: BaseUnit, label: string): string {
  if (/^-?\d+$/.test(text)) return text;
  const value = parseQuantity(text, unit);
  if (value !== undefined) return String(value);
  throw new UsageError(`${label} ${JSON.stringify(text)}: expected ${units[unit].expected}`);
}
