/** Checks what tests pass to a cluster. Failures are INVALID_REQUEST errors. */

import {
  formatValue,
  invalidRequest,
  validateChoice,
  validateOptions,
} from '../../client/validation.ts';

/** Refuses an option that is not in `names`, and lists those that are. */
export function checkOptions<Options extends object>(
  options: Options,
  names: readonly NoInfer<keyof Options & string>[],
  label: string,
): Options {
  if (Array.isArray(options)) throw invalidRequest(`${label}: expected an object, not a list`);
  for (const [name, value] of Object.entries(validateOptions(options, label)))
    if (value !== undefined) validateChoice<string>(name, names, `${label}: unknown option`);
  return options;
}

export function checkName(value: string, label: string): string {
  if (typeof value === 'string' && value !== '') return value;
  throw invalidRequest(`${label} ${formatValue(value)}: expected a string that is not empty`);
}

export function checkFlag(value: boolean, label: string): boolean {
  if (typeof value === 'boolean') return value;
  throw invalidRequest(`${label} ${formatValue(value)}: expected true or false`);
}
