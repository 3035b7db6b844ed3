/**
 * Writes and checks what a killed young node lacks: a clean shutdown, a metadata snapshot, producer
 * snapshots, an index of aborted transactions and a cleaner checkpoint.
 */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'vitest';
import { unpackProducers } from '../../../broker/storage/core/packed-producers.ts';
import {
  decodeAbortedTransaction,
  decodeCleanerCheckpoint,
  decodeProducers,
} from '../../../broker/storage/log-metadata.ts';
import { decodeNumber, logTables } from '../../../broker/storage/log-store.ts';
import { type Client, connect } from '../../../client/index.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { lmdbKeyValueOpener } from '../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { readReplica, until } from '../../../tools/testing/cluster-view.ts';
import { bundleProgram } from '../../support/bundle-program.ts';
import { createNode } from './capture-node.ts';

const ledger = 'golden-ledger';
const table = 'golden-table';
const layout = { partitions: 1, replicationFactor: 1 } as const;

export async function writeStoppedNode(directory: string): Promise<void> {
  const source = fileURLToPath(new URL('./snapshotting-node.ts', import.meta.url));
  const node = await createNode(directory, undefined, await bundleProgram(source));
  node.start();
  try {
    await node.ready();
    {
      await using client = await connect({ brokers: [node.grpc] });
      await writeLedger(client);
      await writeTable(client);
    }
    expect(await node.kill('SIGTERM')).toBe(0);
  } finally {
    await node.kill('SIGKILL');
  }
}

async function writeLedger(client: Client): Promise<void> {
  await client.admin.createTopic({ name: ledger, ...layout, config: { 'retention.ms': '-1' } });
  const producer = client.producer({ transactionalId: 'golden-teller' });
  for (const value of ['first', 'aborted', 'last']) {
    const writing = producer.transaction(async (transaction) => {
      for (let count = 0; count < 2; count++) await transaction.send({ topic: ledger, value });
      if (value === 'aborted') throw new Error(value);
    });
    await Promise.allSettled([writing]);
  }
}

async function writeTable(client: Client): Promise<void> {
  const config = { 'cleanup.policy': 'compact', 'segment.bytes': 4_096 } as const;
  await client.admin.createTopic({ name: table, ...layout, config });
  const producer = client.producer();
  // Each record fills a segment.
  for (const value of ['a', 'b', 'c', 'd'])
    await producer.send({ topic: table, key: 'key', value: value.repeat(3_000) });
  const isCompacted = (offsets: number[]): boolean => offsets.length === 2;
  await until(() => readOffsets(client), isCompacted, 'the table to be compacted', 60_000);
}

async function readOffsets(client: Client): Promise<number[]> {
  const records = await readReplica(client, { topic: table, partition: 0 });
  return records.map(({ offset }) => Number(offset));
}

/** Reads the rows directly, because a node rebuilds or expires those that it cannot use. */
export async function expectStoppedRows(directory: string, level: number): Promise<void> {
  const store = await lmdbKeyValueOpener({ clock: nodeClock }).open(join(directory, 'meta'), {
    durability: 'synced',
    tables: [...logTables, 'quorum-snapshot'],
  });
  const rows = (name: string): Buffer[] => Array.from(store.range(name, {}), ({ value }) => value);
  try {
    expect(rows('log-aborted').map(decodeAbortedTransaction)).toEqual([
      { producerId: 0, firstOffset: 3, markerOffset: 5, laterStart: 6 },
    ]);
    const sizes = rows('log-segment-sizes');
    expect(sizes.map(decodeNumber)).toEqual(level === 1 ? [] : [61, 61, 3_073]);
    // A copy of the sizes follows the checkpoint.
    const compaction = rows('log-compaction');
    expect(compaction.splice(1)).toEqual(sizes);
    expect(compaction.map(decodeCleanerCheckpoint)).toEqual([
      { cleanedTo: 3, cleanBytes: 3_195, nextHorizonMs: -1 },
    ]);
    expect(rows('log-producers').flatMap(producersOf)).toEqual(
      expect.arrayContaining([
        { endOffset: 9, producerId: 0, epoch: 3, sequences: [] },
        { endOffset: 4, producerId: 1_000, epoch: 0, sequences: [0, 1, 2, 3] },
      ]),
    );
    expect(rows('quorum-snapshot')).not.toEqual([]);
  } finally {
    await store.close();
  }
}

function producersOf(row: Buffer): object[] {
  const snapshot = decodeProducers(row);
  invariant(snapshot !== undefined, 'a producer snapshot can be decoded');
  return Array.from(unpackProducers(snapshot.producers), ({ producerId, epoch, batches }) => ({
    endOffset: snapshot.endOffset,
    producerId,
    epoch,
    sequences: batches.map(({ lastSequence }) => lastSequence),
  }));
}

/** Checks a node that has started from what `writeStoppedNode` wrote. */
export async function expectStoppedState(client: Client): Promise<void> {
  const values: string[] = [];
  const reader = client.reader({ topic: ledger, from: 'earliest', follow: false });
  for await (const record of reader) values.push(record.text());
  expect(values).toEqual(['first', 'first', 'last', 'last']);
  expect(await readOffsets(client)).toEqual([2, 3]);
}
