/** Checks a compacted log against the writes of its only writer. */

export interface TableRecord {
  readonly key: string;
  /** Null deletes the key. */
  readonly value: string | null;
  readonly offset: number;
}

/** Without an offset, the write was not acknowledged but may have been applied at any later time. */
export type TableWrite = Omit<TableRecord, 'offset'> & { readonly offset?: number };

/** Returns a message for each key whose last value is not one that it may have. */
export function auditTable(writes: readonly TableWrite[], log: readonly TableRecord[]): string[] {
  const table = new Map(log.map((record) => [record.key, record]));
  const keys = new Set([...writes, ...log].map(({ key }) => key));
  return [...keys].flatMap((key) => {
    const own = writes.filter((write) => write.key === key);
    const acknowledged = own.findLast(({ offset }) => offset !== undefined);
    const found = table.get(key);
    const value = found?.value ?? null;
    if (value === (acknowledged?.value ?? null)) return [];
    const isLater = found === undefined || found.offset > (acknowledged?.offset ?? -1);
    if (isLater && own.some((write) => write.offset === undefined && write.value === value))
      return [];
    const actual = found === undefined ? 'is missing' : `has the value of offset ${found.offset}`;
    const change = acknowledged?.value === null ? 'deleted' : 'written';
    return [`${key} ${actual}, but was last ${change} at offset ${acknowledged?.offset}`];
  });
}
