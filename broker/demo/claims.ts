/** A lesson's assertions. Each records the expected and the observed value for the verdict. */

export interface Claim {
  /** What is being checked, as shown to the user. */
  readonly claim: string;
  readonly expected: string;
  readonly observed: string;
  readonly holds: boolean;
}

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
    this.#claims.push({ claim, expected: wanted, observed: seen, holds: seen === wanted });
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
    this.#claims.push({ claim, expected, observed: formatValue(observed), holds });
  }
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
  if (Number.isInteger(value)) return String(value);
  return Math.abs(value) >= 100 ? value.toFixed(0) : value.toPrecision(3);
}
