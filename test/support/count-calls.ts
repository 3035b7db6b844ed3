/** Counts calls to `owner[name]` during `work`, to measure cost without relying on timing. */
export function countCalls<Owner extends object>(
  owner: Owner,
  name: keyof Owner,
  work: () => unknown,
): number {
  const method = owner[name] as (...args: unknown[]) => unknown;
  let calls = 0;
  function counted(this: unknown, ...args: unknown[]): unknown {
    calls++;
    return method.apply(this, args);
  }
  Reflect.set(owner, name, counted);
  try {
    work();
  } finally {
    Reflect.set(owner, name, method);
  }
  return calls;
}
