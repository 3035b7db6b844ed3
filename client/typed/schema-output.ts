/**
 * Chooses whether a record stores the value that was sent, or what its schema made of it.
 *
 * The output is better: its defaults are computed once, and it lacks the fields that the schema removed.
 * But readers apply the schema again, and records do not say which of the two they hold. So anything other
 * than the input is stored only if reading it gives the same data, which rules out most transforms.
 */
import { inspect, isDeepStrictEqual } from 'node:util';
import { copyData, isPlainData, isSameData, withFieldsOf } from './json-values.ts';
import { andThen, orElse } from './maybe-async.ts';
import { isTemporary } from './value-errors.ts';

/** How a codec with a schema converts between values and text. */
export interface TextFormat {
  /** Validates a value, and returns its text with what the schema made of it. */
  accept(value: unknown): Accepted | Promise<Accepted>;
  /** Converts a value to text without validating it. */
  write(value: unknown): string;
  /** Does what a reader does. */
  read(text: string): unknown;
}

export interface Accepted {
  readonly text: string;
  readonly output: unknown;
}

/** `onUnstable` is called at most once per encoder, if two reads of a stored text differ. */
export type TextEncoder = (value: unknown, onUnstable?: () => void) => string | Promise<string>;

export function createEncoder(format: TextFormat, store: 'input' | 'output'): TextEncoder {
  let hasReported = false;
  const keepInput = (accepted: Accepted, onUnstable: (() => void) | undefined) => {
    if (hasReported || onUnstable === undefined) return accepted.text;
    return andThen(isUnstable(format, accepted), (isFound) => {
      if (isFound && !hasReported) onUnstable();
      hasReported ||= isFound;
      return accepted.text;
    });
  };
  return (value, onUnstable) =>
    andThen(format.accept(value), (accepted) =>
      andThen(
        store === 'output' ? findBetterText(format, accepted, value) : undefined,
        (text) => text ?? keepInput(accepted, onUnstable),
      ),
    );
}

/** Tries the output, and then the input without the fields that the output lacks. */
function findBetterText(format: TextFormat, accepted: Accepted, value: unknown) {
  const { text, output } = accepted;
  if (!isPlainData(output)) return undefined;
  // Validators reorder fields, which must not move a key to another partition.
  const ofOutput = tryText(format, accepted, () => format.write(copyData(output, value)));
  return andThen(ofOutput, (found) => {
    if (found !== undefined || typeof value !== 'object') return found;
    const pruned = JSON.stringify(withFieldsOf(JSON.parse(text), output));
    return pruned === text ? undefined : tryText(format, accepted, () => pruned);
  });
}

/** Returns the text that `write` gives, unless a reader of it would get another output. */
function tryText(
  format: TextFormat,
  { text: input, output }: Accepted,
  write: () => string,
): string | undefined | Promise<string | undefined> {
  return orElse(
    () => {
      const text = write();
      if (text === input) return text;
      return andThen(format.read(text), (again) => (isSameData(output, again) ? text : undefined));
    },
    (error) => {
      if (isTemporary(error)) throw error;
      return undefined;
    },
  );
}

function isUnstable(format: TextFormat, { text, output }: Accepted): boolean | Promise<boolean> {
  return andThen(
    format.read(text),
    (first) =>
      differs(output, first) && andThen(format.read(text), (second) => differs(first, second)),
  );
}

/** Functions that a transform creates are never equal, but they print alike. */
function differs(first: unknown, second: unknown): boolean {
  const print = (value: unknown) => inspect(value, { depth: null });
  return !isDeepStrictEqual(first, second) && print(first) !== print(second);
}
