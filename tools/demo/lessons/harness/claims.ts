/**
 * A lesson's assertions. Each is a sentence for the verdict, in which `{}` stands for the observed
 * value and `{record}` for a count, such as "no records" or "1 record". A duration, `{} ms`,
 * is shown in seconds if it is long.
 */

import type { Claim } from '../../../console/lesson-messages.ts';
import { formatCount, formatMs } from '../../recorder/wording.ts';

export class Claims {
  readonly #claims: Claim[] = [];

  get all(): readonly Claim[] {
    return this.#claims;
  }

  /** True if all claims hold. A lesson that claims nothing proves nothing, so it fails. */
  get hold(): boolean {
    return this.#claims.length > 0 && this.#claims.every(({ holds }) => holds);
  }

  equals(claim: string, observed: ClaimValue, expected: ClaimValue): void {
    const [seen, wanted] = [formatValue(observed), formatValue(expected)];
    this.#claims.push({
      claim: fillIn(claim, seen),
      expected: wanted,
      observed: seen,
      holds: seen === wanted,
    });
  }

  atMost(claim: string, observed: number, max: number): void {
    this.#addNumeric(claim, { observed, expected: `at most ${formatValue(max)}` }, observed <= max);
  }

  atLeast(claim: string, observed: number, min: number): void {
    this.#addNumeric(
      claim,
      { observed, expected: `at least ${formatValue(min)}` },
      observed >= min,
    );
  }

  /** Both bounds are exclusive. */
  between(claim: string, observed: number, [from, to]: readonly [number, number]): void {
    const expected = `between ${formatValue(from)} and ${formatValue(to)}`;
    this.#addNumeric(claim, { observed, expected }, observed > from && observed < to);
  }

  #addNumeric(
    claim: string,
    { observed, expected }: { readonly observed: number; readonly expected: string },
    holds: boolean,
  ): void {
    const seen = formatValue(observed);
    const sentence = fillIn(claim.replace('{} ms', formatMs(observed)), seen);
    this.#claims.push({ claim: sentence, expected, observed: seen, holds });
  }
}

function fillIn(sentence: string, value: string): string {
  return sentence.replace(/\{(.*?)\}/, (_, noun: string) => {
    if (noun === '') return value;
    return `${value === '0' ? 'no' : value} ${noun}${value === '1' ? '' : 's'}`;
  });
}

export type ClaimValue = string | number | bigint | boolean | readonly ClaimValue[];

/** Formats a value for display. `equals` also compares values in this form. */
export function formatValue(value: ClaimValue): string {
  if (Array.isArray(value))
    return value.length === 0
      ? 'none'
      : value.map((item: ClaimValue) => formatValue(item)).join(', ');
  if (typeof value === 'boolean') return value ? 'yes' : 'no';
  if (typeof value !== 'number') return String(value);
  return Number.isInteger(value) || Math.abs(value) >= 100
    ? formatCount(value)
    : value.toPrecision(3);
}
