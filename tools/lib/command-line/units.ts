/** Durations and sizes on the command line. A bare integer is in the base unit. */
import { type BaseUnit, parseQuantity, units } from '../../../proto/model/settings/units.ts';
import { UsageError } from './command.ts';

/** Rewrites a value with units as an integer, whose range the caller checks. */
export function toBaseUnit(text: string, unit: BaseUnit, label: string): string {
  if (/^-?\d+$/.test(text)) return text;
  const value = parseQuantity(text, unit);
  if (value !== undefined) return String(value);
  throw new UsageError(`${label} ${JSON.stringify(text)}: expected ${units[unit].expected}`);
}
