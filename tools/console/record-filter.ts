/**
 * The language of the record browser's filter, as in `value.total > 100 and header.source = web`. The page
 * parses a filter to point at its mistakes, and the node to apply it. It has no patterns and no nesting,
 * so the work for one record is bounded.
 */

export const maxFilterLength = 500;
const maxConditions = 8;
const operators = ['=', '!=', '<=', '>=', '<', '>', 'contains'] as const;

export type Operator = (typeof operators)[number];

export type Subject =
  | { readonly kind: 'key' | 'value' }
  | { readonly kind: 'field'; readonly path: readonly string[] }
  | { readonly kind: 'header'; readonly name: string };

export interface Condition {
  readonly subject: Subject;
  readonly operator: Operator;
  /** The operand as text. */
  readonly text: string;
  /** The operand as a JSON value. It differs from `text` for an unquoted number, boolean or null. */
  readonly json: string | number | boolean | null;
}

export class FilterError extends Error {
  /** The index of the mistake in the filter. */
  readonly position: number;

  constructor(problem: string, position: number) {
    super(`Invalid filter at character ${position + 1}: ${problem}`);
    this.position = position;
  }
}

/**
 * Returns the conditions, all of which a record must meet.
 * @throws FilterError
 */
export function parseFilter(text: string): Condition[] {
  if (text.length > maxFilterLength)
    throw new FilterError(`a filter has at most ${maxFilterLength} characters`, maxFilterLength);
  return new FilterParser(text).conditions();
}

class FilterParser {
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
  }

  conditions(): Condition[] {
    const conditions: Condition[] = [];
    while (this.#skipSpace()) {
      if (conditions.length === maxConditions)
        throw new FilterError(`a filter has at most ${maxConditions} conditions`, this.#at);
      if (conditions.length > 0)
        this.#expect(
          /and\b/iy,
          '"and" before another condition, or quotes around text with spaces',
        );
      conditions.push({ subject: this.#subject(), operator: this.#operator(), ...this.#operand() });
    }
    return conditions;
  }

  #subject(): Subject {
    this.#skipSpace();
    const kind = this.#expect(/(key|value|header)\b/y, 'key, value, value.FIELD or header.NAME');
    if (kind === 'key') return { kind };
    if (kind === 'header') {
      // The names of headers often contain dots.
      const name = this.#step(/[^\s=!<>"[\]]+/y);
      return { kind, name: name ?? this.#fail('the name of a header, as in header.source') };
    }
    const path: string[] = [];
    for (let name; (name = this.#step(/[^\s=!<>"[\].]+/y)) !== undefined;) path.push(name);
    return path.length === 0 ? { kind: 'value' } : { kind: 'field', path };
  }

  /** Reads `.name`, `[0]` or `["any name"]`, if one follows. */
  #step(name: RegExp): string | undefined {
    if (this.#take(/\./y)) return this.#expect(name, 'a name after the dot');
    if (!this.#take(/\[/y)) return undefined;
    const step = this.#quoted() ?? this.#expect(/\d+/y, 'an index, or a name in double quotes');
    this.#expect(/\]/y, '"]"');
    return step;
  }

  #operator(): Operator {
    this.#skipSpace();
    const pattern = /(?:[!<>]?=|[<>])(?![=<>~])|contains\b/y;
    return this.#expect(pattern, `one of ${operators.join(' ')}`) as Operator;
  }

  #operand(): Pick<Condition, 'text' | 'json'> {
    this.#skipSpace();
    const quoted = this.#quoted();
    if (quoted !== undefined) return { text: quoted, json: quoted };
    const text = this.#expect(/[^\s"'][^\s"]*/y, 'a word, a number or text in double quotes');
    const isLiteral = /^(true|false|null|-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?)$/.test(text);
    return { text, json: isLiteral ? (JSON.parse(text) as Condition['json']) : text };
  }

  #quoted(): string | undefined {
    const start = this.#at;
    if (this.#text[start] !== '"') return undefined;
    const quoted = this.#take(/"(?:[^"\\]|\\.)*"/y);
    if (quoted === undefined) throw new FilterError('this quote is never closed', start);
    try {
      return JSON.parse(quoted) as string;
    } catch {
      throw new FilterError('this text has an invalid escape; write a backslash as \\\\', start);
    }
  }

  /** Returns whether any text is left. */
  #skipSpace(): boolean {
    this.#take(/\s+/y);
    return this.#at < this.#text.length;
  }

  #take(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    const [found] = pattern.exec(this.#text) ?? [];
    this.#at += found?.length ?? 0;
    return found;
  }

  #expect(pattern: RegExp, expected: string): string {
    return this.#take(pattern) ?? this.#fail(expected);
  }

  #fail(expected: string): never {
    const [word] = /^\S{1,30}/.exec(this.#text.slice(this.#at)) ?? [];
    throw new FilterError(`expected ${expected}${word ? `, not ${word}` : ''}`, this.#at);
  }
}
