/**
 * Reads the Raft logs of stopped controllers from disk and compares them with the changes that were
 * acknowledged to `MetadataWriter`s.
 */
import { openQuorumStore } from '../../controller/raft/store.ts';
import { quorumTables } from '../../controller/raft/store-rows.ts';
import { lmdbKeyValueOpener } from '../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { decodeRecords } from './decode-records.ts';
import type { MetadataHistory } from './metadata-writer.ts';

/** The writers' changes found in one Raft log. */
export interface LoggedChanges {
  /** Occurrences of each change, keyed by `topicId number` or by the created topic's name. */
  readonly times: ReadonlyMap<string, number>;
  /** Count of numbers that follow a greater number for the same topic. */
  readonly disordered: number;
  /** Bytes of the entries by index, to compare logs. */
  readonly entries: ReadonlyMap<number, string>;
}

export interface MetadataVerdict {
  readonly acknowledged: number;
  /** Acknowledged, and not in the logs of a majority. */
  readonly lost: number;
  /** Applied more than once, or rejected with TOPIC_EXISTS. */
  readonly doubled: number;
  readonly disordered: number;
  /** Indexes at which two logs differ. */
  readonly forked: number;
}

/** Reads the whole log of a stopped controller. */
export async function readQuorumLog(data: string): Promise<LoggedChanges> {
  const store = await lmdbKeyValueOpener({ clock: nodeClock }).open(`${data}/meta`, {
    durability: 'synced',
    tables: quorumTables,
  });
  try {
    const { loaded, recovery } = await openQuorumStore(store);
    if (loaded.base.index > 0)
      throw new Error('cannot audit a compacted Raft log; make fewer changes');
    if (recovery.damagedFrom !== undefined) throw new Error(`the Raft log in ${data} is corrupt`);
    const found = { times: new Map<string, number>(), entries: new Map<number, string>() };
    const greatest = new Map<string, number>();
    let disordered = 0;
    for (const { index, term, body } of loaded.entries) {
      const data = body.kind === 'command' ? Buffer.from(body.data).toString('base64') : '';
      found.entries.set(index, `${term} ${body.kind} ${data}`);
      if (body.kind !== 'command') continue;
      for (const [key, topic, number] of decodeChanges(body.data)) {
        found.times.set(key, (found.times.get(key) ?? 0) + 1);
        if (number < (greatest.get(topic) ?? 0)) disordered++;
        greatest.set(topic, Math.max(number, greatest.get(topic) ?? 0));
      }
    }
    return { ...found, disordered };
  } finally {
    await store.close();
  }
}

function* decodeChanges(
  data: Uint8Array,
): Generator<readonly [key: string, topic: string, number]> {
  for (const { body } of decodeRecords(data)) {
    if (body?.kind === 'topicCreated') yield [body.value.name, body.value.name, 0];
    if (body?.kind !== 'topicConfigChanged') continue;
    const { topicId, config } = body.value;
    const number = config.get('retention.ms');
    if (number !== undefined) yield [`${topicId} ${number}`, topicId, Number(number)];
  }
}

/** Compares the acknowledged changes with the contents of the logs. */
export function auditMetadata(
  histories: readonly MetadataHistory[],
  logs: readonly LoggedChanges[],
): MetadataVerdict {
  const acknowledged = histories.flatMap(({ topic, topicId, set, created }) => [
    topic,
    ...created,
    ...set.map((number) => `${topicId} ${number}`),
  ]);
  const majority = Math.floor(logs.length / 2) + 1;
  const lost = acknowledged.filter(
    (key) => logs.filter(({ times }) => times.has(key)).length < majority,
  ).length;
  const twice = Math.max(
    ...logs.map(({ times }) => [...times.values()].filter((count) => count > 1).length),
  );
  const existing = histories.map(({ failures }) => failures.get('TOPIC_EXISTS') ?? 0);
  return {
    acknowledged: acknowledged.length,
    lost,
    doubled: twice + existing.reduce((sum, count) => sum + count, 0),
    disordered: Math.max(...logs.map(({ disordered }) => disordered)),
    forked: countDivergentEntries(logs),
  };
}

/** Skips the last common entry of each pair of logs, which may be uncommitted. */
function countDivergentEntries(logs: readonly LoggedChanges[]): number {
  let forked = 0;
  for (const log of logs) {
    for (const other of logs) {
      const common = Math.min(log.entries.size, other.entries.size) - 1;
      for (let index = 1; index <= common; index++)
        if (log.entries.get(index) !== other.entries.get(index)) forked++;
    }
  }
  return forked;
}
