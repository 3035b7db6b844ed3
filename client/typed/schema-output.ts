/**
 * Chooses whether a record stores the value that was sent, or what its schema made of it.
 *
 * The output is better: its defaults are computed once, and it lacks the fields that the schema removed.
 * But readers apply the schema again, and records do not say which of the two they hold. So the output is
 * stored only if reading it gives the same data, which rules out most transforms.
 */
import { inspect, isDeepStrictEqual } from 'node:util';
import { isPlainData, isSameData } from './json-values.ts';
import { andThen, orElse } from './maybe-async.ts';
import { isTemporary } from './value-errors.ts';

/** How a codec with a schema converts between values and text. */
export interface TextFormat {
  /** Validates a value, and returns its text with what a reader of that text would get. */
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

export function inputEncoder(format: TextFormat): TextEncoder {
  return (value) => andThen(format.accept(value), ({ text }) => text);
}

export function outputEncoder(format: TextFormat): TextEncoder {
  let hasReported = false;
  const keepInput = ({ text, output }: Accepted, onUnstable: (() => void) | undefined) => {
    if (hasReported || onUnstable === undefined) return text;
    return andThen(format.read(text), (again) => {
      if (hasReported || !differs(output, again)) return text;
      hasReported = true;
      onUnstable();
      return text;
    });
  };
  return (value, onUnstable) =>
    andThen(format.accept(value), (accepted) => {
      // Validators reorder fields, which must not move a key to another partition. One that returns
      // its argument may have modified it.
      if (accepted.output !== value && isSameData(accepted.output, value)) return accepted.text;
      return andThen(
        textOfOutput(format, accepted),
        (text) => text ?? keepInput(accepted, onUnstable),
      );
    });
}

/** Returns undefined unless a reader of the text would get the same output. */
function textOfOutput(
  format: TextFormat,
  { text: input, output }: Accepted,
): string | undefined | Promise<string | undefined> {
  if (!isPlainData(output)) return undefined;
  return orElse(
    () => {
      const text = format.write(output);
      if (text === input) return text;
      return andThen(format.read(text), (again) => (isSameData(output, again) ? text : undefined));
    },
    (error) => {
      if (isTemporary(error)) throw error;
      return undefined;
    },
  );
}

/** Functions that a transform creates are never equal, but they print alike. */
function differs(first: unknown, second: unknown): boolean {
  const print = (value: unknown) => inspect(value, { depth: null });
  return !isDeepStrictEqual(first, second) && print(first) !== print(second);
}
