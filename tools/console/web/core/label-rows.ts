export interface LabelSpan {
  readonly left: number;
  readonly right: number;
}

/**
 * Puts each label on the first of `rows` where it overlaps no other, or on none. Later labels choose
 * first, so a crowded chart loses its oldest ones.
 */
export function assignRows(spans: readonly LabelSpan[], rows: number): (number | undefined)[] {
  const taken = Array.from({ length: rows }, (): LabelSpan[] => []);
  const place = (span: LabelSpan): number | undefined => {
    const row = taken.findIndex((others) =>
      others.every(({ left, right }) => right <= span.left || span.right <= left),
    );
    taken[row]?.push(span);
    return row < 0 ? undefined : row;
  };
  return spans.toReversed().map(place).toReversed();
}
