/**
 * Adds a non-enumerable `toJSON` that writes bigint fields as strings. `JSON.stringify` would
 * otherwise throw on a result that contains offsets.
 */
export function withJson<Result extends object>(result: Result): Result {
  return Object.defineProperty(result, 'toJSON', { value: toJson });
}

function toJson(this: object): Record<string, unknown> {
  const entries = Object.entries<unknown>({ ...this });
  return Object.fromEntries(
    entries.map(([name, value]) => [name, typeof value === 'bigint' ? value.toString() : value]),
  );
}
