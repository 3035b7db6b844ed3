/** Checks transactions, and a transform that copies their records, against the final logs. */

export interface AttemptedTransaction {
  /** Unique across all transactions. */
  readonly values: readonly string[];
  /** As reported to the producer. */
  readonly outcome: 'committed' | 'aborted' | 'unknown';
}

export interface Observation {
  /** The partition and offset, which distinguish an aborted copy of a value from the committed one. */
  readonly position: string;
  readonly value: string;
}

/** Two committed reads of a whole topic. */
export interface TopicReads {
  /** Made during the faults. */
  readonly live: readonly Observation[];
  /** Made after every transaction had ended. */
  readonly final: readonly Observation[];
}

/** Returns the violations. The transform and the live readers must have caught up. */
export function auditTransactions(
  attempts: readonly AttemptedTransaction[],
  input: TopicReads,
  output: TopicReads,
): string[] {
  const committed = input.final.map(({ value }) => value);
  return [
    ...auditOutcomes(attempts, committed),
    ...compare(
      'the transform',
      output.final.map(({ value }) => value),
      committed,
    ),
    ...compare('the input reader', input.live.map(format), input.final.map(format)),
    ...compare('the output reader', output.live.map(format), output.final.map(format)),
  ];
}

function* auditOutcomes(
  attempts: readonly AttemptedTransaction[],
  log: readonly string[],
): Generator<string> {
  const stored = new Set(log);
  const expected: string[] = [];
  for (const { values, outcome } of attempts) {
    const found = values.filter((value) => stored.has(value));
    if (found.length > 0 && found.length < values.length)
      yield `partial commit: the log has only ${found.join(', ')} of ${values.join(', ')}`;
    if (outcome === 'committed') expected.push(...values);
    if (outcome === 'unknown') expected.push(...found);
  }
  yield* compare('the log', log, expected);
}

/** Requires `actual` to have each committed item once, and nothing else. */
function* compare(
  subject: string,
  actual: readonly string[],
  committed: readonly string[],
): Generator<string> {
  const expected = new Set(committed);
  const seen = new Set<string>();
  for (const item of actual) {
    if (!expected.has(item)) yield `aborted read: ${subject} has ${item}`;
    if (seen.has(item)) yield `duplicate: ${subject} repeats ${item}`;
    seen.add(item);
  }
  for (const item of expected) if (!seen.has(item)) yield `lost commit: ${subject} lacks ${item}`;
}

function format({ position, value }: Observation): string {
  return `${value} at ${position}`;
}
