/**
 * Runs work for each item, a few at a time and in order. After a failure no more is begun, and it rejects with that
 * once what was begun has ended: whoever hears of it may let another process have the files.
 */
export async function sideBySide<Item>(
  items: Iterable<Item>,
  atOnce: number,
  work: (item: Item) => Promise<void>,
): Promise<void> {
  const rest = items[Symbol.iterator]();
  const failures: unknown[] = [];
  const worker = async (): Promise<void> => {
    try {
      for (let next = rest.next(); next.done !== true && failures.length === 0; next = rest.next())
        await work(next.value);
    } catch (caught) {
      failures.push(caught);
    }
  };
  await Promise.all(Array.from({ length: atOnce }, worker));
  if (failures.length > 0) throw failures[0];
}
