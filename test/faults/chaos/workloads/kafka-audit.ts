/** Checks what Kafka clients saw against the final log. */

/** Values are unique, and rise in the order in which they were sent. */
export interface NumberedRecord {
  readonly partition: number;
  readonly offset: number;
  readonly value: number;
}

interface Member {
  readonly group: string;
  readonly member: number;
}

export type KafkaEvent =
  // The client does not always learn the offset of a record that it retried.
  | (Omit<NumberedRecord, 'offset'> & {
      readonly kind: 'acknowledged';
      readonly offset: number | null;
    })
  | (Member & NumberedRecord & { readonly kind: 'read' | 'committed' })
  | (Member & { readonly kind: 'assigned'; readonly partition: number })
  | { readonly kind: 'statistics'; readonly timeouts: number }
  | { readonly kind: 'flushed' };

/** Returns the violations. The producer must have flushed, and the groups must have caught up. */
export function auditKafka(
  events: readonly KafkaEvent[],
  log: readonly NumberedRecord[],
  groups: readonly string[],
): string[] {
  return [
    ...auditLog(events, log),
    ...groups.flatMap((group) => [
      ...auditReads(events, log, group),
      ...auditPositions(events, group),
    ]),
  ];
}

/** The committed records of a copy are those of the log, each exactly once. */
export function* auditCopy(
  log: readonly NumberedRecord[],
  copy: readonly NumberedRecord[],
  topic: string,
): Generator<string> {
  const missing = new Set(log.map(({ value }) => value));
  for (const record of copy)
    if (!missing.delete(record.value)) yield `surplus copy: ${format(record)} of ${topic}`;
  for (const value of missing) yield `lost copy: value ${value} is not in ${topic}`;
}

function* auditLog(
  events: readonly KafkaEvent[],
  log: readonly NumberedRecord[],
): Generator<string> {
  const acknowledged = new Map(
    events.filter((event) => event.kind === 'acknowledged').map((event) => [event.value, event]),
  );
  const seen = new Set<number>();
  const previous = new Map<number, number>();
  for (const record of log) {
    const { partition, offset, value } = record;
    const receipt = acknowledged.get(value);
    if (seen.has(value)) yield `duplicate: ${format(record)} is in the log again`;
    else if (receipt?.partition !== partition)
      yield `phantom: ${format(record)} was never acknowledged`;
    else if (value < (previous.get(partition) ?? 0))
      yield `reordered: ${format(record)} follows a later send`;
    else if ((receipt.offset ?? offset) !== offset)
      yield `moved: ${format(record)} was acknowledged at offset ${receipt.offset}`;
    seen.add(value);
    previous.set(partition, value);
  }
  for (const value of acknowledged.keys())
    if (!seen.has(value)) yield `lost: value ${value} is not in the log`;
}

/** A group reads every record of the log, and nothing else. */
function* auditReads(
  events: readonly KafkaEvent[],
  log: readonly NumberedRecord[],
  group: string,
): Generator<string> {
  const stored = new Set(log.map(format));
  const read = new Set(
    events.flatMap((event) =>
      event.kind === 'read' && event.group === group ? [format(event)] : [],
    ),
  );
  for (const record of read)
    if (!stored.has(record)) yield `phantom read: group ${group} read ${record}`;
  for (const record of stored)
    if (!read.has(record)) yield `unread: group ${group} never read ${record}`;
}

/** A member reads consecutive offsets. A new assignment may repeat only uncommitted records. */
function* auditPositions(events: readonly KafkaEvent[], group: string): Generator<string> {
  const committed = new Map<number, number>();
  const expected = new Map<string, { readonly min: number; readonly max: number }>();
  for (const event of events) {
    if (!('group' in event) || event.group !== group) continue;
    const key = `${event.member}/${event.partition}`;
    if (event.kind === 'assigned')
      expected.set(key, { min: committed.get(event.partition) ?? 0, max: Infinity });
    else if (event.kind === 'committed') committed.set(event.partition, event.offset + 1);
    else {
      const { min, max } = expected.get(key) ?? { min: 0, max: 0 };
      if (event.offset < min || event.offset > max)
        yield `${event.offset < min ? 'duplicate' : 'reordered'} read: group ${group} read ${format(event)} instead of offset ${min}`;
      expected.set(key, { min: event.offset + 1, max: event.offset + 1 });
    }
  }
}

function format({ partition, offset, value }: NumberedRecord): string {
  return `value ${value} at ${partition}@${offset}`;
}
