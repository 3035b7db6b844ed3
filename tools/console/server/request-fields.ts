/** Validates the fields of a console query string or form. An empty field counts as absent. */

import type { GroupReset } from '../../../client/index.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';

/** Every method throws INVALID_REQUEST for a malformed field. */
export class RequestFields {
  readonly #params: URLSearchParams;

  constructor(params: URLSearchParams) {
    this.#params = params;
  }

  has(name: string): boolean {
    return this.text(name) !== '';
  }

  text(name: string): string {
    return this.#params.get(name) ?? '';
  }

  required(name: string): string {
    if (!this.has(name)) throw invalidField(name, '', 'a value');
    return this.text(name);
  }

  integer(name: string): number {
    const text = this.text(name);
    if (!/^\d{1,15}$/.test(text)) throw invalidField(name, text, 'a non-negative integer');
    return Number(text);
  }

  position(name: string): GroupReset['to'] {
    const text = this.text(name);
    if (text === 'earliest' || text === 'latest') return text;
    if (/^\d{1,15}$/.test(text)) return { offset: BigInt(text) };
    if (/^@\d{1,15}$/.test(text)) return { timestamp: Number(text.slice(1)) };
    throw invalidField(name, text, 'earliest, latest, an offset, or @ and epoch milliseconds');
  }

  /** Reads one `name=value` per line. */
  pairs(name: string): [string, string][] {
    const lines = this.text(name).split('\n', maxLines + 1);
    if (lines.length > maxLines)
      throw invalidField(name, this.text(name), `at most ${maxLines} lines`);
    return lines
      .filter((line) => line.trim() !== '')
      .map((line) => {
        const at = line.indexOf('=');
        if (at < 1) throw invalidField(name, line, 'name=value on each line');
        return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
      });
  }
}

const maxLines = 1_000;

export function invalidField(name: string, text: string, expected: string): HighwaterError {
  return new HighwaterError(
    'INVALID_REQUEST',
    `invalid ${name} "${text.slice(0, 100)}": expected ${expected}`,
  );
}
